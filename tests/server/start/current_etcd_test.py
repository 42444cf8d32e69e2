#!/usr/bin/python3
"""Tests what the operators and clients of a current etcd expect: flags, logs and RangeStream.

current_etcd_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfast-agent, holdfastctl)
"""

import datetime
import json

import grpc

from agent.agents import NO_GUARDS, AgentTest, holdfastctl, main, prefix, run
from agent.calls import CHANNEL, request_of, span
from harness.members import ROOT
from harness.waiting import PATIENCE

IGNORED = ("--enable-distributed-tracing --distributed-tracing-address=localhost:4317 --backend-bbolt-freelist-type=map "
           "--bootstrap-defrag-threshold-megabytes=100 --downgrade-check-time=5s --raft-read-timeout=5s --raft-write-timeout=5s").split()


class Logs(AgentTest):
    def test_ignored_flags_are_warnings_in_json(self):
        self.start_store(1, "--log-format=json", '--warning-a"\\\t\udcff=1', *IGNORED)
        self.member.stop()
        lines = [json.loads(line) for line in self.member.log.splitlines()]
        for line in lines:
            self.assertEqual((datetime.datetime.fromisoformat(line["ts"]).tzname(), line["member"]), ("UTC", "a"))
        for flag in *IGNORED, 'a"':
            self.assertTrue([line for line in lines if line["level"] == "warn" and flag.split("=")[0] in line["msg"]], flag)

    def test_a_slow_request_is_logged_with_its_caller_and_without_its_data(self):
        (self.folder / "password").write_text(ROOT["password"])
        self.start_store(1, f"--root-password-file={self.folder}/password")
        token = self.member.login()
        self.member.stop()
        self.member.start(self.member.program, "--warning-unary-request-duration=1ns")
        self.member.put("hush", token)
        self.member.logs(r"slow request: etcdserverpb.KV/Put from user root at 127.0.0.1:\d+ took \d+ ms")
        self.client(self.member.client, token).get("hush")
        self.member.await_log("KV/Range from user root at 127.0.0.1")
        self.assertNotIn("hush", self.member.log)


class Settings(AgentTest):
    def test_a_check_starts_nothing(self):
        file = self.folder / "holdfastd.toml"
        for line, code, text in (('cache-bytes = "64M"', 0, "are valid"), ('cache-byte = "64M"', 2, "cache-byte"),
                                 ('cache-bytes = "much"', 2, "much"), ('raft-read-timeout = "5s"', 0, "warning: ")):
            file.write_text(f'data-dir = "{self.folder}/data"\n{line}\n')
            done = run("holdfastd", "--config-file", file, "--check-config")
            self.assertEqual(done.returncode, code, done.stderr)
            self.assertIn(text, done.stdout + done.stderr)
        self.assertFalse((self.folder / "data").exists())


class RangeStream(AgentTest):
    """A list of Kubernetes has all keys of one revision, or it fails."""

    def setUp(self):
        super().setUp()
        self.start_store(3)
        self.values = {f"/config/{number:03}": f"{number:03}" * 100_000 for number in range(80)}
        for key, value in self.values.items():
            self.revision = self.store.put(key, value)
        self.await_applied(self.revision)
        endpoints = [self.member.client]
        self.paths = {"member": self.member.client,
                      "mirror": self.agent(prefix("/config/", **NO_GUARDS), endpoints=endpoints).address,
                      "forwarded": self.agent(prefix("/other/"), endpoints=endpoints).address}

    def begin(self, address):
        """Reads the first part. A fixed window keeps most of the others at the server."""
        client = self.client(address)
        client.close()
        client.channel = grpc.insecure_channel(address, [*CHANNEL, ("grpc.http2.bdp_probe", 0)])
        stream = client.stub("unary_stream", "RangeStream")(request_of("RangeStream", **span("/config/")), timeout=PATIENCE)
        whole = next(stream).range_response
        self.assertLess(len(whole.kvs), len(self.values) / 4)

        def finish():
            try:
                for part in stream:
                    whole.MergeFrom(part.range_response)
            except grpc.RpcError as error:
                return error.code().name
            self.assertEqual((whole.header.revision, whole.count, whole.more), (self.revision, len(self.values), False))
            self.assertTrue([(kv.key.decode(), kv.value.decode()) for kv in whole.kvs] == list(self.values.items()))
            return "OK"
        return finish

    def test_writes_do_not_show_and_a_compaction_ends_the_list(self):
        lists, late = ({name: self.begin(address) for name, address in self.paths.items()} for _ in range(2))
        self.store.ask("DeleteRange", **span("/config/078"))
        self.store.put("/config/079", "new")
        revision = self.store.put("/config/080", "new")
        self.assertEqual({name: finish() for name, finish in lists.items()}, dict.fromkeys(lists, "OK"))
        holdfastctl("--endpoints", self.member.client, "compact", str(revision))
        # This is the error of a compacted page, after which Kubernetes lists again.
        self.assertEqual((late["member"](), late["mirror"]()), ("OUT_OF_RANGE", "OK"))
        self.assertIn(late["forwarded"](), ("OUT_OF_RANGE", "OK"))  # An agent may already have all parts.

    def test_a_killed_member_leaves_no_short_list(self):
        lists = {name: self.begin(address) for name, address in self.paths.items()}
        other = self.begin(self.members[1].client)
        self.member.kill()
        self.assertEqual((lists.pop("member")(), other()), ("UNAVAILABLE", "OK"))
        for finish in lists.values():
            self.assertIn(finish(), ("OK", "FAILED_PRECONDITION"))  # An agent may already have all parts.


if __name__ == "__main__":
    main()
