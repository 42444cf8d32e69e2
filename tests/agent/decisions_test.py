#!/usr/bin/python3
"""Tests that a service's mirror learns of pushes and undos, from a member and through an agent.

decisions_test.py BUILD_DIR SOURCE_DIR [TEST...]
"""

import importlib.util
import os
import sys

from agent.agents import BUILD, GUARDS, SOURCE, AgentTest, holdfastctl, main, prefix
from harness.waiting import eventually

# The generated protobuf modules are in a package that is also called holdfast.
os.environ["HOLDFAST_LIBRARY"] = str(BUILD / "client/libholdfast.so")
SPEC = importlib.util.spec_from_file_location(
    "library", SOURCE / "client/python/holdfast/__init__.py")
library = sys.modules["library"] = importlib.util.module_from_spec(SPEC)
SPEC.loader.exec_module(library)

KEY = "/config/a"


class Decisions(AgentTest):
    def setUp(self):
        super().setUp()
        self.start_store()
        self.ctl("put", KEY, "first")

    def ctl(self, *words):
        return holdfastctl("--endpoints", self.members[0].client, *words)

    def open(self, endpoint):
        client = library.Client(endpoints=[endpoint], disk_dir=str(self.folder / "service"),
                                prefixes=[prefix(**GUARDS)])
        self.addCleanup(client.close)
        return client, client.mirror(KEY)

    def start(self, endpoint):
        client, mirror = self.open(endpoint)
        mirror.mark_good(mirror.status()["fresh"].revision)
        return client, mirror

    def await_value(self, mirror, value):
        eventually(lambda: mirror.get(KEY).value == value)

    def assert_reverts_only_to(self, mirror, decided):
        self.await_value(mirror, decided)
        self.ctl("put", KEY, "harmful")
        self.await_value(mirror, b"harmful")
        mirror.mark_bad("errors")
        eventually(lambda: mirror.get(KEY).value != b"harmful")
        self.assertEqual(mirror.get(KEY).value, decided)

    def push(self):
        self.ctl("rule", "set", "/config/", "--staged")
        self.ctl("put", "--push", "incident", KEY, "pushed")
        self.ctl("rule", "remove", "/config/")

    def test_a_push(self):
        _, mirror = self.start(self.members[0].client)
        self.push()
        self.assert_reverts_only_to(mirror, b"pushed")

    def test_a_push_to_a_prefix_that_is_not_staged(self):
        _, mirror = self.start(self.members[0].client)
        self.ctl("put", "--push", "incident", KEY, "pushed")
        self.assert_reverts_only_to(mirror, b"pushed")

    def test_a_push_through_an_agent(self):
        _, mirror = self.start(self.agent().address)
        self.push()
        self.assert_reverts_only_to(mirror, b"pushed")

    def test_an_undo_in_the_history_of_a_restarted_member(self):
        client, _ = self.start(self.members[0].client)
        eventually(lambda: any((self.folder / "service").glob("*.good")))
        client.close()
        self.ctl("put", KEY, "second")
        revision = self.store.put(KEY, "third")
        self.ctl("undo", str(revision), "/config/", "--yes")
        self.kill_store()
        self.restart_store()
        _, mirror = self.open(self.members[0].client)
        self.assert_reverts_only_to(mirror, b"second")


if __name__ == "__main__":
    main()
