"""The Python phase of `holdfast-bench mirror`.

usage: mirror_python.py ENDPOINTS PREFIX KEY RATE PUTS
Writes KEY, and prints for each put the nanoseconds to its callback: from the start of the put, and
from the end of the mirror's validation, which is the last step before readers see the update.
"""

import queue
import sys
import time

import holdfast

PATIENCE_SECONDS = 10


def main() -> None:
    endpoints, prefix, key, rate, puts = sys.argv[1:]
    validated: dict[bytes, int] = {}
    called: "queue.SimpleQueue[int]" = queue.SimpleQueue()

    def validate(value: bytes) -> None:
        validated[value] = time.monotonic_ns()

    with holdfast.Client(endpoints=endpoints.split(","), name="holdfast-bench",
                         prefixes=[{"prefix": prefix, "memory_only": True}]) as client:
        client.live(key, validate)
        client.on_change(key, lambda _: called.put(time.monotonic_ns()))
        called.get(timeout=PATIENCE_SECONDS)  # The first call is for the value that is there.
        for number in range(int(puts)):
            time.sleep(1 / float(rate))
            value, begin = b"%d" % number, time.monotonic_ns()
            client.put(key, value)
            end = called.get(timeout=PATIENCE_SECONDS)
            print(end - begin, end - validated[value])


if __name__ == "__main__":
    main()
