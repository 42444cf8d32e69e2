"""The Python phase of `holdfast-bench mirror`.

usage: mirror_python.py ENDPOINTS PREFIX KEY RATE PUTS
Writes KEY, and prints for each put the nanoseconds to its callback: from the start of the put, and
from the end of the mirror's validation, which is the last step before readers see the update. Then
it forks workers, as gunicorn does with --preload, and the third number of each line is the time
from a further put until all of them have the value.
"""

import os
import queue
import sys
import time

import holdfast

PATIENCE_SECONDS = 10
WORKERS = 4


def time_workers(client: holdfast.Client, key: str, puts: int) -> list[int]:
    (answers, answer), (end, go_on) = os.pipe(), os.pipe()
    live = client.live(key, bytes)
    for _ in range(WORKERS):
        if os.fork() == 0:
            os.close(go_on)
            live.on_change(lambda value: os.write(answer, value + b"\n"))
            os.read(end, 1)
            os._exit(0)
    os.close(answer)
    client.get(key)  # The parent's client is open again.
    times = []
    with open(answers, "rb") as lines:
        for _ in range(WORKERS):
            lines.readline()  # The value that is there.
        for number in range(puts):
            value, begin = b"w%d" % number, time.monotonic_ns()
            client.put(key, value)
            if [lines.readline().strip() for _ in range(WORKERS)] != [value] * WORKERS:
                sys.exit("a worker has missed a value")
            times.append(time.monotonic_ns() - begin)
        os.close(go_on)
        for _ in range(WORKERS):
            os.wait()
    return times


def main() -> None:
    endpoints, prefix, key, rate, puts = sys.argv[1:]
    validated: dict[bytes, int] = {}
    called: "queue.SimpleQueue[int]" = queue.SimpleQueue()

    def validate(value: bytes) -> None:
        validated[value] = time.monotonic_ns()

    with holdfast.Client(endpoints=endpoints.split(","), name="holdfast-bench",
                         prefixes=[{"prefix": prefix, "memory_only": True}]) as client:
        client.live(key, validate)
        subscription = client.on_change(key, lambda _: called.put(time.monotonic_ns()))
        called.get(timeout=PATIENCE_SECONDS)  # The first call is for the value that is there.
        times = []
        for number in range(int(puts)):
            time.sleep(1 / float(rate))
            value, begin = b"%d" % number, time.monotonic_ns()
            client.put(key, value)
            end = called.get(timeout=PATIENCE_SECONDS)
            times.append((end - begin, end - validated[value]))
        subscription.close()
        for alone, in_workers in zip(times, time_workers(client, key, int(puts))):
            print(*alone, in_workers)


if __name__ == "__main__":
    main()
