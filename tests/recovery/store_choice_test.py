#!/usr/bin/env python3
"""Tests that a drill, a mistaken replacement or a shared cache does no lasting harm (G18).

See docs/run/two-stores.md.
"""

import json
import shutil

from agent.agents import NO_GUARDS, await_result, holdfastctl, main, prefix, refusal_of, run
from harness.programs import NEW
from harness.waiting import eventually
from recovery.operators import REFUSED, OperatorTest, health


class StoreTest(OperatorTest):
    def listed(self, member):
        return json.loads(holdfastctl(self.endpoints(member), "store", "list", "-w", "json"))["stores"][0]

    def await_use(self, agent, value):
        await_result(lambda: agent.client().local("/config/a").value == value)
        await_result(lambda: agent.client().put("/jobs/1", value))


class Meeting(StoreTest):
    """The third member's machine runs a new store while the other two are down."""

    def setUp(self):
        super().setUp()
        self.start_store(3)
        self.store.put("/config/a", "old")
        self.store.put("/expires", "soon", lease=self.store.ask("LeaseGrant", TTL=3).body.ID)
        *self.old, self.new = self.members
        self.contents(self.new)
        self.ctl("backup", self.folder / "backups")
        self.reader = self.agent(prefix(**NO_GUARDS))
        self.kill_store()

    def force(self):
        self.new.start(NEW, "--force-new-cluster")
        self.new.await_ready()

    def meet_unused(self):
        await_result(lambda: not self.client(self.new.client).get("/expires").values)
        for member in self.old:
            member.start()
        eventually(lambda: self.listed(self.new)["state"] == "contested")
        self.assert_contested()
        for member in self.old:
            member.await_ready()
        self.client(self.old[0].client).put("/config/a", "source")

    def assert_contested(self):
        client = self.client(self.new.client)
        for call in lambda: client.put("/config/a", "lost"), client.lease, lambda: client.get("k"):
            with self.refused("UNAVAILABLE", "holdfast: STORE_CONTESTED"):
                call()
        for words in ("del", "k"), ("snapshot", "save", self.folder / "contested"):
            self.assertIn("STORE_CONTESTED", run("holdfastctl", self.endpoints(self.new), *words).stderr)
        self.assertEqual(health(self.new, "/readyz"), 503)

    def test_the_operator_keeps_the_source_of_an_unused_restore(self):
        shutil.rmtree(self.new.data)
        self.restore(self.folder / "backups", [self.new], "--replace-source")
        self.new.start()
        self.meet_unused()
        self.ctl("store", "keep", self.listed(self.old[0])["store"])
        holdfastctl(self.endpoints(self.old[0]), "backup", self.folder / "backups")
        self.assertEqual(len(list((self.folder / "backups").glob("*full*"))), 2, "it has a new id")
        self.assertEqual(self.new.exit_code(), 0, self.new.log)
        self.await_use(self.reader, "source")

    def test_a_forced_store_waits_across_a_restart_until_it_is_kept(self):
        self.force()
        self.meet_unused()
        self.kill_store()
        self.new.start()
        await_result(lambda: self.listed(self.new)["state"] == "contested")
        self.assert_contested()
        self.ctl("store", "keep", self.listed(self.new)["store"])
        for member in self.old:
            member.launch(NEW)
            self.assertEqual(member.exit_code(), 0, member.log)
        self.await_use(self.reader, "old")

    def test_a_store_that_is_kept_after_an_undo_wins_even_after_a_crash(self):
        self.force()
        self.client(self.new.client).put("/config/a", "kept")
        store = self.listed(self.new)["store"]
        for member in self.old:
            member.launch(NEW)
            self.assertEqual(member.exit_code(), 0, member.log)
            holdfastctl("store", "undo", store, "--data-dir", member.data)
        self.ctl("store", "keep", store)
        for value in "still", "kept":
            self.client(self.new.client).put("/config/a", value)
        self.new.kill()
        for member in self.old:
            member.start()
        await_result(lambda: self.listed(self.old[0])["since_unix_ms"])
        self.new.start()
        for member in self.old:
            self.assertEqual(member.exit_code(), 0, member.log)
        self.await_use(self.reader, "kept")

    def test_a_replacement_is_undone_although_its_time_is_in_the_future(self):
        self.force()
        store = self.listed(self.new)["store"]
        self.ctl("store", "keep", store, "--over", f"{store.rpartition('.')[0]}.{2**42:x}")
        self.client(self.new.client).put("/config/a", "mistake")
        self.await_use(self.reader, "mistake")
        self.ctl("backup", self.folder / "backups")
        for member in self.old:
            member.launch(NEW)
            self.assertEqual(member.exit_code(), 0, member.log)
        for member in self.old:
            for _ in range(2):
                holdfastctl("store", "undo", store, "--data-dir", member.data)
            member.start()
        self.assertEqual(self.new.exit_code(), 0, self.new.log)
        self.assertEqual(run("holdfastctl", "store", "undo", store, "--data-dir", self.new.data).returncode, REFUSED)
        self.await_use(self.reader, "old")
        self.reader.kill()
        self.await_use(self.reader.start(), "old")
        self.ctl("backup", self.folder / "backups")
        self.assertEqual(self.restored_contents(self.folder / "backups"), {"/config/a": "old"})


class InPlace(StoreTest):
    def setUp(self):
        super().setUp()
        self.start_store(1)
        self.store.put("/config/a", "old")
        self.backups = self.folder / "backups"
        self.ctl("backup", self.backups)

    def restore_in_place(self, source, *words):
        """Returns the revision of the first write."""
        self.kill_store()
        shutil.rmtree(self.member.data)
        self.restore(source, self.members, *words)
        self.restart_store()
        self.client(self.member.client).put("/config/a", "drill")
        return self.listed(self.member)["revision"]

    def assert_watch_ends(self, revision):
        watch = self.client(self.member.client).watch("/config/", start_revision=revision + 1)
        self.assertTrue(watch.next().compact_revision)

    def drill(self, *words):
        images = self.snapshot_disks()
        agent = self.agent(prefix(**NO_GUARDS))
        revision = self.restore_in_place(self.backups, *words)
        self.await_use(agent, "drill")
        self.ctl("backup", self.backups)
        self.put_disks_back(images)
        self.assert_watch_ends(revision)
        return agent

    def test_clients_return_from_a_declared_replacement_on_the_operators_word(self):
        agent = self.drill("--replace-source")
        eventually(lambda: "STORE_REPLACED" in refusal_of(lambda: agent.client().put("/k", "v")).text)
        before = self.listed(self.member)
        for words, code in ((["1.1.0"], REFUSED), ([""], 2), ([before["store"], "--over", "1.1.1"], REFUSED)):
            self.assertEqual(run("holdfastctl", self.endpoints(), "store", "keep", *words).returncode, code)
        self.assertEqual(self.listed(self.member), before)
        self.ctl("store", "keep", before["store"])
        self.await_use(agent, "old")

    def test_no_restore_uses_the_revisions_of_an_earlier_one(self):
        last = self.restore_in_place(self.backups, "--copy")
        self.ctl("backup", self.folder / "later")
        for source in self.backups, self.folder / "later", self.folder / "later", self.backups:
            revision = self.restore_in_place(source, "--copy")
            self.assertTrue(last < revision < 10**14, (last, revision))
            self.assert_watch_ends(last)
            last = revision
        self.assertEqual(self.restore_in_place(self.backups, "--copy", "--bump-revision=10"), 13)

    def test_a_restore_needs_exactly_one_of_the_two_flags(self):
        for flags in (), ("--copy", "--replace-source"):
            done = run("holdfastctl", "snapshot", "restore", self.backups, "--data-dir", self.folder / "new", *flags)
            self.assertEqual(done.returncode, 2)
            self.assertIn("give either --copy or --replace-source", done.stderr)
            self.assertFalse((self.folder / "new").exists())

    def test_a_cache_serves_only_clients_with_an_endpoint_of_its_cluster(self):
        agent = self.agent(prefix(**NO_GUARDS))
        agent.await_disk(2)
        self.kill_store()

        def restart_with(*endpoints):
            agent.stop()
            agent.settings["endpoints"] = endpoints
            agent.write()
            return agent.start().client()

        other = self.address()
        client = restart_with(other)
        agent.await_log("not among this client's endpoints")
        self.assertIsNotNone(refusal_of(lambda: client.local("/config/a")))
        self.assertEqual(restart_with(other, f"http://{self.member.client}").local("/config/a").value, "old")
        by_name = self.member.client.replace("127.0.0.1", "localhost")
        self.assertEqual(restart_with(by_name).local("/config/a").value, "old")
        (agent.disk / "endpoints").unlink()
        self.assertEqual(restart_with(other).local("/config/a").value, "old")


if __name__ == "__main__":
    main()
