#!/usr/bin/env python3
"""Tests staged rollouts on real members, with real agents, canaries and Python clients.

process_test.py BUILD_DIR SOURCE_DIR [TEST...]
(built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)
"""

import os
import signal
import sys

from agent.agents import await_result, main, prefix
from agent.calls import Refusal, base64_of, fetch
from harness.members import ENTRIES_KEPT
from harness.waiting import PATIENCE, eventually
from server.rollouts.staged import PYTHON_CLIENT, Staged, holdfast

REFUSED, NOT_FOUND, USAGE = 5, 1, 2
JOB = """
import holdfast, sys
client = holdfast.Client(endpoints=sys.argv[1:], name="job", disk_dir="job",
                         prefixes=[{"prefix": "/config/", "policy": "latest"}])
value = client.live("/config/a", lambda text: {b"old": 0, b"new": 0, b"fatal": 3}[text]).value
client.close()
raise SystemExit(value)
"""
# It reads its key only at its start.
TEST_INSTANCE = """
import holdfast, os, sys, time
client = holdfast.Client(endpoints=sys.argv[1:], labels={"tier": "test"}, disk_dir="test",
                         prefixes=[{"prefix": "/config/", "policy": "latest"}])
print(client.mirror("/config/").get("/config/a").value.decode(), flush=True)
raise SystemExit(int(sys.stdin.readline()))
"""


class Commands(Staged):
    def test_a_good_change_is_invisible_until_one_revision_commits_it(self):
        self.stage(size=3)
        self.canary("grep -q . {}/a")
        watch = self.store.watch("/config/")
        script = "\nput /config/a new\nput /config/b new\n\n\n"
        output = self.ctl("txn", "--staged", "--why", "ticket 7", given=script)
        self.assertIn("committed at revision", output)
        revision = int(self.rollout()["committed_revision"])
        self.assertEqual(watch.events(revision),
                         [(revision, "/config/a", "new"), (revision, "/config/b", "new")])
        self.assertIn("ticket 7", self.ctl("history", "/config/"))
        self.await_applied(revision)
        hashes = {one.call("maintenance/hashkv", revision=revision)["hash"] for one in self.members}
        self.assertEqual(len(hashes), 1)

    def test_a_plain_write_is_refused_with_what_to_do(self):
        self.stage()
        self.assertIn("put --staged", self.ctl("put", "/config/a", "new", code=REFUSED))
        with self.refused("FAILED_PRECONDITION", "holdfast: /config/ is staged"):
            self.store.put("/config/a", "new")
        self.assertIn("not under a staged prefix",
                      self.ctl("put", "--staged", "/other", "1", code=REFUSED))
        self.assertIn("it is empty", self.ctl("put", "--push", "", "/config/a", "1", code=USAGE))
        self.assertIn("rule remove", self.ctl("del", "", "--prefix", "--accept", code=REFUSED))
        self.ctl("rule", "remove", "/config/", "--why", "too slow")
        self.assertRegex(self.ctl("history", "/config/"), "rule  from .*\n    why: too slow")
        self.store.put("/config/a", "new")

    def test_the_plain_writes_of_an_etcd_client_can_become_a_proposal(self):
        self.stage("--plain-writes=propose")
        self.canary("true")
        self.store.put("/config/a", "new")
        self.assertEqual(self.stored(), "old")
        self.ctl("rollout", "status", "/config/", "--wait")
        self.assertEqual(self.stored(), "new")

    def test_a_failed_check_halts_with_its_output_and_values_stay_data(self):
        self.stage()
        self.canary("! grep -r touch {}")
        output = self.ctl("put", "--staged", "/config/$(touch x)", "`touch x`", code=REFUSED)
        self.assertRegex(output, r"halted: holdfastctl canary .* rejected it: .*`touch x`")
        self.assertIn("../../x", self.ctl("put", "--staged", "/config/../../x", "1", code=REFUSED))
        self.assertFalse((self.folder / "x").exists())
        metric = 'holdfast_rollout_last_failure_timestamp_seconds{prefix="/config/"}'
        eventually(lambda: self.member.metrics()[metric] > 0)

    def test_without_a_mirror_it_says_what_it_waits_for_and_a_push_is_recorded(self):
        self.stage()
        self.propose("new")
        await_result(lambda: "`holdfastctl canary` does" in self.ctl("rollout", "status"))
        self.ctl("rollout", "push", "/config/", code=USAGE)
        self.ctl("rollout", "push", "/config/", "--why", "incident 1")
        self.ctl("put", "/config/b", "1", "--push", "incident 2")
        self.assertEqual(self.stored(), "new")
        self.assertRegex(self.ctl("history", "/config/"), r"(?s)push.*incident 2.*push.*incident 1")
        self.ctl("rollout", "status", "--id", "999", code=NOT_FOUND)

    def test_two_proposals_at_once_are_rolled_out_one_after_the_other(self):
        self.stage("--watch-time=0s", size=3)
        self.canary("true")
        both = [self.spawn("--endpoints", member.client, "put", "--staged", f"/config/{key}", "new")
                for member, key in zip(self.members, "ab")]
        self.assertEqual([one.wait(PATIENCE) for one in both], [0, 0])
        self.assertEqual(self.store.get("/config/").values, {"/config/a": "new", "/config/b": "new"})

    def test_halt_drops_a_trial_and_reverts_a_commit(self):
        self.stage("--steps=1", "--step-time=1h")
        self.propose("new")
        self.assertIn("halted: stopped by", self.ctl("rollout", "halt", "/config/"))
        self.propose("newer")
        self.ctl("rollout", "next", "/config/")
        self.await_state("watching")
        self.assertEqual(self.stored(), "newer")
        self.assertIn("reverted", self.ctl("rollout", "halt", "/config/", "--why", "errors"))
        self.assertEqual(self.stored(), "old")
        self.assertIn("no rollout", self.ctl("rollout", "halt", "/config/", code=REFUSED))
        self.assertEqual([one["state"] for one in self.status("--past=5")["rollouts"]],
                         ["reverted", "halted"])


class Agents(Staged):
    def test_a_trial_is_labelled_and_its_commit_is_an_ordinary_event(self):
        self.stage("--steps=1", "--step-time=1h")
        agent = self.agent()
        client = agent.client()
        self.propose("new")
        await_result(lambda: client.get("/config/a").value == "new")
        self.assertEqual(client.get("/config/a").consistency, "trial")
        output = self.ctl("--endpoints", agent.address, "-w", "json", "get", "/config/a")
        self.assertIn('"trial":true', output)
        strict = client.ask("Range", [("hasleader", "true")], key=b"/config/a")
        self.assertEqual(strict.value, "old")
        watch = client.watch("/config/", prev_kv=True)
        self.ctl("rollout", "next", "/config/")
        [event] = watch.next().events
        self.assertEqual((event.prev_kv.value, event.kv.value), (b"old", b"new"))
        await_result(lambda: client.get("/config/a").consistency == "linearizable")

    def await_value(self, watch, value):
        while True:
            response = watch.next()
            self.assertFalse(response.canceled, response)
            if any(event.kv.value == value for event in response.events):
                return

    def test_no_watcher_keeps_the_value_of_a_halted_trial(self):
        self.stage("--step-time=1h")
        agent = self.agent()
        client = agent.client()
        self.propose("new")
        read = await_result(lambda: (response := client.get("/config/a")).value == "new" and response)
        watch = client.watch("/config/", start_revision=read.revision + 1)
        marked = fetch(agent.address, "/v3/holdfast/rollout/mark-bad",
                       {"prefix": base64_of("/config/"), "why": "errors rose"})
        self.assertEqual(marked.json["rollout"], str(self.rollout()["id"]))
        self.await_value(watch, b"old")
        self.assertIn("marked it bad: errors rose", self.await_state("halted")["outcome"])
        self.assertEqual(client.get("/config/a").value, "old")
        self.await_value(client.watch("/config/", start_revision=read.revision + 1), b"old")

    def test_a_trial_leaves_the_watches_of_other_keys_alone(self):
        self.stage("--step-time=1h")
        agent = self.agent()
        revision = self.store.put("/other", "1")
        watcher = self.spawn("--endpoints", agent.address, "watch", "/config/b", f"--rev={revision + 1}")
        agent.await_watches(1)
        self.propose("new")
        await_result(lambda: agent.client().local("/config/a").value == "new")
        self.ctl("rollout", "halt", "/config/")
        await_result(lambda: agent.client().local("/config/a").value == "old")
        self.ctl("put", "--push", "now", "/config/b", "seen")
        self.assertIn("seen\n", iter(watcher.stdout.readline, ""))

    def test_its_check_rejects_a_change_and_a_strict_prefix_tries_none(self):
        self.stage("--steps=100%")
        strict = self.agent(prefix(linearizable="strict"))
        self.agent(prefix(check=self.rejecting_check()))
        output = self.ctl("put", "--staged", "/config/a", "bad", code=REFUSED)
        self.assertRegex(output, "agent-2 .* rejected it: .*no bad values")
        self.assertNotIn("trial", strict.log)

    def test_an_agent_that_is_killed_twice_on_trial_halts_it_and_one_that_is_stopped_does_not(self):
        self.stage("--step-time=1h")
        agent = self.agent()
        self.propose("new")
        for end in (agent.stop, agent.kill, agent.kill):
            await_result(lambda: agent.client().local("/config/a").value == "new")
            self.assertEqual(self.rollout()["state"], "trying")
            end()
            agent.start()
        self.assertIn("crashed while it had the change", self.await_state("halted")["outcome"])
        self.assertEqual(agent.client().local("/config/a").value, "old")

    def test_a_library_behind_an_agent_takes_part_itself(self):
        self.stage("--steps=tier=app:1", "--step-time=1h")
        agent = self.agent()
        mirror = self.mirror(endpoints=[agent.address], labels={"tier": "app"})
        self.propose("new")
        eventually(lambda: mirror.get("/config/a").value == b"new")
        self.assertEqual(agent.client().get("/config/a").value, "old")


class Libraries(Staged):
    def test_python_proposes_tries_marks_bad_and_pushes(self):
        self.stage("--step-time=1h")
        mirror = self.mirror()
        with holdfast.Client(endpoints=[self.member.client]) as client:
            rollout = client.propose({"/config/b": b"\0new"}, replace="/config/", why="swap")
            eventually(lambda: mirror.get("/config/b").trial)
            self.assertEqual([(one.key, one.value) for one in mirror.scan("/config/").entries],
                             [(b"/config/b", b"\0new")])
            self.assertEqual(mirror.status()["trial"], rollout)
            mirror.mark_bad("errors rose")
            self.assertIn("errors rose", self.await_state("halted")["outcome"])
            self.assertEqual(mirror.get("/config/a").value, b"old")
            with self.assertRaisesRegex(holdfast.Error, "needs a reason"):
                client.push({"/config/a": "now"}, why="")
            client.push({"/config/a": None, "/config/c": "now"}, why="incident")
        self.assertEqual(self.store.get("/config/").values, {"/config/c": "now"})

    def test_a_failure_after_the_commit_reverts_it_for_everyone(self):
        self.stage("--steps=canary=yes:1")
        self.canary("true")
        mirror = self.mirror()
        self.ctl("put", "--staged", "/config/a", "new")
        eventually(lambda: mirror.get("/config/a").value == b"new")
        mirror.mark_bad("errors rose")
        self.assertIn("errors rose", self.await_state("reverted")["outcome"])
        self.assertEqual(self.stored(), "old")
        eventually(lambda: mirror.status()["refused_revision"] == 0)
        self.ctl("rollout", "status", "--wait-for-watch", code=REFUSED)

    def test_sigterm_without_a_handler_counts_as_a_clean_stop(self):
        self.stage("--step-time=1h")
        service = self.service()
        self.propose("new")
        self.assertEqual(service.stdout.readline(), "new\n")
        await_result(lambda: self.status()["progress"]["serving"] == 1)
        await_result(lambda: self.catches(service, signal.SIGTERM))
        service.terminate()
        self.assertEqual(service.wait(PATIENCE), -signal.SIGTERM)
        progress = self.status()["progress"]
        self.assertEqual((progress["mirrors"], progress["silent"]), (0, 0))
        self.assertIn("has stopped", progress["notes"][0])

    def test_an_exception_that_ends_a_python_service_is_no_clean_stop(self):
        self.stage("--step-time=1h")
        for value in ("raise", "raise in with"):
            service = self.service()
            self.propose(value)
            await_result(lambda: self.status()["progress"]["serving"] == 1)
            service.communicate("now\n", PATIENCE)
            self.assertEqual(service.returncode, 1)
            self.assertFalse([one for one in self.status()["progress"]["notes"] if "stopped" in one])
            self.ctl("rollout", "halt", "/config/")

    def test_a_prefix_that_a_client_mirrors_as_credentials_cannot_be_staged(self):
        self.start_store(3)
        self.mirror(prefixes=[prefix("/keys/", policy="fail-closed", max_age="5m")], name="login")
        await_result(lambda: "login" in self.ctl("clients"))
        self.assertRegex(self.ctl("rule", "set", "/keys/", "--staged", code=REFUSED),
                         "login.* a revocation must take effect at once")


class Overruling(Staged):
    def on_trial(self, *words):
        self.ctl(*words, "--no-wait")
        await_result(lambda: self.status().get("progress", {}).get("serving") == 1)
        return self.rollout()["id"]

    def test_a_push_or_a_rollback_that_writes_nothing_halts_a_trial(self):
        self.stage("--step-time=1h")
        self.mirror()
        revision = str(self.store.put("/other", "1"))
        for command in (("del", "/config/b", "--push", "incident"),
                        ("rollback", "/config/", "--to", revision, "--yes")):
            rollout = self.on_trial("put", "--staged", "/config/b", "new")
            self.assertIn(f"Rollout {rollout}: halted: overruled by", self.ctl(*command))
            self.assertEqual(self.rollout()["state"], "halted")

    def test_a_rollback_that_only_halts_a_trial_asks_too(self):
        self.stage("--step-time=1h")
        revision = str(self.store.put("/other", "1"))
        self.propose("new")
        rollout = self.await_state("trying")["id"]
        self.assertIn(f"This halts rollout {rollout}", self.ctl("rollback", "/config/", "--to", revision, code=USAGE))
        self.assertEqual(self.rollout()["state"], "trying")

    def test_a_push_of_the_library_that_writes_nothing_halts_a_trial(self):
        self.stage("--step-time=1h")
        self.mirror()
        self.on_trial("put", "--staged", "/config/b", "new")
        with holdfast.Client(endpoints=[self.member.client]) as client:
            client.push({"/config/b": None}, why="incident")
        self.assertEqual(self.rollout()["state"], "halted")

    def test_a_push_names_the_waiting_proposal_that_it_drops(self):
        self.stage("--step-time=1h")
        self.mirror()
        for command in (("del", "/config/b", "--push", "incident"),
                        ("rollout", "push", "/config/", "--why", "incident")):
            if self.status().get("progress") is None:
                self.on_trial("put", "--staged", "/config/a", "wanted")
            self.ctl("txn", "--staged", "--no-wait", given="\nput /config/a later\nput /config/b new\n")
            waiting = self.rollout()["id"]
            self.assertIn(f"Rollout {waiting}: halted: overruled by", self.ctl(*command))
        self.assertEqual(self.stored(), "wanted")

    def test_a_revert_leaves_a_deletion_that_a_push_has_repeated(self):
        self.stage()
        self.ctl("put", "--push", "first", "/config/b", "old")
        self.mirror()
        self.ctl("txn", "--staged", given="\nput /config/a new\ndel /config/b\n")
        self.assertIn("a revert would now leave", self.ctl("del", "/config/b", "--push", "for good"))
        self.ctl("rollout", "halt", "/config/")
        self.assertEqual(self.store.get("/config/").values, {"/config/a": "old"})

    def test_a_proposal_of_the_committed_value_ends_the_trial(self):
        self.stage("--step-time=1h")
        self.mirror()
        first = self.on_trial("put", "--staged", "/config/a", "new")
        self.assertIn("have these values already", self.ctl("put", "--staged", "/config/a", "old"))
        self.assertIn("takes back its change", self.status("--id", str(first))["rollouts"][0]["outcome"])

    def test_a_halt_without_an_id_stops_both_rollouts(self):
        self.stage()
        self.mirror()
        self.ctl("put", "--staged", "/config/a", "new")
        self.ctl("put", "--staged", "--no-wait", "/config/b", "typo")
        self.assertRegex(self.ctl("rollout", "halt", "/config/"), r"halted: stopped.*\n.*reverted")
        self.assertEqual(self.store.get("/config/").values, {"/config/a": "old"})

    def test_a_halt_reverts_after_a_compaction(self):
        self.stage()
        self.mirror()
        self.ctl("put", "--staged", "/config/a", "new")
        self.ctl("compact", str(self.rollout()["committed_revision"]))
        self.assertIn("reverted", self.ctl("rollout", "halt", "/config/"))
        self.assertEqual(self.store.get("/config/a").value, "old")
        self.ctl("rollout", "status", "--wait-for-watch", code=REFUSED)

    def test_next_commits_ahead_of_the_later_steps_only_with_yes(self):
        self.stage("--steps=1, 50%, 75%", "--step-time=1h")
        for _ in range(3):
            self.mirror(name="web")
        self.propose("new")
        await_result(lambda: [self.status()["progress"][field] for field in ("mirrors", "serving")] == [3, 1])
        self.assertIn("Step 2 begins", self.ctl("rollout", "next", "/config/", "--dry-run"))
        self.ctl("rollout", "halt", "/config/")
        self.ctl("rule", "set", "/config/", "--staged", "--steps=1, 1%, 10%")
        self.propose("newer")
        await_result(lambda: [self.status()["progress"][field] for field in ("mirrors", "serving")] == [3, 1])
        for options in ["--dry-run"], []:
            self.assertIn("is then committed", self.ctl("rollout", "next", "/config/", *options, code=REFUSED))
        self.assertEqual((self.rollout()["step"], self.stored()), (0, "old"))
        self.ctl("rollout", "next", "/config/", "--yes")
        self.await_state("watching")

    def test_next_counts_no_step_beyond_the_last(self):
        self.stage("--steps=1", "--step-time=1h")
        verdict = self.folder / "verdict"
        os.mkfifo(verdict)
        self.canary(f"grep -q old {{}}/a || cat {verdict}")
        self.propose("new")
        with open(verdict, "w"):  # The check runs, and the commit waits, until this is closed.
            for _ in range(3):
                self.assertIn("step 1 was ended", self.ctl("rollout", "next", "/config/"))
        self.await_state("watching")

    def test_an_approval_names_its_step_and_a_confirmation_ends_the_watch(self):
        self.stage("--steps=1, approval")
        self.mirror(name="edge")
        self.propose("new")
        await_result(lambda: self.status()["progress"]["awaits_approval"])
        self.assertRegex(self.ctl("rollout", "status", "--show-secrets"),
                         r"(?s)waiting for an approval: .* --step 2.*on trial: edge .*- ?old.*\+ ?new")
        self.ctl("rollout", "next", "/config/", "--step=1", code=REFUSED)
        with self.assertRaisesRegex(Exception, "NEXT_AT_STEP needs a step"):
            self.member.call("holdfast/rollout/steer", prefix=base64_of("/config/"),
                             action="NEXT_AT_STEP")
        waiting = self.spawn("rollout", "status", "--wait-for-watch")
        self.ctl("rollout", "next", "/config/", "--step=2")
        self.await_state("watching")
        self.assertIsNone(waiting.poll())
        self.assertIn("confirmed by", self.ctl("rollout", "confirm", "/config/"))
        self.assertEqual(waiting.wait(PATIENCE), 0)


class Evidence(Staged):
    def test_a_commit_removes_the_account_of_the_chosen_mirrors(self):
        self.stage("--steps=1", "--step-time=1h")
        mirror = self.mirror()
        self.propose("new")
        eventually(lambda: mirror.get("/config/a").trial)
        self.assertIn("chosen_services", self.store.get("holdfast/rollouts//config/").value)
        self.ctl("rollout", "next", "/config/")
        self.await_state("watching")
        self.assertNotIn("chosen_services", self.store.get("holdfast/rollouts//config/").value)

    def test_a_harmful_change_is_tried_again_only_with_retry(self):
        self.stage("--step-time=1h", "--services=web, s3")
        mirror = self.mirror(name="s3")
        self.propose("new")
        eventually(lambda: mirror.get("/config/a").trial)
        self.assertRegex(self.ctl("rollout", "status"),
                         r"service s3: unknown .*\n *service web: unknown \(it has no mirror")
        mirror.mark_bad("errors rose")
        self.await_state("halted")
        self.assertIn("the same change has failed", self.ctl(
            "txn", "--staged", given="\nput /config/a new\nput /config/b 1\n", code=REFUSED))
        self.ctl("rule", "set", "/config/", "--staged", "--step-time=200ms", "--services=web")
        self.mirror(name="web")
        self.ctl("put", "--staged", "--retry", "/config/a", "new")
        self.assertEqual(self.stored(), "new")

    def test_a_job_tries_a_change_from_its_start(self):
        def run_job():
            job = self.run_program([sys.executable, "-c", JOB, self.member.client], PYTHON_CLIENT)
            codes.append(job.wait(PATIENCE))
            return self.rollout()["state"] not in ("waiting", "trying")

        self.stage()
        for value, state, failures in (("invalid", "halted", 0), ("fatal", "halted", 2),
                                       ("new", "watching", 0)):
            codes = []
            self.propose(value)
            eventually(run_job)
            self.assertEqual((self.rollout()["state"], sum(map(bool, codes))), (state, failures))
        self.ctl("put", "--push=mistake", "/config/a", "fatal")
        self.propose("old")
        eventually(run_job)
        self.assertEqual(self.stored(), "old")

    def start_test_instance(self):
        instance = self.run_program([sys.executable, "-c", TEST_INSTANCE, self.member.client],
                                    PYTHON_CLIENT)
        return instance, instance.stdout.readline()

    def test_a_required_check_meets_the_change_after_it_has_restarted_its_instance(self):
        self.stage("--steps=tier=test:all, check=smoke:1", "--watch-time=0s")
        os.mkfifo(pipe := self.folder / "answer")
        instance, _ = self.start_test_instance()
        self.canary(f"grep -q old {{}}/a || grep -q good {pipe}", "--label=check=smoke")
        for value, state in ("bad", "halted"), ("good", "committed"):
            self.propose(value)
            with open(pipe, "w") as answer:  # This returns once the check runs.
                instance.communicate("0\n", PATIENCE)
                instance, line = self.start_test_instance()
                self.assertEqual(line, value + "\n")
                answer.write(line)
            rollout = self.await_state(state)
        self.assertRegex(rollout["evidence"], "check smoke: succeeded; .*served .*read 1 of 1")

    def test_an_error_code_counts_as_a_loss_at_any_age(self):
        self.stage("--step-time=1h")
        instance, _ = self.start_test_instance()
        self.propose("new")
        await_result(lambda: self.status()["progress"]["serving"] == 1)
        instance.communicate("1\n", PATIENCE)
        self.assertIn("ended with an error", self.status()["progress"]["notes"][0])

    def test_apply_keeps_the_halt_of_a_trial_and_of_a_waiting_proposal(self):
        self.stage()
        self.propose("tried")
        self.propose("waiting")
        self.ctl("rollout", "halt", "/config/")
        (source := self.folder / "source").mkdir()
        for value in "tried", "waiting":
            (source / "a").write_text(value)
            self.assertIn("was stopped in rollout",
                          self.ctl("apply", "/config/", source, "--yes", code=REFUSED))
        self.propose("tried")
        self.await_state("trying")

    def test_a_callback_that_raises_halts_a_trial(self):
        self.stage("--step-time=1h")
        client = self.enterContext(holdfast.Client(endpoints=[self.member.client],
                                                   prefixes=[prefix(memory_only=True)]))
        client.on_change("/config/", lambda update: 1 / (len(update.changes[0].after.value) - 4))
        with self.assertLogs("holdfast"):
            output = self.ctl("put", "--staged", "/config/a", "zero", code=REFUSED)
        self.assertIn("a change callback has raised ZeroDivisionError", output)

    def test_a_service_that_misses_its_heartbeat_does_not_pass(self):
        self.stage("--step-time=100ms")
        mirror = self.mirror()
        mirror.heartbeat(3600)
        self.propose("new")
        await_result(lambda: self.status()["progress"]["serving"] == 1)
        # A whole rollout of another prefix takes longer than the step time of the first.
        self.ctl("rule", "set", "/other/", "--staged", "--step-time=1s")
        self.mirror(prefixes=[prefix("/other/", policy="fail-static")])
        self.ctl("put", "--staged", "/other/a", "new")
        self.assertEqual(self.rollout()["state"], "trying")
        mirror.heartbeat(None)
        self.await_state("watching")

    def test_mirrors_that_reject_the_stored_data_get_the_fix(self):
        self.stage()
        mirror = self.mirror(validators={"/config/": lambda keys: 1 / (len(keys[b"/config/a"]) - 4)})
        self.ctl("put", "--push", "in a hurry", "/config/a", "zero")
        eventually(lambda: mirror.status()["refused_revision"])
        self.ctl("put", "--staged", "/config/a", "fixed")
        eventually(lambda: mirror.get("/config/a").value == b"fixed")

    def test_credentials_that_come_later_are_neither_reverted_nor_proposed(self):
        self.stage("--plain-writes=propose")
        self.mirror()
        self.ctl("put", "--staged", "/config/a", "revoked")
        self.mirror(prefixes=[prefix(policy="fail-closed", max_age="5m")], name="login")
        await_result(lambda: self.status()["progress"]["mirrors"] == 2)
        self.assertIn("as credentials", self.ctl("rollout", "halt", "/config/", code=REFUSED))
        self.assertEqual(self.stored(), "revoked")
        await_result(lambda: self.spawn("del", "/config/none").wait(PATIENCE) == REFUSED)
        self.assertIn("login at 127.0.0.1 mirrors /config/ as credentials",
                      self.ctl("del", "--staged", "/config/a", code=REFUSED))
        self.ctl("del", "--push", "dismissed", "/config/a")

    def test_a_member_that_restarts_still_spares_credentials(self):
        self.stage()
        self.mirror()
        self.ctl("put", "--staged", "/config/a", "revoked")
        login = {**prefix(policy="fail-closed", max_age="5m"), "memory_only": True}
        with holdfast.Client(endpoints=[self.member.client], prefixes=[login]):
            await_result(lambda: "credential_prefixes" in self.store.get("holdfast/rollouts//config/").value)
        self.member.kill()
        self.member.start()
        self.assertIn("as credentials", self.ctl("rollout", "halt", "/config/", code=REFUSED))
        self.assertEqual(self.stored(), "revoked")


class Failures(Staged):
    def test_the_leader_is_killed_between_all_steps(self):
        self.stage("--steps=1,2,3", "--step-time=2s", "--watch-time=2s", size=3)
        mirrors = [self.mirror() for _ in range(4)]
        self.propose("new")
        for step in range(4):
            await_result(lambda: (now := self.rollout())["step"] >= step or now["state"] != "trying")
            leader = await_result(self.leader)
            leader.kill()
            leader.start()
        self.await_state("committed")
        self.store = self.client(self.member.client)
        [record] = await_result(lambda: self.store.get("/config/a")).body.kvs
        self.assertEqual((record.value, record.version), (b"new", 2), "it was written once")
        for mirror in mirrors:
            eventually(lambda: not (read := mirror.get("/config/a")).trial and read.value == b"new")

    def test_an_unreachable_member_does_not_block_a_rollout(self):
        self.stage(size=3)
        next(one for one in self.members[1:] if one is not self.leader()).signal(signal.SIGSTOP)
        self.endpoints = self.member.client
        self.canary("true")
        self.assertIn("committed", self.ctl("put", "--staged", "/config/a", "new"))

    def test_the_survivor_shows_the_rollout_and_it_resumes_with_the_quorum(self):
        self.stage(size=3)
        self.propose("new")
        self.settle()  # The proposal may have gone through another member.
        for member in self.members[1:]:
            member.kill()
        self.assertIn("trying", self.ctl("--timeout=1s", "rollout", "status"))
        self.member.kill()
        self.restart_store()
        self.assertIn("put --staged", self.ctl("put", "/config/a", "1", code=REFUSED))
        self.canary("true")
        self.ctl("rollout", "status", "--wait")

    def test_a_member_that_joins_by_snapshot_has_the_rules(self):
        self.stage()
        self.propose("new")
        with holdfast.Client(endpoints=[self.member.client]) as client:
            for _ in range(ENTRIES_KEPT + 300):
                client.put("/filler", "")
        late = self.add(learner=True)
        late.start()
        late.await_log("snapshot")
        eventually(lambda: late.metrics().get('holdfast_rollout_step{prefix="/config/"}') == 1)
        with self.assertRaises(Refusal):
            self.store.put("/config/a", "1")
        revision = self.store.put("/filler", "last")
        self.await_applied(revision, late)
        self.assertEqual(*(one.call("maintenance/hashkv", revision=revision)["hash"]
                           for one in self.members))

    def test_a_restored_backup_keeps_the_rule_and_halts_the_rollout(self):
        self.stage("--step-time=1h")
        self.propose("new")
        self.ctl("snapshot", "save", "backup")
        self.member.kill()
        self.member.data = self.folder / "restored"
        self.ctl("snapshot", "restore", "--replace-source", "backup", "--name=a", f"--data-dir={self.member.data}",
                 self.initial_cluster_flag(), f"--initial-advertise-peer-urls={self.member.peer}")
        self.restart_store()
        self.assertIn("restored", self.await_state("halted")["outcome"])
        self.assertIn("put --staged", self.ctl("put", "/config/a", "1", code=REFUSED))
        self.assertEqual(self.stored(), "old")

    def test_migrate_leaves_rules_out_and_says_so(self):
        self.stage()
        source = self.member.client
        self.folder = self.folder / "target"
        self.folder.mkdir()
        self.start_store()
        self.endpoints = self.member.client
        output = self.ctl("migrate", "--from", source, "--until-caught-up", "--verify")
        self.assertIn("holdfast/rules//config/ is not copied", output)
        self.assertEqual(self.stored(), "old")
        self.ctl("rule", "set", "/config/", "--staged")

    def test_a_full_store_can_revert_but_takes_no_proposal(self):
        self.stage("--steps=1", "--step-time=1h")
        self.propose("new")
        self.ctl("rollout", "next", "/config/")
        self.await_state("watching")
        self.member.call("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE",
                         memberID=self.member.id())
        self.ctl("rollout", "halt", "/config/")
        self.assertEqual(self.stored(), "old")
        self.assertIn("space", self.ctl("put", "--staged", "/config/a", "1", code=REFUSED))

    def test_a_full_store_halts_the_waiting_proposal(self):
        self.stage("--steps=1", "--step-time=1h")
        self.propose("new")
        self.await_state("trying")
        self.propose("newer")
        waiting, running = (rollout["id"] for rollout in self.status()["rollouts"])
        self.member.call("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE",
                         memberID=self.member.id())
        self.ctl("rollout", "halt", "/config/", f"--id={running}")
        output = self.ctl("rollout", "status", f"--id={waiting}", "--wait", code=REFUSED)
        self.assertIn("out of space", output)


class WithAuth(Staged):
    ROOT, ANN, BOB = "--user=root:r", "--user=ann:a", "--user=bob:b"

    def setUp(self):
        super().setUp()
        self.stage("--step-time=1h")
        for line in ("user add root:r", "user add ann:a", "user add bob:b", "role add config",
                     "role grant-permission config readwrite /config/ --prefix",
                     "user grant-role ann config", "auth enable"):
            self.ctl(*line.split())
        self.login = [self.ROOT]
        self.ctl(self.ANN, "put", "--staged", "--no-wait", "/config/a", "new", "--why=secret plan")

    def test_a_proposer_who_loses_the_permission_loses_the_rollout(self):
        self.ctl(self.ROOT, "user", "revoke-role", "ann", "config")
        self.assertIn("its proposer, ann, may no longer", self.await_state("halted")["outcome"])

    def test_each_command_needs_its_permission(self):
        self.assertNotIn("secret", self.ctl(self.BOB, "rollout", "status"))
        self.assertIn("denied", self.ctl(self.BOB, "rollout", "halt", "/config/", code=REFUSED))
        self.assertIn("denied", self.ctl(self.ANN, "rule", "remove", "/config/", code=REFUSED))
        for words in (("next",), ("push", "--why=now")):
            output = self.ctl(self.ANN, "rollout", *words, "/config/", code=REFUSED)
            self.assertIn("holdfast/push", output)
        self.ctl(self.ROOT, "role", "grant-permission", "config", "write", "holdfast/push")
        self.assertIn("committed", self.ctl(self.ANN, "rollout", "push", "/config/", "--why=now"))

    def test_auth_and_the_rollout_survive_a_restart(self):
        self.member.kill()
        self.restart_store()
        self.ctl("get", "/config/a", code=REFUSED)
        self.assertEqual(self.rollout()["proposer"], "ann")


if __name__ == "__main__":
    main()
