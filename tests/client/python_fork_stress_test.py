#!/usr/bin/env python3
"""Forks workers again and again while the client is connecting, and checks that each follows the
store. The client uses TLS, and has a direct, a silent and several slow endpoints.

python_fork_stress_test.py BUILD_DIR SOURCE_DIR [FORKS]     (built: holdfastd, holdfastctl, holdfast_c)

It prints how long the forks took. Several parents run at once, so the machine is busy.
"""

import concurrent.futures
import contextlib
import json
import random
import socket
import subprocess
import sys
import threading
import unittest

from harness.members import Cluster
from harness.programs import NEW
from harness.seed import SEED
from harness.waiting import PATIENCE, eventually
from python_programs import BUILD

FORKS = int(sys.argv[3]) if len(sys.argv) > 3 else 300
PARENTS = 6
SLOW_ENDPOINTS = 4

PARENT = f"""
import holdfast, json, os, random, sys, time
config, forks, seed = json.loads(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
client = holdfast.Client(**config, disk_dir="cache" + seed, retry=dict(quorum_patience="{PATIENCE}s"),
                         prefixes=[dict(prefix="/c/", policy="latest", startup_wait="{PATIENCE}s")])
mirror, rng, children, frozen, times = client.mirror("/c/"), random.Random(seed), [], 0, []
for number in range(forks):
    began = time.monotonic()
    if (child := os.fork()) == 0:
        try: mirror.wait_for(client.put("/c/" + seed, "1", deadline={PATIENCE}).token, {PATIENCE})
        except BaseException as error: print(repr(error), file=sys.stderr, flush=True); os._exit(1)
        os._exit(0)
    times.append(time.monotonic() - began); children.append(child)
    client.dump()  # The parent reconnects, and the next fork comes at any stage of that.
    time.sleep(rng.uniform(0, 0.25))
    while len(children) > (2 if number + 1 < forks else 0): frozen += os.waitpid(children.pop(0), 0)[1] != 0
print(json.dumps([frozen, times]))
"""


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def copy(source, sink, rng):
    """Delays each of the first packets, which are those of the handshakes."""
    with contextlib.suppress(OSError):
        for packet, data in enumerate(iter(lambda: source.recv(65536), b"")):
            if rng is not None and packet < 3:
                threading.Event().wait(rng.uniform(0.01, 0.1))
            sink.sendall(data)
    for end in (source, sink):
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)


def relay(listener, port, rng):
    def serve(near):
        with near, socket.create_connection(("127.0.0.1", port)) as far:
            in_background(copy, near, far, None)
            copy(far, near, rng)

    with contextlib.suppress(OSError):
        while True:
            in_background(serve, listener.accept()[0])


class ForkStress(Cluster):
    def listen(self):
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0), backlog=512))
        return listener, f"https://127.0.0.1:{listener.getsockname()[1]}"

    def test_no_fork_leaves_a_worker_behind(self):
        certificate, key = str(self.folder / "cert.pem"), str(self.folder / "key.pem")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                        "ec_paramgen_curve:P-256", "-nodes", "-keyout", key, "-out", certificate,
                        "-subj", "/CN=member", "-addext", "subjectAltName=IP:127.0.0.1"],
                       check=True, capture_output=True)
        direct, peer = self.address(), self.address()
        member = subprocess.Popen(
            [NEW, "--data-dir", self.folder / "data", "--listen-client-urls", f"https://{direct}",
             "--listen-peer-urls", f"http://{peer}", "--cert-file", certificate, "--key-file", key],
            stderr=self.enterContext(open(self.folder / "member.log", "w")))
        self.addCleanup(member.wait)
        self.addCleanup(member.kill)
        put = [BUILD / "bin/holdfastctl", "--endpoints", f"https://{direct}", "--cacert", certificate,
               "put", "/c/a", "0"]
        eventually(lambda: subprocess.run(put, capture_output=True).returncode == 0, "the first put")

        endpoints = [f"https://{direct}", self.listen()[1]]
        for number in range(SLOW_ENDPOINTS):
            listener, endpoint = self.listen()
            in_background(relay, listener, int(direct.rpartition(":")[2]), random.Random(SEED + number))
            endpoints.append(endpoint)
        config = json.dumps({"endpoints": endpoints, "tls": {"ca_file": certificate}})

        def run_parent(number):
            return json.loads(subprocess.check_output(
                [sys.executable, "-c", PARENT, config, str(FORKS // PARENTS), f"{SEED}-{number}"],
                cwd=self.folder))

        with concurrent.futures.ThreadPoolExecutor(PARENTS) as pool:
            results = list(pool.map(run_parent, range(PARENTS)))
        frozen = sum(count for count, _ in results)
        times = sorted(seconds for _, all_times in results for seconds in all_times)
        print(f"{len(times)} forks, {frozen} frozen workers; median {times[len(times) // 2]:.2f} s, "
              f"99th percentile {times[len(times) * 99 // 100]:.2f} s, longest {times[-1]:.2f} s")
        self.assertEqual(frozen, 0)


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
