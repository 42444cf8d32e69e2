#!/usr/bin/python3
"""Tests that watches at the agent report only true events and progress.

The rules are W1 to W6 of docs/internals/agent.md. Only a library's watch ends at a gap, and
plain_clients_test.py has what other clients get instead.

watch_test.py BUILD_DIR SOURCE_DIR [--rounds=N] [TEST...]     (built: holdfast-agent, holdfastd, holdfastctl)

--rounds sets the length of the Model test. HOLDFAST_SEED repeats the random choices of a run, but
not its timing.
"""

import contextlib
import faulthandler
import random
import subprocess
import sys
import time

from agent.agents import ENVIRONMENT, GUARDS, AgentTest, Loops, await_result, holdfastctl, main, prefix
from agent.calls import HAS_LEADER, NO_LEADER, fetch, put_op, span, told
from agent.watch_model import BriefWatcher, History, ListWatcher
from harness.waiting import eventually

KEY = "/config/k"
WATCHERS = "etcd_debugging_mvcc_watcher_total"
ROUNDS = 0  # 0 runs each kind of round once.


class Watching(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()
        self.first = self.store.put(KEY, "first")

    def await_revision(self, client, revision: int) -> int:
        eventually(lambda: client.local("/config/none").revision >= revision)
        return revision

    def watchers(self) -> float:
        return self.member.metrics()[WATCHERS]

    def assert_must_list_again(self, client, watch, values: dict[str, str]) -> None:
        """Expects the watch to be canceled as compacted, and then lists and watches again."""
        self.assertGreater(watch.canceled().compact_revision, 0)
        listed = client.local("/config/")
        self.assertEqual(listed.values, values)
        watch.create("/config/", start_revision=listed.revision + 1)
        revision = self.store.put("/config/next", "1")
        self.assertEqual(watch.events(revision), [(revision, "/config/next", "1")])
        watch.close()
        self.await_revision(client, self.store.delete("/config/next"))


class EventBuffer(Watching):
    def test_events_equal_those_of_a_member(self) -> None:
        client = self.agent().client()
        kinds = [("/config/", {}), ("/config/", {"prev_kv": True}), (KEY, {"prev_kv": True}), ("/config/a/", {}),
                 ("/config/", {"filters": ["NOPUT"], "prev_kv": True}), ("/config/", {"filters": ["NODELETE"]})]
        live = [client.watch(key, **fields) for key, fields in kinds]
        self.store.put("/config/a/leased", "1", lease=(lease := self.store.lease()))
        self.store.put_all({KEY: "2", "/config/b": "", "/config/a/1": "3", "/config0": "outside"})
        self.store.ask("LeaseRevoke", ID=lease)
        self.store.delete("/config/")
        self.store.put("/config/b", "again")
        last = self.store.ask("Txn", success=[
            {"request_put": span(KEY)}, {"request_put": span("/config/a/1")},
            {"request_delete_range": span("/config/b")}]).revision

        def whole(stream) -> list:
            events = []
            while not events or events[-1].kv.mod_revision < last:
                events += stream.next().events
            return events

        expected_events = [whole(self.store.watch(key, start_revision=self.first + 1, **fields)) for key, fields in kinds]
        self.assertEqual([whole(stream) for stream in live], expected_events)
        self.kill_store()
        self.assertEqual([whole(client.watch(key, start_revision=self.first + 1, **fields)) for key, fields in kinds],
                         expected_events)

    def test_a_thousand_watches_cost_the_store_one(self) -> None:
        agent = self.agent()
        streams = [agent.client().watches() for _ in range(4)]
        for stream in streams:
            for _ in range(250):
                stream.ask("/config/")
        ids = [{stream.next().watch_id for _ in range(250)} for stream in streams]
        revision = self.store.put(KEY, "all")
        for stream, own in zip(streams, ids):
            self.assertEqual(stream.events_by_watch(250), dict.fromkeys(own, [(revision, KEY, "all")]))
        eventually(lambda: self.watchers() == 1)

    def test_a_watch_begins_after_the_revision_of_its_created_response(self) -> None:
        client, history = self.agent().client(), History(self.store, self.random)
        watches = []
        with Loops(history.write_something) as writer:
            for _ in range(20):
                writer.await_progress(1)
                stream = client.watches()
                watches.append((stream, stream.create("/config/").header.revision))
        last = history.write({KEY: "last"})
        for stream, created in watches:
            self.assertEqual(stream.events(last), history.between("/config/", created, last))

    def test_created_reports_the_mirrors_revision_and_not_the_stores(self) -> None:
        relay = self.relay()
        client = self.agent(through=relay).client()
        events, revision = relay.hold("Watch"), self.store.put(KEY, "late")
        self.assertEqual(client.get("/other").revision, revision)
        stream = client.watches()
        self.assertEqual(stream.create(KEY).header.revision, self.first)
        stream.send(progress_request={})
        self.assertEqual(stream.next().header.revision, self.first)
        events.open()
        self.assertEqual(stream.events(revision), [(revision, KEY, "late")])

    def test_a_start_in_the_future_is_silent_until_it_is_reached(self) -> None:
        watch = self.agent().client().watch(KEY, start_revision=self.first + 3)
        revisions = [self.store.put(KEY, str(number)) for number in range(4)]
        self.assertEqual(watch.events(revisions[3]), [(revisions[2], KEY, "2"), (revisions[3], KEY, "3")])

    def test_a_start_before_the_buffer(self) -> None:
        second = self.store.put(KEY, "second")
        line = self.line()
        client = self.agent(through=line).library()
        forwarded = client.watch(KEY, start_revision=self.first)
        third = self.await_revision(client, self.store.put(KEY, "third"))
        self.assertEqual(forwarded.events(third),
                         [(self.first, KEY, "first"), (second, KEY, "second"), (third, KEY, "third")])
        eventually(lambda: self.watchers() == 1)  # The watch has moved to the event buffer.
        line.cut()
        self.await_no_member(client)
        stream = client.watches()
        stream.ask(KEY, start_revision=self.first)
        self.assertEqual(stream.canceled().compact_revision, third)
        stream.create(KEY, start_revision=third)
        self.assertEqual(stream.events(third), [(third, KEY, "third")])
        line.restore_connectivity()
        fourth = self.store.put(KEY, "fourth")
        self.assertEqual(forwarded.events(fourth), [(fourth, KEY, "fourth")])

    def test_a_deletion_at_the_revision_of_the_load_is_delivered_with_or_without_a_member(self) -> None:
        deleted = self.store.ask("Txn", success=[{"request_delete_range": span(KEY)},
                                                 put_op("/config/other", "1")]).revision
        line = self.line()
        agent = self.agent(through=line)
        client, expected = agent.client(), [(deleted, KEY, None), (deleted, "/config/other", "1")]
        client.watch("/config/").close()
        agent.await_watches(0)
        watch = client.watch("/config/", start_revision=self.first)
        self.assertEqual(watch.events(deleted)[1:], expected)
        watch.close()
        # The bookmark for this write also shows that the events of the load's revision are
        # complete.
        self.await_revision(client, self.store.put("/other", "1"))
        line.cut()
        self.await_no_member(client)
        self.assertEqual(agent.library().watch("/config/", start_revision=deleted).events(deleted), expected)
        # An etcd client gets the same changes, but the deletion has the mirror's revision.
        self.assertEqual(client.watch("/config/", start_revision=deleted).events(deleted + 1),
                         [(deleted, "/config/other", "1"), (deleted + 1, KEY, None)])

    def test_a_start_before_the_buffer_bypasses_no_guard(self) -> None:
        last = self.store.put_all({f"/config/many/{number:02}": "1" for number in range(20)})
        client = self.agent(prefix(**GUARDS)).client()
        watch = client.watch("/config/", start_revision=self.first)
        self.assertEqual(len(watch.events(last)), 21)
        self.store.delete("/config/many/")
        eventually(lambda: client.local(KEY).consistency == "held")
        watch.send(progress_request={})
        response = watch.next()
        self.assertEqual((list(response.events), response.header.revision), ([], last))

    def test_etcdctl_on_a_quiet_store_outlasts_a_reload(self) -> None:
        """etcdctl resumes at the revision of its `created` response, before the event buffer (W2)."""
        for options in ({}, {"check": ["/bin/true"]}):
            agent = self.agent(prefix(**options))
            with subprocess.Popen(["etcdctl", "--endpoints", agent.address, "watch", "/config/quiet"], text=True,
                                  env=ENVIRONMENT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as etcdctl:
                try:
                    agent.await_watches(1)
                    agent.reload()
                    agent.await_predecessors()
                    agent.await_watches(1)
                    self.store.put("/config/quiet", "heard")
                    self.assertEqual([etcdctl.stdout.readline() for _ in range(3)],
                                     ["PUT\n", "/config/quiet\n", "heard\n"])
                finally:
                    etcdctl.kill()
            # Otherwise the next etcdctl would receive this event when it resumes.
            self.store.put(KEY, "later")

    def test_the_buffer_survives_a_compaction_and_a_stop_but_not_a_kill(self) -> None:
        agent = self.agent()
        events = [(self.store.put(KEY, value), KEY, value) for value in "abc"]
        self.await_revision(agent.library(), last := events[-1][0])
        self.store.ask("Compact", revision=last)
        self.assertEqual(agent.library().watch(KEY, start_revision=events[0][0]).events(last), events)
        self.kill_store()
        agent.stop()
        self.assertEqual(agent.start().library().watch(KEY, start_revision=events[0][0]).events(last), events)
        self.assertFalse((agent.disk / "agent.events").exists())
        agent.kill()
        stream = agent.start().library().watches()
        stream.ask(KEY, start_revision=events[0][0])
        self.assertEqual(stream.canceled().compact_revision, last + 1)

    def test_a_corrupt_events_file_loses_only_the_buffer(self) -> None:
        agent = self.agent()
        revision = self.await_revision(agent.library(), self.store.put(KEY, "in the ring"))
        self.kill_store()
        agent.stop()
        file = agent.disk / "agent.events"
        self.assertIn(b"in the ring", file.read_bytes())
        file.write_bytes(file.read_bytes().replace(b"in the ring", b"in the rung"))
        client = agent.start().library()
        stream = client.watches()
        stream.ask(KEY, start_revision=revision)
        self.assertEqual(stream.canceled().compact_revision, revision + 1)
        self.assertEqual(client.get(KEY).value, "in the ring")

    def test_a_large_revision_comes_whole_or_in_fragments(self) -> None:
        values = {f"/config/large/{number}": str(number) * 1_000_000 for number in range(5)}
        for key, value in values.items():
            self.store.put(key, value)
        client = self.agent().client()
        whole, cut = (client.watch("/config/", prev_kv=True, fragment=fragment) for fragment in (False, True))
        self.store.delete("/config/large/")
        events, fragments = whole.next().events, [cut.next()]
        self.assertTrue({event.kv.key.decode(): event.prev_kv.value.decode() for event in events} == values)
        while fragments[-1].fragment:
            fragments.append(cut.next())
        self.assertGreater(len(fragments), 1)
        self.assertTrue([event for fragment in fragments for event in fragment.events] == list(events))


class Streams(Watching):
    def test_local_and_forwarded_watches_share_a_stream(self) -> None:
        stream = self.agent().client().watches()
        ids = {key: stream.create(key, **fields).watch_id for key, fields in (
            (KEY, {}), ("/other", {}), ("/config/named", {"watch_id": 2}), ("/named", {"watch_id": 3}),
            ("/config/last", {}), ("/last", {}))}
        self.assertEqual((len(set(ids.values())), ids["/config/named"], ids["/named"]), (6, 2, 3))
        for key, taken in (("/other", 2), (KEY, 3)):
            stream.ask(key, watch_id=taken)
            response = stream.next()
            self.assertEqual((response.created, response.canceled, response.watch_id), (True, True, -1))

        def assert_all_receive(value: str) -> None:
            revision = self.store.put_all(dict.fromkeys(keys, value))
            self.assertEqual(stream.events_by_watch(len(ids)), {ids[key]: [(revision, key, value)] for key in ids})

        keys = list(ids)
        assert_all_receive("at first")
        for key in (KEY, "/other", "/named", "/last"):
            stream.send(cancel_request={"watch_id": ids[key]})
            self.assertEqual(stream.canceled().watch_id, ids.pop(key))
            assert_all_receive(f"without {key}")
        eventually(lambda: self.watchers() == 1)

    def test_an_id_is_free_right_after_its_cancel(self) -> None:
        stream = self.agent().client().watches()
        stream.create("/other", watch_id=7)
        stream.send(cancel_request={"watch_id": 7})
        stream.ask("/another", watch_id=7)
        responses = stream.next(), stream.next()
        self.assertEqual([(response.watch_id, response.created, response.canceled) for response in responses],
                         [(7, False, True), (7, True, False)])
        revision = self.store.put_all({"/other": "1", "/another": "2"})
        self.assertEqual(stream.events(revision), [(revision, "/another", "2")])

    def test_a_stream_continues_after_a_compaction(self) -> None:
        self.store.put(KEY, "second")
        self.store.ask("Compact", revision=(compacted := self.store.put(KEY, "third")))
        stream = self.agent().client().watches()
        ids = {key: stream.create(key).watch_id for key in (KEY, "/other")}
        for key in ids:
            stream.ask(key, start_revision=self.first, watch_id=(own := 70 + ids[key]))
            response = stream.canceled()
            self.assertEqual((response.watch_id, response.compact_revision), (own, compacted))
            revision = self.store.put_all(dict.fromkeys(ids, key))
            self.assertEqual(stream.events_by_watch(2), {ids[one]: [(revision, one, key)] for one in ids})

    def test_a_stream_that_ends_leaves_nothing_at_the_store(self) -> None:
        stream = self.agent().client().watch("/other")
        eventually(lambda: self.watchers() == 2)
        stream.close()
        eventually(lambda: self.watchers() == 1)


class Gaps(Watching):
    def test_a_load_is_a_gap_unless_it_resumes(self) -> None:
        line = self.line()
        client = self.agent(through=line).library()
        watch = client.watch("/config/")
        line.cut()
        events = [(self.store.put(KEY, value), KEY, value) for value in "ab"]
        line.restore_connectivity()
        self.assertEqual(watch.events(events[-1][0]), events)

        line.cut()
        # The key is deleted again, so the snapshot is the same as before.
        self.store.put("/config/lock", "taken")
        self.store.delete("/config/lock")
        self.store.ask("Compact", revision=self.store.put("/other", ""))
        line.restore_connectivity()
        self.assert_must_list_again(client, watch, {KEY: "b"})

    def test_another_incarnation(self) -> None:
        backup, member = self.folder / "backup", self.member
        holdfastctl("--endpoints", member.client, "snapshot", "save", backup)
        for value in "abc":
            self.store.put(KEY, value)
        client = self.agent().library()
        watch = client.watch("/config/")
        self.kill_store()
        member.data = self.folder / "restored"
        holdfastctl("snapshot", "restore", "--replace-source", backup, "--data-dir", member.data, "--name", member.name, self.initial_cluster_flag(),
                    "--initial-advertise-peer-urls", member.peer, "--bump-revision=0")
        self.restart_store()
        response = client.get(KEY)
        self.assertTrue(response.value == "first" or response.consistency == "stale", "the copy's revision is the higher")
        self.assert_must_list_again(client, watch, {KEY: "first"})

    def test_falling_behind_the_buffer(self) -> None:
        client = self.agent().library()
        revisions = [self.store.put(KEY, chr(ord("a") + number) * 1_000_000) for number in range(20)]
        self.await_revision(client, revisions[-1])
        self.kill_store()
        stream = client.watches()
        self.await_no_member(client)
        stream.ask(KEY, start_revision=revisions[0])
        first = stream.canceled().compact_revision
        self.assertIn(first, revisions[1:])
        stream.create(KEY, start_revision=first)
        self.assertEqual([event[0] for event in stream.events(revisions[-1])], revisions[revisions.index(first):])

    def test_an_override(self) -> None:
        agent = self.agent()
        client = agent.library()
        for change, value in ((lambda: agent.override("--put", f"{KEY}=mine", "--note", "a"), "mine"),
                              (lambda: agent.override("--put", f"{KEY}=changed", "--note", "b"), "changed"),
                              (lambda: self.store.put(KEY, "beneath"), "changed"),
                              (lambda: agent.override("--clear"), "beneath")):
            watch = client.watch("/config/")
            change()
            self.assert_must_list_again(client, watch, {KEY: value})
            response = client.local(KEY)
            self.assertEqual((response.source, response.age_unknown),
                             ("mirror", False) if value == "beneath" else ("override", True))
            watch.close()
        stream = client.watches()
        stream.ask(KEY, start_revision=self.first)
        self.assertGreater(stream.canceled().compact_revision, self.first, "it is not passed on")

    def test_an_update_that_a_guard_rejects_is_not_delivered_until_it_is_fixed(self) -> None:
        values = {f"/config/many/{number:02}": "1" for number in range(20)}
        self.store.put_all(values)
        agent = self.agent(prefix(**GUARDS))
        client = agent.library()
        watch = client.watch("/config/")
        self.store.delete("/config/many/")
        eventually(lambda: client.local(KEY).consistency == "held")
        self.store.put_all(values)
        self.assert_must_list_again(client, watch, {KEY: "first", **values})

    def test_keys_that_changed_once_while_an_update_was_rejected_are_delivered(self) -> None:
        values = {f"/config/many/{number:02}": "1" for number in range(20)}
        before = self.store.put_all(values)
        # The check passes if the value `even` appears twice or not at all.
        check = self.script("check", """[ "$(grep -c '"ZXZlbg=="')" != 1 ]""")
        client = self.agent(prefix(check=[check])).client()
        watch = client.watch("/config/")
        events = [(self.store.put("/config/a", "even"), "/config/a", "even")]
        eventually(lambda: client.local(KEY).consistency == "held")
        watch.send(progress_request={})
        response = watch.next()
        self.assertEqual((list(response.events), response.header.revision), ([], before))
        events.append((self.store.put("/config/b", "even"), "/config/b", "even"))
        self.assertEqual(watch.events(events[-1][0]), events)


class Progress(Watching):
    def test_progress_follows_writes_to_other_keys(self) -> None:
        client = self.agent(progress_notify_interval="100ms").client()
        asked, notified, quiet = client.watch(KEY), client.watch(KEY, progress_notify=True), client.watch(KEY)
        revision = self.store.put("/other", "1")

        def progress(stream) -> int:
            response = stream.next()
            self.assertFalse(response.events or response.canceled or response.header.revision > revision, response)
            return response.header.revision

        eventually(lambda: asked.send(progress_request={}) or progress(asked) == revision)
        eventually(lambda: progress(notified) == revision)
        revision = self.store.put(KEY, "2")
        self.assertEqual(quiet.events(revision), [(revision, KEY, "2")])

    def test_watches_at_different_revisions_each_get_their_own_progress(self) -> None:
        client = self.agent(prefix(check=self.rejecting_check()), prefix("/flags/")).client()
        stream = client.watches()
        ids = [stream.create(key).watch_id for key in (KEY, "/flags/k", "/other")]
        self.store.put(KEY, "bad")
        now = self.store.put("/flags/unwatched", "1")
        known = dict.fromkeys(ids, 0)

        def all_have_progress() -> bool:
            stream.send(progress_request={})
            while stream.has_more():
                response = stream.next()
                self.assertFalse(response.events or response.canceled, response)
                known.update(dict.fromkeys(ids if response.watch_id == -1 else [response.watch_id], response.header.revision))
                self.assertLessEqual(known[ids[0]], self.first, "it has not heard of the refused value")
            return list(known.values()) == [self.first, now, now]

        eventually(all_have_progress)

    def test_progress_of_a_stream_waits_for_a_forwarded_watch(self) -> None:
        relay = self.relay()
        client = self.agent(through=relay).client()
        stream = client.watches()
        stream.create(KEY)
        forwarded = stream.create("/other").watch_id
        gate = relay.new_gate()
        relay.filter("Watch", lambda call, response: gate(call, response) if response.events else [response])
        revision = self.await_revision(client, self.store.put("/other", "late"))
        stream.send(progress_request={})
        # This read follows the progress request on the same connection.
        self.assertEqual(client.local(KEY).revision, revision)
        gate.open()
        while not (response := stream.next()).events:
            self.assertFalse(response.watch_id in (-1, forwarded) and response.header.revision >= revision, response)
        self.assertEqual((response.watch_id, told(response.events[0])), (forwarded, (revision, "/other", "late")))

    def test_a_freshness_probe_gets_a_bookmark_with_the_mirrors_age(self) -> None:
        line = self.line()
        client = self.agent(through=line).client()
        stream = client.watches()
        probe = {"watch_id": stream.create(KEY, watch_id=5).watch_id, "nonce": 1 << 63}
        revision = self.await_revision(client, self.store.put(KEY, "seen"))
        stream.send(holdfast_mark=probe)
        self.assertEqual(stream.events(revision), [(revision, KEY, "seen")])
        bookmark = stream.next().holdfast_bookmark
        self.assertEqual((bookmark.nonce, bookmark.delivered_revision, bookmark.incarnation),
                         (probe["nonce"], revision, int(self.store.get(KEY).trailers["holdfast-incarnation"], 16)))
        line.cut()
        self.store.put(KEY, "missed")
        missed = time.monotonic()

        def age() -> float:
            minimum = time.monotonic() - missed
            stream.send(holdfast_mark=probe)
            bookmark = stream.next().holdfast_bookmark
            self.assertEqual(bookmark.delivered_revision, revision)
            self.assertGreaterEqual(bookmark.age_us, minimum * 1e6)
            return minimum

        eventually(lambda: age() > 0.5)


class Outage(Watching):
    def test_watches_stay_unless_they_asked_for_a_leader(self) -> None:
        client = self.agent().library()
        before, needs_leader = client.watch(KEY), client.watches(HAS_LEADER)
        needs_leader.create(KEY)
        self.kill_store()
        with self.refused("UNAVAILABLE", NO_LEADER):
            needs_leader.next()
        during, waiting = client.watch(KEY), client.watches()
        waiting.ask("/other", watch_id=1)
        waiting.ask(KEY, watch_id=2)
        self.assertEqual(client.get(KEY).value, "first")
        self.assertFalse(before.has_more() or waiting.has_more())
        self.restart_store()
        for watch_id in (1, 2):
            response = waiting.next()
            self.assertEqual((response.watch_id, response.created, response.canceled), (watch_id, True, False))
        revision = self.store.put_all({KEY: "back", "/other": "back"})
        for stream in (before, during):
            self.assertEqual(stream.events(revision), [(revision, KEY, "back")])
        self.assertEqual(waiting.events_by_watch(2), {1: [(revision, "/other", "back")], 2: [(revision, KEY, "back")]})


class Model(AgentTest):
    """Injects one disruption in each round, while writes continue.

    All watchers catch up after each round, so that a gap is never attributed to the wrong round.
    """

    def test_every_watcher_gets_each_event_once_or_has_to_list_again(self) -> None:
        self.start_store()
        self.history, self.proxy = History(self.store, random.Random(self.random.random())), self.line()
        self.history.write({"/config/a/0": "first"})
        self.subject = self.agent(through=self.proxy, progress_notify_interval="100ms")
        list_watchers = [ListWatcher(self.subject.library(), folder, random.Random(self.random.random()))
                         for folder in ("/config/", "/config/", "/config/a/", "/config/b/")]
        harmless = [self.compaction, self.outage, self.reload, self.restart, self.reload_in_an_outage,
                    self.restart_in_an_outage]
        kinds = harmless + [self.compaction_in_an_outage, self.kill, self.kill_in_an_outage]
        rounds = self.random.choices(kinds, k=ROUNDS) or self.random.sample(kinds, len(kinds))
        brief_watchers = [BriefWatcher(self.subject.library(), self.history, random.Random(self.random.random()))
                          for _ in range(2)]
        with Loops(*(one.step for one in list_watchers + brief_watchers), pace=0.01) as watching:
            self.catch_up(watching, list_watchers)
            for number, disrupt in enumerate(rounds):
                relists_before = [watcher.relist_count for watcher in list_watchers]
                with Loops(self.history.write_something, pace=0.01) as self.writer:
                    self.await_more_writes()
                    disrupt()
                    self.await_more_writes()
                self.catch_up(watching, list_watchers)
                relists_now = [watcher.relist_count for watcher in list_watchers]
                if disrupt in harmless:
                    self.assertEqual(relists_now, relists_before, f"told to list in round {number}, {disrupt.__name__}")
                elif disrupt == self.compaction_in_an_outage:
                    self.assertNotEqual(relists_now, relists_before)
        for one in list_watchers + brief_watchers:
            one.verify_history(self.history)
        self.assertTrue(any(events for one in brief_watchers for _, _, events in one.past_watches))

    def catch_up(self, watching: Loops, list_watchers: list[ListWatcher]) -> None:
        self.settled = self.history.write({"/config/a/0": "settled", "/config/b/0": "settled"})
        try:
            watching.until(lambda: all(watcher.revision >= self.settled for watcher in list_watchers))
        except AssertionError as error:
            faulthandler.dump_traceback()
            error.add_note("\n".join([f"settled at {self.settled}", *map(str, list_watchers)]))
            error.add_note(fetch(self.subject.address, "/dump").text)
            raise
        # Forwarded watches may be ahead of the mirror.
        with contextlib.closing(self.subject.client()) as client:
            await_result(lambda: client.local("/config/").revision >= self.settled)

    def await_more_writes(self) -> None:
        self.writer.await_progress(self.random.randrange(2, 15))

    def compaction(self) -> None:
        self.store.ask("Compact", revision=self.settled)

    def outage(self, meanwhile=lambda: None) -> None:
        self.proxy.cut()
        self.await_more_writes()
        meanwhile()
        self.await_more_writes()
        self.proxy.restore_connectivity()

    def reload(self) -> None:
        self.subject.reload()
        self.subject.await_predecessors()

    def restart(self) -> None:
        self.subject.stop()
        self.await_more_writes()
        self.subject.start()

    def kill(self) -> None:
        self.subject.kill()
        self.await_more_writes()
        self.subject.start()

    def reload_in_an_outage(self) -> None:
        def reload() -> None:
            # The new process would have to get from the store whatever arrived after the disk cache
            # was written.
            with contextlib.closing(self.subject.client()) as client:
                self.await_no_member(client)
                eventually(lambda: client.get("/config/").consistency == "stale")
            self.reload()

        self.outage(reload)

    def restart_in_an_outage(self) -> None:
        self.outage(self.restart)

    def kill_in_an_outage(self) -> None:
        self.outage(self.kill)

    def compaction_in_an_outage(self) -> None:
        def compact() -> None:
            self.writer.await_progress(3)
            self.store.ask("Compact", revision=self.history.revision)

        self.outage(compact)


if __name__ == "__main__":
    for flag in [argument for argument in sys.argv if argument.startswith("--rounds=")]:
        sys.argv.remove(flag)
        ROUNDS = int(flag.removeprefix("--rounds="))
    main()
