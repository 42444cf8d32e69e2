#!/usr/bin/env python3
"""Checks what each kind of client sees of a member that has paused for lack of disk space.

paused_member_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)

The simulation and tests/recovery/small_machines_test.py cover the beginning and the end of a pause.
"""

import json
import socket
import struct

from ctl.doctor_test import HTTP2_PREFACE, Doctor
from ctl.shell import UNAVAILABLE, main
from harness.members import Refusal
from harness.waiting import PATIENCE, eventually

DATA, HEADERS, SETTINGS, GOAWAY = 0, 1, 4, 7
END_STREAM_AND_HEADERS = 5


def http2_request(method: str, path: str, content_type: str) -> bytes:
    fields = {":method": method, ":scheme": "http", ":path": path, ":authority": "member", "content-type": content_type}
    block = b"".join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
                     for name, value in fields.items())
    return len(block).to_bytes(3, "big") + struct.pack(">BBI", HEADERS, END_STREAM_AND_HEADERS, 1) + block


class Paused(Doctor):
    def setUp(self):
        super().setUp()
        self.paused = self.pause(self.sound()[2])

    def frames(self, request: bytes) -> list[tuple[int, bytes]]:
        """Returns the type and payload of all that the paused member sends before it disconnects."""
        with socket.create_connection(self.paused.client.split(":"), PATIENCE) as connection:
            connection.sendall(HTTP2_PREFACE + request)
            with connection.makefile("rb") as received:
                return [(head[3], received.read(int.from_bytes(head[:3], "big")))
                        for head in iter(lambda: received.read(9), b"")]

    def test_no_grpc_connection_becomes_ready_and_http_is_served(self):
        for request in b"", http2_request("POST", "/etcdserverpb.KV/Put", "application/grpc"):
            [(kind, payload)] = self.frames(request)
            self.assertEqual((kind, payload[:4]), (GOAWAY, bytes(4)))
        frames = self.frames(http2_request("GET", "/livez", "text/plain"))
        self.assertEqual(frames[0][0], SETTINGS)
        self.assertIn((DATA, b"ok\n"), frames)
        self.assertEqual([self.paused.request("GET", path)[0] for path in ("/metrics", "/livez", "/readyz", "/health")],
                         [200, 200, 503, 503])
        with self.assertRaisesRegex(Refusal, "14.*has paused"):
            self.paused.call("kv/range", key="YQ==", serializable=True)
        status, body = self.paused.request("GET", "/client/v4/accounts/a/storage/kv/namespaces")
        self.assertEqual((status, json.loads(body)["code"]), (503, 14))

    def test_holdfastctl_uses_the_others_and_names_the_pause(self):
        self.assertIn("has paused", self.names("low-space c")["text"])
        self.assertEqual([one["role"] for one in self.json("status")].count("paused"), 1)
        self.endpoints = f"{self.paused.url},{self.members[0].url}"
        self.ctl("put /c/a 2")
        self.assertEqual(self.ctl("get /c/a --consistency stale"), "/c/a\n2\n")
        self.endpoints = self.paused.url
        self.names(f"low-space {self.paused.url}")
        self.assertRegex(self.ctl("status"), r" paused .*lack of disk space")
        self.assertIn("may have paused", self.ctl("get /c/a", UNAVAILABLE))
        self.assertIn("has paused", self.ctl("compact 1", UNAVAILABLE))

    def test_the_library_and_the_agent_pass_it_over_and_report_who_responds(self):
        a, b, c = self.members
        endpoints = [c.url, a.url]
        self.service(client={"endpoints": endpoints})
        address = self.agent(dict(prefix="/c/"), endpoints=endpoints)
        eventually(lambda: self.start(f"--endpoints {address} get /c/a").wait() == 0, "the agent to listen")
        self.ctl(f"--endpoints {address} put /c/a 2")
        self.ctl("put /c/a 3 --wait-served")

        def reported():
            return [{one["address"]: one.get("member") for one in client["endpoints"]}
                    for client in self.json(f"--endpoints {a.url} clients")["clients"]]
        responding = {one.client: f"{int(one.id()):x}" for one in (a, b)}  # They have learned b.
        eventually(lambda: reported() == [{c.client: None, **responding}] * 2)

    def test_it_serves_stale_reads_only_while_the_quorum_is_gone(self):
        for member in self.members[:2]:
            member.kill()
        eventually(lambda: self.paused.call("kv/range", key="L2MvYQ==", serializable=True)["kvs"], tolerate=Refusal)
        for member in self.members[:2]:
            member.start()
        self.paused.await_turning_clients_away()

    def test_a_change_of_the_members_does_not_count_on_it(self):
        a, b, _ = self.members
        eventually(lambda: any(value for one in (a, b) for name, value in one.metrics().items()
                               if name.startswith("holdfast_peer_paused")), "the leader to hear of the pause")
        with self.assertRaisesRegex(Refusal, "unhealthy cluster|not enough started members"):
            a.call("cluster/member/remove", ID=b.id())


if __name__ == "__main__":
    main()
