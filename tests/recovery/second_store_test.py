#!/usr/bin/env python3
"""Tests that no member serves a second or an empty store while the real one exists.

See docs/internals/recovery.md.
"""

import os
import shutil
import signal

from agent.agents import NO_GUARDS, await_result, holdfastctl, main, prefix, refusal_of, run
from harness.programs import NEW
from harness.waiting import eventually
from recovery.operators import JOIN, REFUSED, OperatorTest, health

REPLACED = "was replaced by --force-new-cluster"


class Unrelated(OperatorTest):
    def test_clients_move_to_another_installation_only_with_a_majority(self):
        self.start_store(3)
        self.store.put("/config/a", "production")
        agent = self.agent(prefix("/config/", **NO_GUARDS))
        backup = ("holdfastctl", self.endpoints(), "backup", self.folder / "backups")
        self.assertEqual(run(*backup).returncode, 0)
        await_result(lambda: agent.client().local("/config/a").value == "production")
        self.kill_store()
        for member in self.members:
            shutil.rmtree(member.data)
        # The same settings give the same cluster id. Two members serve clients at other addresses.
        addresses = [member.client for member in self.members]
        for member in self.members[1:]:
            member.client = self.address()
        self.restart_store()
        self.ctl("put", "/config/a", "staging")
        eventually(lambda: "OTHER_STORE" in refusal_of(lambda: agent.client().put("/config/b", "order")).text)
        self.assertIn("OTHER_STORE", run(*backup).stderr)
        self.assertEqual(self.contents(self.members[0]), {"/config/a": "staging"})
        self.assertEqual(agent.client().local("/config/a").value, "production")
        self.members[1].kill()
        self.members[1].client = addresses[1]
        self.members[1].start()
        self.settle()
        await_result(lambda: agent.client().local("/config/a").value == "staging")
        refused = run(*backup)
        self.assertEqual(refused.returncode, REFUSED)
        self.assertIn("has the backups of another store", refused.stderr)

        # An earlier release has let both stores into one directory.
        self.assertEqual(run(*backup[:-1], self.folder / "new").returncode, 0)
        [full] = (self.folder / "new").glob("g00001-*")
        full.rename(self.folder / "backups" / full.name.replace("g00001", "g00002"))
        files = ("holdfastctl", "backup", "list", self.folder / "backups", "--files")
        refused = run(*files)
        self.assertEqual(refused.returncode, REFUSED)
        self.assertIn("unrelated stores", refused.stderr)
        self.assertIn("g00001-full", run(*files, "--generation", "1").stdout)


class Forced(OperatorTest):
    def setUp(self):
        super().setUp()
        self.start_store(3)
        self.store.put("/config/a", "old")
        *self.old, self.survivor = self.members
        self.contents(self.survivor)

    def force(self) -> None:
        self.survivor.kill()
        self.survivor.start(NEW, "--force-new-cluster")
        self.survivor.await_ready()
        self.client(self.survivor.client).put("/used", "yes")

    def assert_old_members_exit(self) -> None:
        for member in self.old:
            self.assertEqual(member.exit_code(), 0, member.log)
            self.assertIn(REPLACED, member.log)
        self.assertEqual(health(self.survivor), 200)

    def test_members_that_were_unreachable_exit_and_keep_their_data(self):
        for member in self.old:
            member.signal(signal.SIGSTOP)
        self.force()
        for member in self.old:
            member.signal(signal.SIGCONT)
        self.assert_old_members_exit()
        self.survivor.kill()
        member = self.old[0]
        member.launch(NEW)
        self.assertEqual(member.exit_code(), 1)
        self.assertIn(REPLACED, member.log)
        (member.data / "replaced").unlink()
        member.start()
        self.assertEqual(self.client(member.client).local("/config/a").value, "old")

    def test_members_that_have_removed_the_survivor_are_notified(self):
        survivor_id = f"{int(self.survivor.id()):x}"
        self.survivor.kill()
        await_result(lambda: run("holdfastctl", self.endpoints(*self.old), "member", "remove",
                                 survivor_id).returncode == 0)
        for member in self.old:
            member.signal(signal.SIGSTOP)
        self.force()
        for member in self.old:
            member.signal(signal.SIGCONT)
        self.assert_old_members_exit()

    def test_clients_do_not_go_back_and_status_fails(self):
        agent = self.agent(prefix(**NO_GUARDS))
        backups = self.folder / "backups"
        for member in self.old:
            member.kill()
        self.force()
        self.client(self.survivor.client).put("/config/a", "new")
        await_result(lambda: agent.client().local("/config/a").value == "new")
        self.ctl("backup", backups)
        self.survivor.kill()
        for member in self.old:
            member.start()
        for member in self.old:
            member.await_ready()
        agent.await_log(REPLACED)
        for restart in False, True:
            if restart:
                agent.kill()
                agent.start()
            client = agent.client()
            eventually(lambda: REPLACED in refusal_of(lambda: client.put("/jobs/1", "lost")).text)
            eventually(lambda: REPLACED in refusal_of(client.lease).text)
            self.assertEqual(client.local("/config/a").value, "new")
        self.assertEqual(self.client(self.old[0].client).get("/jobs/").values, {})
        backup = run("holdfastctl", self.endpoints(), "backup", backups)
        self.assertNotEqual(backup.returncode, 0)
        self.assertIn(REPLACED, backup.stderr)
        # Clients reach both stores, but the stores do not reach each other.
        for member in self.members:
            member.kill()
        for member in self.members:
            member.listen = "http://" + self.address()
            member.start()
        self.survivor.await_ready()
        status = run("holdfastctl", self.endpoints(), "status")
        self.assertEqual(status.returncode, REFUSED, status)
        self.assertRegex(status.stderr, f"two different stores .* older one, at {self.old[0].client}")

    def test_a_migration_does_not_resume_from_the_replaced_source(self):
        target = self.new_member("target")
        target.start()
        target.await_ready()
        source = ",".join(member.client for member in self.members)

        def migrate():
            return run("holdfastctl", self.endpoints(target), "migrate", "--from", source,
                       "--until-caught-up")

        self.assertEqual(migrate().returncode, 0)
        for member in self.old:
            member.kill()
        self.force()
        self.assertIn("no longer has the history", migrate().stderr)
        self.survivor.kill()
        for member in self.old:
            member.start()
        self.contents(self.old[0])
        self.assertIn(REPLACED, migrate().stderr)

    def test_a_client_that_names_a_newer_store_stops_no_member(self):
        response = self.store.get("/config/a")
        incarnation = int(response.trailers["holdfast-incarnation"], 16)
        newer = f"{response.body.header.cluster_id:x}.{incarnation ^ 1:x}.1"
        with self.refused("UNAVAILABLE", "holdfast: STORE_REPLACED"):
            self.store.ask("Put", [("holdfast-store", newer)], key=b"/config/a", value=b"lost")
        for member in self.members:
            self.assertEqual(self.contents(member), {"/config/a": "old"})

    def test_forcing_a_replaced_member_goes_back_to_its_data(self):
        agent = self.agent(prefix(**NO_GUARDS))
        for member in self.old:
            self.contents(member)
        for member in self.old:
            member.signal(signal.SIGSTOP)
        self.force()
        self.client(self.survivor.client).put("/config/a", "mistake")
        await_result(lambda: agent.client().local("/config/a").value == "mistake")
        for member in self.old:
            member.signal(signal.SIGCONT)
        self.assert_old_members_exit()
        self.old[0].launch(NEW, "--force-new-cluster")
        self.assertEqual(self.old[0].exit_code(), 1, "the newer store is still running")
        self.survivor.kill()
        self.old[0].start(NEW, "--force-new-cluster")
        await_result(lambda: agent.client().local("/config/a").value == "old")
        self.old[0].await_ready()
        self.client(self.old[0].client).put("/used", "yes")
        self.survivor.launch(NEW)
        self.assertEqual(self.survivor.exit_code(), 0, self.survivor.log)
        self.assertIn(REPLACED, self.survivor.log)


class Restored(OperatorTest):
    """A backup is restored as a cluster of one, while the third member is down."""

    def setUp(self):
        super().setUp()
        self.start_store(3)
        self.store.put("/config/a", "old")
        self.ctl("backup", self.folder / "backups")
        *self.old, self.lost = self.members
        self.lost.kill()
        self.restored = self.new_member("restored")

    def restore_during_an_outage(self, *words: str) -> None:
        for member in self.old:
            member.kill()
        self.restore(self.folder / "backups", [self.restored], *words)
        self.restored.start()
        self.restored.await_ready()
        self.client(self.restored.client).put("/used", "yes")
        for member in self.old:
            member.launch(NEW)

    def assert_replaced(self) -> None:
        for member in self.old:
            self.assertEqual(member.exit_code(), 0, member.log)
            self.assertIn("was replaced by a restore", member.log)
        self.assertEqual(health(self.restored), 200)

    def assert_production_continues(self) -> None:
        for member in self.old:
            member.await_log("belongs to cluster")
        for member in *self.old, self.restored:
            self.assertEqual(self.contents(member), {"/config/a": "old"})

    def test_at_a_members_address_it_replaces_the_cluster(self):
        self.restored.peer = self.lost.peer
        self.restore_during_an_outage("--replace-source")
        self.assert_replaced()

    def test_elsewhere_it_replaces_the_cluster_on_request(self):
        self.restore_during_an_outage("--replace-source")
        self.assert_replaced()

    def test_a_copy_at_a_members_address_stops_no_member(self):
        self.restored.peer = self.lost.peer
        self.restore_during_an_outage("--copy")
        self.assert_production_continues()

    def test_elsewhere_it_stops_no_member_even_if_production_connects_later(self):
        self.restore_during_an_outage("--copy")
        for member in self.old:
            member.await_ready()
        holdfastctl(self.endpoints(*self.old), "member", "add", "spare", "--learner", "--peer-urls",
                    self.restored.peer)
        self.assert_production_continues()

    def test_it_never_replaces_a_running_cluster(self):
        self.restored.peer = self.lost.peer
        self.contents(self.old[0])
        self.restore(self.folder / "backups", [self.restored], "--replace-source")
        self.restored.launch(NEW)
        self.assertEqual(self.restored.exit_code(), 1)
        self.assertIn("its cluster is running", self.restored.log)
        shutil.rmtree(self.restored.data)
        self.restore(self.folder / "backups", [self.restored], "--copy")
        self.restored.start()
        self.assert_production_continues()

    def test_an_old_plan_that_only_presumes_a_replacement_makes_a_copy(self):
        self.restored.peer = self.lost.peer
        for member in self.old:
            member.kill()
        self.restore(self.folder / "backups", [self.restored], "--replace-source")
        plan = self.restored.data / "restore/plan.json"
        plan.write_text(plan.read_text().replace('"required": true', '"required": false'))
        self.restored.start()
        self.restored.await_ready()
        self.client(self.restored.client).put("/used", "yes")
        for member in self.old:
            member.launch(NEW)
        self.assert_production_continues()

    def test_it_stops_what_its_source_had_replaced(self):
        for member in self.old:
            member.kill()
        self.lost.start(NEW, "--force-new-cluster")
        self.lost.await_ready()
        self.ctl("backup", self.folder / "backups")
        self.lost.kill()
        self.restore_during_an_outage("--replace-source")
        self.assert_replaced()

    def test_it_stops_when_the_operator_goes_back_to_its_source(self):
        self.restore_during_an_outage("--replace-source")
        self.assert_replaced()
        self.restored.kill()
        self.old[0].start(NEW, "--force-new-cluster")
        self.old[0].await_ready()
        self.client(self.old[0].client).put("/used", "yes")
        self.restored.launch(NEW)
        self.assertEqual(self.restored.exit_code(), 0, self.restored.log)
        self.assertEqual(self.contents(self.old[0]), {"/config/a": "old"})

    def test_members_can_start_one_after_another(self):
        self.kill_store()
        for member in self.members:
            shutil.rmtree(member.data)
        self.restore(self.folder / "backups", self.members, "--replace-source")
        for member in self.old:
            member.start()
        self.contents(self.old[0])
        self.lost.start()
        self.assertEqual(self.contents(self.lost), {"/config/a": "old"})


class Joiner(OperatorTest):
    def test_a_voter_that_never_published_its_name_is_rebuilt(self):
        # Only a restored cluster starts without one of its voters.
        self.start_store(1)
        self.ctl("snapshot", "save", self.folder / "backup")
        self.kill_store()
        *running, late = self.new_cluster("xyz")
        self.restore(self.folder / "backup", self.members, "--copy")
        shutil.rmtree(late.data)
        for member in running:
            member.start()
        for member in running:
            member.await_ready()
        self.store = self.client(running[0].client)
        self.store.put("/config/a", "1")
        late.start(NEW, JOIN)
        self.await_voters(3)
        self.assertEqual(self.contents(late), {"/config/a": "1"})
        self.assertIn("replaced under a new ID", late.log)

    def test_it_raises_no_alarm_for_data_that_was_deleted_before_it_joined(self):
        self.start_store(1, "--snapshot-count=100000")
        for i in range(60):
            self.store.put(f"/reports/{i}", os.urandom(100_000).hex())
        self.store.put("/config/a", "1")
        self.ctl("del", "--prefix", "/reports/")
        self.store.put("/config/a", "2")
        self.ctl("compact", "--all")
        joiner = self.add(learner=True)
        joiner.start(NEW, "--quota-backend-bytes=4MiB")
        self.assertEqual(self.contents(joiner), {"/config/a": "2"})
        # Usually it has to defragment. If it applies the puts together with their compaction, most
        # of the 12 MB never reach its files.
        eventually(lambda: int(joiner.status()["dbSize"]) < 3 << 20)
        self.client(joiner.client).put("/config/a", "3")
        self.assertEqual(self.ctl("alarm", "list"), "")


class FirstMember(OperatorTest):
    """Tests the first member of a cluster that grew from one. Its flags name no other member."""

    def grow(self) -> None:
        for name in "bc":
            member = self.add(name=name)
            member.start()
            member.await_ready()
        self.await_voters(3)
        self.store.put("/config/a", "1")
        eventually(lambda: (self.member.data / "peer_urls").exists() and
                   len((self.member.data / "peer_urls").read_text().split()) == 2)

    def rejoins(self) -> str:
        old_id = self.member.identity()["member_id"]
        eventually(lambda: self.member.process.poll() is not None)
        logs = self.supervise(self.member)
        self.assertNotEqual(self.member.identity()["member_id"], old_id)
        self.assertEqual(self.contents(self.member), {"/config/a": "1"})
        self.await_voters(3)
        return logs

    def test_on_an_empty_disk_it_serves_no_client_and_rejoins_twice(self):
        self.member = self.new_member("a")
        self.member.peer = self.member.peer.replace("127.0.0.1", "127.0.0.2")
        self.members = [self.member]
        self.member.start()
        self.settle()
        self.store = self.client(self.member.client)
        self.grow()
        for _ in range(2):
            self.member.kill()
            shutil.rmtree(self.member.data)
            self.member.launch(NEW)
            self.assertEqual(self.member.exit_code(), 1)
            self.assertNotIn("ready to serve", self.member.log)
            self.assertIn("second store", self.rejoins())

    def test_on_a_copy_from_when_it_was_alone_it_rejoins(self):
        self.start_store(1)
        [image] = self.snapshot_disks()
        self.grow()
        self.member.kill()
        self.put_disk_back(self.member, image)
        self.member.launch(NEW)
        self.assertIn("second store", self.rejoins())

    def test_with_damaged_data_it_is_rebuilt(self):
        self.start_store(1)
        self.grow()
        self.member.kill()
        shutil.rmtree(self.member.data / "log")
        self.member.start()
        self.member.await_ready()
        self.assertEqual(self.contents(self.member), {"/config/a": "1"})


class Advice(OperatorTest):
    def setUp(self):
        super().setUp()
        self.start_store(3)
        leader = self.leader()
        self.store = self.client(leader.client)
        self.follower = next(member for member in self.members if member is not leader)

    def test_a_member_on_an_old_disk_image_rebuilds_itself(self):
        self.follower.stop()
        image = self.copy_disk(self.follower)
        self.follower.start()
        self.follower.await_ready()
        for i in range(20):
            self.store.put("/config/a", str(i))
        self.contents(self.follower)
        self.follower.kill()
        self.put_disk_back(self.follower, image)
        self.follower.launch(NEW)
        self.assertEqual(self.follower.exit_code(), 1)
        self.assertIn("put back to an earlier copy", self.follower.log)
        self.assertNotIn("the disk failed", self.supervise(self.follower))
        self.assertEqual(self.contents(self.follower), {"/config/a": "19"})

    def test_a_wiped_member_advises_nothing_that_it_does_itself(self):
        self.follower.kill()
        shutil.rmtree(self.follower.data)
        self.follower.launch(NEW)
        self.assertNotIn("member replace", self.supervise(self.follower))


class Directories(OperatorTest):
    def test_no_cluster_is_bootstrapped_inside_a_restore_or_a_data_directory(self):
        self.start_store(1)
        self.ctl("snapshot", "save", self.folder / "backup")
        restored = self.new_member("restored")
        self.restore(self.folder / "backup", [restored], "--copy")
        for above, words in ((restored, "a restored backup"), (self.member, "the data of a member")):
            below = self.new_member("below")
            below.data = above.data / "data"
            below.launch(NEW)
            self.assertEqual(below.exit_code(), 1)
            self.assertIn(words, below.log)
            self.assertFalse(below.data.exists())

    def test_status_shows_release_cluster_version_and_format(self):
        self.start_store(1)
        self.store.put("k", "v")
        release = holdfastctl("--version").split()[1]
        self.assertRegex(self.ctl("status"), rf"RELEASE +LEVEL +FORMAT.*\n.* {release} +1[01] +4\n")


if __name__ == "__main__":
    main()
