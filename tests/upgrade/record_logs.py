#!/usr/bin/env python3
"""Records what replay_test.cc reads: logs that release 1.0.0 has written, with its digests.

record_logs.py BUILD_DIR     (HOLDFAST_LAST_RELEASE must name the holdfastd of 1.0.0)

The results are checked in below stored/, because later releases cannot write them. Each cluster
rises through the versions up to its own, and tries at each of them the writes whose result
depends on the version. That includes writes that are rejected, which are in the log too.
"""

import base64
import contextlib
import json
import shutil
import sys
import unittest
from pathlib import Path

from harness.members import ROOT, Cluster, Refusal
from harness.programs import last_release, version_of

STORED = Path(__file__).with_name("stored")
FORMAT_2 = "--store-format=2"  # It also keeps the version from rising beyond 3, or where it is.
IN_2099 = 4070908800


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def span(prefix: str) -> dict:
    return {"key": encoded(prefix), "range_end": encoded(prefix[:-1] + "0")}


class Record(Cluster):
    base_flags = ("--bcrypt-cost=4", "--log-bytes=4MiB")

    def setUp(self):
        super().setUp()
        self.assertEqual(version_of(last_release()), (1, 0, 0))
        self.user_token = ""
        self.rule_records = self.find_rule_records()
        self.member, = self.new_cluster("a")
        self.start(FORMAT_2)

    def start(self, *flags):
        self.member.start(last_release(), *flags)
        self.settle()

    def call(self, path, **fields):
        return self.member.call(path, self.token, **fields)

    def put(self, key, value, **fields):
        response = self.call("kv/put", key=encoded(key), value=encoded(value), **fields)
        return response["header"]["revision"]

    def set_rule(self):
        self.call("holdfast/rollout/set-rule", rule={"prefix": encoded("/staged/"), "staged": True})

    def set_limits(self, **limits):
        self.call("holdfast/rollout/set-limits",
                  limits={"prefix": encoded("/limited/"), "max_keys": 1, **limits})

    def find_rule_records(self):
        """Returns the keys in which another cluster stores the rule and the limits."""
        self.member, = self.new_cluster(["other"])
        self.start()
        self.set_rule()
        self.set_limits()
        return self.call("kv/range", **span("holdfast/rules/"))["kvs"]

    def write_history(self, name):
        lease = self.call("lease/grant", TTL=3600)["ID"]
        for number in range(6):
            self.put(f"/keys/{number % 4}", f"{name} {number} " * number,
                     lease=lease if number == 3 else 0)
        self.call("kv/deleterange", key=encoded("/keys/0"))
        self.call("kv/txn", success=[
            {"request_put": {"key": encoded("/keys/0"), "value": encoded(name)}},
            {"request_delete_range": {"key": encoded("/keys/1"), "range_end": encoded("/keys/3")}}])
        self.call("lease/revoke", ID=lease)

    def try_writes(self, name):
        self.write_history(name)
        for record in self.rule_records:
            with contextlib.suppress(Refusal):
                self.call("kv/put", key=record["key"], value=record["value"])
        for key in (f"/staged/{name}", f"/limited/{name}/1", f"/limited/{name}/2"):
            with contextlib.suppress(Refusal):
                self.put(key, name)
        wrong = self.put("/config/a", "wrong")
        self.member.call("holdfast/change/restore", self.user_token, undo=wrong)
        wrong = self.put("/config/b", "wrong")
        self.call("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", memberID=1)
        with contextlib.suppress(Refusal):
            self.put(f"/pushed/{name}", name, holdfast_push="the store is full")
        with contextlib.suppress(Refusal):
            self.put("/config/c", "pushed", holdfast_push="the store is full")
            self.call("holdfast/change/restore", undo=wrong)
        self.call("maintenance/alarm", action="DEACTIVATE", alarm="NOSPACE", memberID=1)

    def reach_0(self):
        self.write_history("compacted")
        self.call("kv/compaction", revision=6)

    def reach_3(self):
        self.call("auth/role/add", name="config")
        self.call("auth/role/grant", name="config",
                  perm={"permType": "READWRITE", **span("/config/")})
        for name, role in (("root", "root"), ("ann", "config")):
            self.call("auth/user/add", name=name, password=ROOT["password"])
            self.call("auth/user/grant", user=name, role=role)
        self.call("auth/enable")
        self.token = self.member.login()
        self.user_token = self.member.call("auth/authenticate", name="ann",
                                           password=ROOT["password"])["token"]

    def reach_7(self):
        self.member.stop()
        self.start()
        self.call("kv/deleterange", **span("holdfast/rules/"))
        self.put("/expiring", "1", holdfast_expires=IN_2099, holdfast_metadata=encoded("label"))
        self.set_rule()
        self.call("holdfast/rollout/propose",
                  changes=[{"key": encoded("/staged/proposed"), "value": encoded("1")}])
        self.member.stop()
        self.start(FORMAT_2)

    def reach_9(self):
        self.member.stop()
        self.start()
        self.set_limits()

    def reach_10(self):
        self.set_limits(max_bytes_per_second=1 << 20)

    def save_store(self, folder):
        """Saves the store of format 2, and goes on with the log."""
        self.member.stop()
        shutil.copytree(self.member.data / "db", folder / "db",
                        ignore=shutil.ignore_patterns("LOG*", "LOCK", "OPTIONS-*", "*.log", "*.trash"))
        self.start(FORMAT_2)
        self.write_history("later")

    def record(self, version):
        folder = STORED / f"version-{version}"
        shutil.rmtree(folder, ignore_errors=True)
        for step in (0, 3, 7, 9, 10):
            if step <= version:
                getattr(self, f"reach_{step}")()
                self.try_writes(str(step))
        if version == 3:
            self.save_store(folder)
        status = self.member.status(self.token)
        revision = int(status["header"]["revision"])
        expected = {
            "cluster_id": int(status["header"]["cluster_id"]),
            "index": int(status["raftAppliedIndex"]),
            "hash": self.call("maintenance/hash")["hash"],
            "hashes": [[at, self.call("maintenance/hashkv", revision=at)["hash"]]
                       for at in range(7, revision + 1)]}
        self.assertEqual(self.member.status(self.token)["raftIndex"], status["raftAppliedIndex"])
        self.assertEqual(self.member.identity().get("level", 0), version)
        self.member.kill()
        (folder / "log").mkdir(parents=True)
        segment = min((self.member.data / "log").glob("*.log"))
        (folder / "log" / segment.name).write_bytes(segment.read_bytes().rstrip(b"\0"))
        (folder / "expected.json").write_text(json.dumps(expected) + "\n")

    def test_version_0(self):
        self.record(0)

    def test_version_3(self):
        self.record(3)

    def test_version_7(self):
        self.record(7)

    def test_version_9(self):
        self.record(9)

    def test_version_10(self):
        self.record(10)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
