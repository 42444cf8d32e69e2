"""Checks fairness for the soak test: one client floods, and another times small gets and puts."""

import gzip
import os
import struct
import threading
import time
from concurrent.futures import ProcessPoolExecutor

from wire.raw_client import (BAD, HEADERS, PUT, RANGE, RESET, SMALL, WINDOW, WellBehavedClient,
                             client_preface, connect_from, field, frame, message, request)

TXN, EXCHANGE = "/etcdserverpb.KV/Txn", "/holdfast.v1.Exchange/Stream"
KEYS, VERSIONS = 100_000, 10_000
SECONDS = 4
# Beside a flood, a small call may take this many times as long as just before it, so that the limit
# rises with the load of the machine. A call that queues behind a flood takes seconds.
SLOWDOWN_MAX = 25
P99_ALWAYS_ACCEPTED = 0.050
QUIET_SECONDS = 1
SERIALIZABLE, COUNT_ONLY, KEYS_ONLY = b"\x38\x01", b"\x48\x01", b"\x40\x01"
ALL_KEYS = field(1, b"/many/") + field(2, b"/many0")
OLD_GET = field(1, b"versions") + b"\x20\x02"  # This reads at revision 2.
FLOOD_PUT = field(1, b"flood") + field(2, b"v")


def txn(ranges=(), puts=()):
    return (b"".join(field(2, field(1, one)) for one in ranges) +
            b"".join(field(2, field(2, one)) for one in puts))


def batch(ranges):
    """Returns a message for the client library's batch stream. Its request ids may repeat."""
    return b"".join(field(1, b"\x08\x01" + field(2, one)) for one in ranges)


def floods():
    """Maps the name of each flood to its path, its message and the number of calls in flight."""
    large = field(1, b"megabyte")
    return {
        "small gets": (RANGE, message(field(1, b"small") + SERIALIZABLE), 1000),
        "counts": (RANGE, message(ALL_KEYS + COUNT_ONLY), 100),
        "lists of keys": (RANGE, message(ALL_KEYS + KEYS_ONLY), 100),
        "old versions": (TXN, message(txn([OLD_GET] * 64)), 100),
        "old versions, serializable": (TXN, message(txn([OLD_GET + SERIALIZABLE] * 64)), 100),
        "large gets": (RANGE, message(large), 400),
        "large gets, serializable": (RANGE, message(large + SERIALIZABLE), 400),
        "large compares": (TXN, message(field(1, b"\x10\x03\x08\x01" + field(3, b"megabyte")) * 128), 100),
        "compressed empty compares": (TXN, message(gzip.compress(b"\n\0" * 1_000_000), 1), 100),
        "as many compares as are parsed": (TXN, message(gzip.compress(b"\n\0" * 65_000), 1), 100),
        "batches of gets": (EXCHANGE, message(batch([field(1, b"small") + SERIALIZABLE] * 50_000)), 4),
        "batches of old versions": (EXCHANGE, message(batch([OLD_GET + SERIALIZABLE] * 1000)), 4),
        "writes that read old versions": (TXN, message(txn([OLD_GET] * 8, [FLOOD_PUT])), 100),
        "writes that list keys": (TXN, message(txn([ALL_KEYS + KEYS_ONLY], [FLOOD_PUT])), 100),
        "batches of such writes": (EXCHANGE, message(field(1, b"\x08\x01" + field(
            5, txn([OLD_GET] * 8, [FLOOD_PUT]))) * 100), 4),
        "small puts": (PUT, message(FLOOD_PUT), 1000),
        "large puts": (PUT, message(field(1, b"flood") + field(2, os.urandom(500_000))), 4),
    }


def fill(ports):
    client = WellBehavedClient(ports, "http")
    for _ in range(VERSIONS):
        client.call(PUT, message(field(1, b"versions") + field(2, b"v" * 100)))
    for first in range(0, KEYS, 100):
        client.call(TXN, message(txn(puts=[field(1, b"/many/%06d" % key) + field(2, os.urandom(300))
                                           for key in range(first, first + 100)])))
    client.call(PUT, message(field(1, b"megabyte") + field(2, os.urandom(1_400_000))))


def flood(ports, path, body, in_flight, until):
    """Keeps that many calls in flight, and returns how many have ended."""
    connection = connect_from(ports, "http", BAD)
    connection.sendall(client_preface())
    free, sending, ended = threading.Semaphore(in_flight), threading.Lock(), 0

    def send():
        stream = 1
        try:
            while free.acquire() and time.monotonic() < until:
                with sending:
                    connection.sendall(request(stream, path, body))
                stream += 2
        except OSError:
            pass  # The flood is over.

    threading.Thread(target=send, daemon=True).start()
    reader, unacknowledged = connection.makefile("rb", 1 << 20), 0
    connection.settimeout(SECONDS + 1)
    try:
        while time.monotonic() < until:
            head, flags, _ = struct.unpack(">IBI", reader.read(9))
            unacknowledged += len(reader.read(head >> 8))
            if unacknowledged > 1 << 28:
                with sending:
                    connection.sendall(frame(WINDOW, 0, 0, struct.pack(">I", unacknowledged)))
                unacknowledged = 0
            if head & 255 == RESET or (head & 255 == HEADERS and flags & 1):
                ended += 1
                free.release()
    except TimeoutError:
        pass  # No call has ended in all that time.
    free.release()
    reader.close()
    connection.close()
    return ended


def p99_of_small_calls(ports, until):
    client = WellBehavedClient(ports, "http")
    calls = {"get": (RANGE, SMALL), "put": (PUT, message(field(1, b"small") + field(2, b"v")))}
    times = {name: [] for name in calls}
    while time.monotonic() < until:
        for name, call in calls.items():
            begin = time.monotonic()
            client.call(*call)
            times[name].append(time.monotonic() - begin)
        time.sleep(0.002)
    return {name: sorted(all_times)[len(all_times) * 99 // 100] for name, all_times in times.items()}


def check_small_get_despite_unread_responses(ports):
    """The client's window of 100 bytes lets only a small response through."""
    with connect_from(ports, "http", BAD) as connection, connection.makefile("rb") as reader:
        def await_headers(count, end_stream):
            while count > 0:
                head, flags, _ = struct.unpack(">IBI", reader.read(9))
                reader.read(head >> 8)
                count -= head & 255 == HEADERS and flags & 1 == end_stream

        large = message(field(1, b"megabyte"))
        connection.sendall(client_preface(100) + b"".join(request(2 * i + 1, RANGE, large) for i in range(20)))
        await_headers(12, end_stream=False)  # These responses add up to 16 MiB.
        connection.sendall(request(41, RANGE, SMALL))
        await_headers(1, end_stream=True)


def check(ports):
    fill(ports)
    check_small_get_despite_unread_responses(ports)
    too_slow = []
    for name, what in floods().items():
        quiet = max(p99_of_small_calls(ports, time.monotonic() + QUIET_SECONDS).values())
        limit = max(P99_ALWAYS_ACCEPTED, SLOWDOWN_MAX * quiet)
        until = time.monotonic() + SECONDS
        with ProcessPoolExecutor(1) as other_process:
            ended = other_process.submit(flood, ports, *what, until)
            p99 = p99_of_small_calls(ports, until)
            print(f"beside {name} ({ended.result()} calls): p99 of a get {p99['get'] * 1e3:.1f} ms, "
                  f"of a put {p99['put'] * 1e3:.1f} ms, limit {limit * 1e3:.0f} ms", flush=True)
        if max(p99.values()) > limit:
            too_slow.append(name)
    assert not too_slow, f"p99 above its limit beside: {', '.join(too_slow)}"
