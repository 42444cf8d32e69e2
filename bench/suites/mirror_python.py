"""The Python phase of `holdfast-bench mirror`.

usage: mirror_python.py ENDPOINTS PREFIX KEY RATE PUTS
Writes KEY, and prints a line with three times in nanoseconds for each put:
1. From the start of the put to its callback.
2. From the end of the mirror's validation to the callback. Validation is the last step before
   readers see the update.
3. From the start of a separate, later put until all workers have its value. The workers are forked
   as gunicorn does with --preload.
"""

import os
import queue
import sys
import time

import holdfast

TIMEOUT_SECONDS = 10
WORKERS = 4


def time_workers(client: holdfast.Client, key: str, puts: int) -> list[int]:
    (values_in, values_out), (end, keep_running) = os.pipe(), os.pipe()
    live = client.live(key, bytes)
    for _ in range(WORKERS):
        if os.fork() == 0:
            os.close(keep_running)
            live.on_change(lambda value: os.write(values_out, value + b"\n"))
            os.read(end, 1)
            os._exit(0)
    os.close(values_out)
    client.get(key)  # Waits until the parent's client has been reopened.
    times = []
    with open(values_in, "rb") as lines:
        for _ in range(WORKERS):
            lines.readline()  # Skips the initial value.
        for number in range(puts):
            value, begin = b"w%d" % number, time.monotonic_ns()
            client.put(key, value)
            if [lines.readline().strip() for _ in range(WORKERS)] != [value] * WORKERS:
                sys.exit("a worker has missed a value")
            times.append(time.monotonic_ns() - begin)
        os.close(keep_running)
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
        called.get(timeout=TIMEOUT_SECONDS)  # The first call is for the initial value.
        times = []
        for number in range(int(puts)):
            time.sleep(1 / float(rate))
            value, begin = b"%d" % number, time.monotonic_ns()
            client.put(key, value)
            end = called.get(timeout=TIMEOUT_SECONDS)
            times.append((end - begin, end - validated[value]))
        subscription.close()
        for alone, in_workers in zip(times, time_workers(client, key, int(puts))):
            print(*alone, in_workers)


if __name__ == "__main__":
    main()
