#!/usr/bin/env python3
"""Soak test of a member against connections that flood, stall and disappear.

The script starts the member on 127.0.0.1. A well-behaved client runs at the same time.

soak.py HOLDFASTD [MINUTES]      (./dev soak; the default is ten minutes; 0 runs only the floods)

After each fifth of the time, all bad clients disconnect and the idle member is measured. The test
fails if a call of the well-behaved client fails, if descriptors or in-flight bytes are left over,
or if memory use at the last measurement is well above that at the first.

Before that, one client at a time floods the member with costly requests (floods.py). The test fails
if that delays another client's small gets and puts.
"""

import collections
import gzip
import os
import random
import re
import resource
import socket
import struct
import sys
import tempfile
import time
import urllib.request
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from urllib.parse import urlsplit

from harness.server import Server
from wire import floods
from wire.raw_client import (BAD, HONEST, LARGE, PING, PUT, RANGE, RESET, SMALL, WATCH,
                             WellBehavedClient, client_preface, connect_from, field, frame, message,
                             request)

PARTS = 5
IDLE_SECONDS = 25  # In seconds. The allocator releases memory over ten seconds.
GROWTH_MAX = 16  # In MiB, from the first idle measurement to the last.
MEMORY_CAP = 3072  # In MiB, at any time.


def many(count, *what, then=lambda stream: b"", **how):
    return b"".join(request(stream, *what, **how) + then(stream) for stream in range(1, 2 * count, 2))


def misbehaviors():
    """Maps the name of each misbehavior to a tuple that describes it.

    The tuple holds the bytes to send, the number of simultaneous connections, and whether to
    complete the handshake first on a TLS port.
    """
    return {
        "silent": (b"", 1500, False),
        "garbage": (random.Random(1).randbytes(5000), 100, False),
        "half a handshake": (b"\x16\x03\x01\x02\x00\x01", 1200, False),
        "no handshake": (b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n", 200, False),
        "garbage in HTTP/2": (client_preface() + random.Random(2).randbytes(5000), 50, True),
        "one call": (client_preface() + many(1, RANGE, SMALL), 300, True),
        "pings": (client_preface() + frame(PING, 0, 0, bytes(8)) * 5000, 10, True),
        "cancels": (client_preface() + many(30000, RANGE, SMALL, then=lambda stream: frame(RESET, 0, stream, b"\0\0\0\x08")), 1, True),
        "lying lengths": (client_preface() + many(40, PUT, message(bytes(500000), length=2000000), ends=False), 4, True),
        "gzip of a gigabyte": (client_preface() + many(3, PUT, message(gzip.compress(bytes(1 << 30), 6), compressed=1)), 4, True),
        "no window": (client_preface(0) + many(2000, RANGE, LARGE), 3, True),
        "no reading": (client_preface() + many(2000, RANGE, LARGE), 3, True),
        "deaf watches": (client_preface(0) + many(300, WATCH, message(field(1, field(1, b"small"))), ends=False), 2, True),
        "JSON watches": (client_preface() + many(200, "/v3/watch", b'{"create_request":{"key":"eA=="}}', kind="text/plain"), 2, True),
    }


def misbehave(ports, all_misbehaviors, seed, until):
    rng, done = random.Random(seed), collections.Counter()
    while time.monotonic() < until:
        name, (data, count, handshake) = rng.choice(list(all_misbehaviors.items()))
        connections = []
        for _ in range(count):
            try:
                connections.append(connect_from(ports, rng.choice(list(ports)), BAD, handshake))
                connections[-1].settimeout(2)
                connections[-1].sendall(data)
            except OSError:
                pass  # The member rejected the connection, as it should.
        done[name] += len(connections)
        time.sleep(max(0, min(rng.choice([0, 0, 1, 3, 12]), until - time.monotonic())))
        for connection in connections:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", rng.randrange(2), 0))
            connection.close()
    return done


def behave(ports, until):
    """Runs the well-behaved client, and returns the sorted durations of its rounds.

    A round is a put on a long-lived connection and a get on a new TLS connection.
    """
    times, client = [], WellBehavedClient(ports, "http")
    while time.monotonic() < until:
        begin, value = time.monotonic(), b"value %d" % len(times)
        client.call(PUT, message(field(1, b"small") + field(2, value)))
        assert value in WellBehavedClient(ports, "https").call(RANGE, SMALL)
        times.append(time.monotonic() - begin)
        time.sleep(0.05)
    return sorted(times)


def measure(pid, ports):
    with open(f"/proc/{pid}/status", encoding="ascii") as file:
        memory = {name: int(kib) / 1024 for name, kib in re.findall(r"(Vm\w+):\s+(\d+)", file.read())}
    sockets = sum(os.readlink(entry).startswith("socket") for entry in os.scandir(f"/proc/{pid}/fd"))
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    page = direct.open(f"http://{HONEST}:{ports['http']}/metrics").read().decode()
    return {**memory, "sockets": sockets, "descriptors": len(os.listdir(f"/proc/{pid}/fd")),
            **{name: float(value) for name, value in re.findall(r"^holdfast_wire_(\S+) (\S+)", page, re.MULTILINE)}}


def soak(pid, ports, minutes):
    seed = int(os.environ.get("HOLDFAST_SEED", random.randrange(1 << 30)))
    WellBehavedClient(ports, "http").call(PUT, message(field(1, b"large") + field(2, bytes(400000))))
    all_misbehaviors, done = misbehaviors(), collections.Counter()
    before, idle_memory = measure(pid, ports), []
    print(f"seed {seed}; before: {before['VmRSS']:.0f} MiB, {before['descriptors']} descriptors", flush=True)
    for part in range(PARTS):
        until = time.monotonic() + minutes * 60 / PARTS
        with ProcessPoolExecutor(1) as other_process, ThreadPoolExecutor(6) as bad_clients:
            honest = other_process.submit(behave, ports, until)
            for one in [bad_clients.submit(misbehave, ports, all_misbehaviors, seed + 6 * part + i, until) for i in range(6)]:
                done += one.result()
            times = honest.result()
        time.sleep(IDLE_SECONDS)
        now = measure(pid, ports)
        idle_memory.append(now["VmRSS"])
        print(f"rest {part + 1}: {now['VmRSS']:.0f} MiB (peak {now['VmHWM']:.0f}), {now['descriptors']} descriptors; "
              f"{len(times)} honest rounds, p50 {times[len(times) // 2] * 1e3:.1f} ms, "
              f"p99 {times[len(times) * 99 // 100] * 1e3:.0f} ms, longest {times[-1] * 1e3:.0f} ms", flush=True)
        assert now["sockets"] <= before["sockets"] and now["bytes"] == 0 and now["connections"] == 0, now
        assert now["VmHWM"] < MEMORY_CAP, now
    print(f"{done.total()} bad connections: {dict(done)}")
    print("refused:", {name.split('"')[1]: int(count) for name, count in now.items() if name.startswith("refusals")})
    assert idle_memory[-1] <= idle_memory[0] + GROWTH_MAX, "memory grows"


def with_member(check):
    """Calls check(pid, ports) with a new member."""
    with tempfile.TemporaryDirectory() as folder:
        member = Server()
        member.run([sys.argv[1], f"--data-dir={folder}/data", "--auto-tls", f"--listen-peer-urls=http://{HONEST}:0",
                    f"--listen-client-urls=http://{HONEST}:0,https://{HONEST}:0"],
                   {name: value for name, value in os.environ.items() if name != "HOLDFAST_SEED"})
        try:
            check(member.process.pid, {url.scheme: url.port for url in map(urlsplit, member.urls())})
            member.stop(30)
        finally:
            member.kill()
        print(f"the member wrote {len(member.log.splitlines())} lines of log, and stopped in good order")


def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE)[1:] * 2)
    minutes = float(sys.argv[2]) if len(sys.argv) > 2 else 10
    with_member(lambda _, ports: floods.check(ports))
    if minutes > 0:
        with_member(lambda pid, ports: soak(pid, ports, minutes))


if __name__ == "__main__":
    main()
