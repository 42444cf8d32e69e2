#!/usr/bin/python3
"""Watches at the agent tell no more than is true: W1 to W6 of docs/internals/agent.md.

watch_test.py BUILD_DIR SOURCE_DIR [--rounds=N] [TEST...]     (built: holdfast-agent, holdfastd, holdfastctl)

--rounds is the length of the model's run. HOLDFAST_SEED repeats the choices of a run, not its timing.
"""

import contextlib
import faulthandler
import random
import subprocess
import sys
import time

from agents import ENVIRONMENT, NO_GUARDS, AgentTest, Loops, eventually, holdfastctl, main, once, prefix

from calls import HAS_LEADER, NO_LEADER, fetch, put_op, span, told
from watch_model import Follower, History, Wanderer

KEY = "/config/k"
WATCHERS = "etcd_debugging_mvcc_watcher_total"
ROUNDS = 0  # each kind once


class Watching(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.found_store()
        self.first = self.store.put(KEY, "first")

    def shown(self, client, revision: int) -> int:
        eventually(lambda: client.local("/config/none").revision >= revision)
        return revision

    def watchers(self) -> float:
        return self.member.metrics()[WATCHERS]

    def lists_anew(self, client, watch, values: dict[str, str]) -> None:
        """The watch is canceled, and its client does what it is told."""
        self.assertGreater(watch.canceled().compact_revision, 0)
        listed = client.local("/config/")
        self.assertEqual(listed.values, values)
        watch.create("/config/", start_revision=listed.revision + 1)
        revision = self.store.put("/config/next", "1")
        self.assertEqual(watch.events(revision), [(revision, "/config/next", "1")])
        watch.close()
        self.shown(client, self.store.delete("/config/next"))


class Ring(Watching):
    def test_events_equal_a_members(self) -> None:
        client = self.agent(prefix(**NO_GUARDS)).client()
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

        true = [whole(self.store.watch(key, start_revision=self.first + 1, **fields)) for key, fields in kinds]
        self.assertEqual([whole(stream) for stream in live], true)
        self.kill_store()
        self.assertEqual([whole(client.watch(key, start_revision=self.first + 1, **fields)) for key, fields in kinds],
                         true)

    def test_a_thousand_watches_cost_the_store_one(self) -> None:
        agent = self.agent()
        streams = [agent.client().watches() for _ in range(4)]
        for stream in streams:
            for _ in range(250):
                stream.ask("/config/")
        ids = [{stream.next().watch_id for _ in range(250)} for stream in streams]
        revision = self.store.put(KEY, "all")
        for stream, own in zip(streams, ids):
            self.assertEqual(stream.events_of(250), dict.fromkeys(own, [(revision, KEY, "all")]))
        eventually(lambda: self.watchers() == 1)

    def test_a_watch_begins_behind_the_revision_that_created_tells(self) -> None:
        client, history = self.agent(prefix(**NO_GUARDS)).client(), History(self.store, self.random)
        watches = []
        with Loops(history.write_something) as writer:
            for _ in range(20):
                writer.go_on(1)
                stream = client.watches()
                watches.append((stream, stream.create("/config/").header.revision))
        last = history.write({KEY: "last"})
        for stream, created in watches:
            self.assertEqual(stream.events(last), history.between("/config/", created, last))

    def test_created_tells_the_copys_revision_and_not_the_stores(self) -> None:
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

    def test_a_start_before_the_ring(self) -> None:
        second = self.store.put(KEY, "second")
        line = self.line()
        client = self.agent(through=line).client()
        passed = client.watch(KEY, start_revision=self.first)
        third = self.shown(client, self.store.put(KEY, "third"))
        self.assertEqual(passed.events(third),
                         [(self.first, KEY, "first"), (second, KEY, "second"), (third, KEY, "third")])
        eventually(lambda: self.watchers() == 1)  # it has moved to the ring
        line.cut()
        self.await_no_member(client)
        stream = client.watches()
        stream.ask(KEY, start_revision=self.first)
        self.assertEqual(stream.canceled().compact_revision, third)
        stream.create(KEY, start_revision=third)
        self.assertEqual(stream.events(third), [(third, KEY, "third")])
        line.mend()
        fourth = self.store.put(KEY, "fourth")
        self.assertEqual(passed.events(fourth), [(fourth, KEY, "fourth")])

    def test_a_deletion_at_the_revision_of_the_load_is_heard_from_the_member_or_without_one(self) -> None:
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
        self.shown(client, self.store.put("/other", "1"))  # Its bookmark completes the opening too.
        line.cut()
        self.await_no_member(client)
        self.assertEqual(client.watch("/config/", start_revision=deleted).events(deleted), expected)

    def test_a_start_before_the_ring_leads_past_no_guard(self) -> None:
        last = self.store.put_all({f"/config/many/{number:02}": "1" for number in range(20)})
        client = self.agent().client()
        watch = client.watch("/config/", start_revision=self.first)
        self.assertEqual(len(watch.events(last)), 21)
        self.store.delete("/config/many/")
        eventually(lambda: client.local(KEY).consistency == "held")
        watch.send(progress_request={})
        answer = watch.next()
        self.assertEqual((list(answer.events), answer.header.revision), ([], last))

    def test_etcdctl_on_a_quiet_store_outlasts_a_reload(self) -> None:
        """W2: it resumes at the revision of its `created`, which is before the ring."""
        for terms in ({}, {"check": ["/bin/true"]}):
            agent = self.agent(prefix(**terms))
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
            self.store.put(KEY, "later")  # Or the next one would hear this event when it resumes.

    def test_the_ring_outlasts_a_compaction_and_a_stop_but_not_a_kill(self) -> None:
        agent = self.agent()
        events = [(self.store.put(KEY, value), KEY, value) for value in "abc"]
        self.shown(agent.client(), last := events[-1][0])
        self.store.ask("Compact", revision=last)
        self.assertEqual(agent.client().watch(KEY, start_revision=events[0][0]).events(last), events)
        self.kill_store()
        agent.stop()
        self.assertEqual(agent.start().client().watch(KEY, start_revision=events[0][0]).events(last), events)
        self.assertFalse((agent.disk / "agent.events").exists())
        agent.kill()
        stream = agent.start().client().watches()
        stream.ask(KEY, start_revision=events[0][0])
        self.assertEqual(stream.canceled().compact_revision, last + 1)

    def test_a_damaged_file_of_events_costs_only_the_ring(self) -> None:
        agent = self.agent()
        revision = self.shown(agent.client(), self.store.put(KEY, "in the ring"))
        self.kill_store()
        agent.stop()
        file = agent.disk / "agent.events"
        self.assertIn(b"in the ring", file.read_bytes())
        file.write_bytes(file.read_bytes().replace(b"in the ring", b"in the rung"))
        client = agent.start().client()
        stream = client.watches()
        stream.ask(KEY, start_revision=revision)
        self.assertEqual(stream.canceled().compact_revision, revision + 1)
        self.assertEqual(client.get(KEY).value, "in the ring")

    def test_a_large_revision_comes_whole_or_in_fragments(self) -> None:
        values = {f"/config/large/{number}": str(number) * 1_000_000 for number in range(5)}
        for key, value in values.items():
            self.store.put(key, value)
        client = self.agent(prefix(**NO_GUARDS)).client()
        whole, cut = (client.watch("/config/", prev_kv=True, fragment=fragment) for fragment in (False, True))
        self.store.delete("/config/large/")
        events, fragments = whole.next().events, [cut.next()]
        self.assertTrue({event.kv.key.decode(): event.prev_kv.value.decode() for event in events} == values)
        while fragments[-1].fragment:
            fragments.append(cut.next())
        self.assertGreater(len(fragments), 1)
        self.assertTrue([event for fragment in fragments for event in fragment.events] == list(events))


class Streams(Watching):
    def test_local_and_passed_on_watches_share_a_stream(self) -> None:
        stream = self.agent().client().watches()
        ids = {key: stream.create(key, **fields).watch_id for key, fields in (
            (KEY, {}), ("/other", {}), ("/config/named", {"watch_id": 2}), ("/named", {"watch_id": 3}),
            ("/config/last", {}), ("/last", {}))}
        self.assertEqual((len(set(ids.values())), ids["/config/named"], ids["/named"]), (6, 2, 3))
        for key, taken in (("/other", 2), (KEY, 3)):
            stream.ask(key, watch_id=taken)
            answer = stream.next()
            self.assertEqual((answer.created, answer.canceled, answer.watch_id), (True, True, -1))

        def all_hear(value: str) -> None:
            revision = self.store.put_all(dict.fromkeys(keys, value))
            self.assertEqual(stream.events_of(len(ids)), {ids[key]: [(revision, key, value)] for key in ids})

        keys = list(ids)
        all_hear("at first")
        for key in (KEY, "/other", "/named", "/last"):
            stream.send(cancel_request={"watch_id": ids[key]})
            self.assertEqual(stream.canceled().watch_id, ids.pop(key))
            all_hear(f"without {key}")
        eventually(lambda: self.watchers() == 1)

    def test_an_id_is_free_right_behind_its_cancel(self) -> None:
        stream = self.agent().client().watches()
        stream.create("/other", watch_id=7)
        stream.send(cancel_request={"watch_id": 7})
        stream.ask("/another", watch_id=7)
        answers = stream.next(), stream.next()
        self.assertEqual([(answer.watch_id, answer.created, answer.canceled) for answer in answers],
                         [(7, False, True), (7, True, False)])
        revision = self.store.put_all({"/other": "1", "/another": "2"})
        self.assertEqual(stream.events(revision), [(revision, "/another", "2")])

    def test_a_stream_goes_on_after_a_compaction(self) -> None:
        self.store.put(KEY, "second")
        self.store.ask("Compact", revision=(compacted := self.store.put(KEY, "third")))
        stream = self.agent().client().watches()
        ids = {key: stream.create(key).watch_id for key in (KEY, "/other")}
        for key in ids:
            stream.ask(key, start_revision=self.first, watch_id=(own := 70 + ids[key]))
            answer = stream.canceled()
            self.assertEqual((answer.watch_id, answer.compact_revision), (own, compacted))
            revision = self.store.put_all(dict.fromkeys(ids, key))
            self.assertEqual(stream.events_of(2), {ids[one]: [(revision, one, key)] for one in ids})

    def test_a_stream_that_ends_leaves_nothing_at_the_store(self) -> None:
        stream = self.agent().client().watch("/other")
        eventually(lambda: self.watchers() == 2)
        stream.close()
        eventually(lambda: self.watchers() == 1)


class Gaps(Watching):
    def test_a_load_that_resumes_is_none_and_any_other_is_one(self) -> None:
        line = self.line()
        client = self.agent(through=line).client()
        watch = client.watch("/config/")
        line.cut()
        events = [(self.store.put(KEY, value), KEY, value) for value in "ab"]
        line.mend()
        self.assertEqual(watch.events(events[-1][0]), events)

        line.cut()
        self.store.put("/config/lock", "taken")  # and given back: the set is the same as before
        self.store.delete("/config/lock")
        self.store.ask("Compact", revision=self.store.put("/other", ""))
        line.mend()
        self.lists_anew(client, watch, {KEY: "b"})

    def test_another_incarnation(self) -> None:
        backup, member = self.folder / "backup", self.member
        holdfastctl("--endpoints", member.client, "snapshot", "save", backup)
        for value in "abc":
            self.store.put(KEY, value)
        client = self.agent().client()
        watch = client.watch("/config/")
        self.kill_store()
        member.data = self.folder / "restored"
        holdfastctl("snapshot", "restore", backup, "--data-dir", member.data, "--name", member.name, self.everybody(),
                    "--initial-advertise-peer-urls", member.peer, "--bump-revision=0")
        self.revive_store()
        answer = client.get(KEY)
        self.assertTrue(answer.value == "first" or answer.consistency == "stale", "the copy's revision is the higher")
        self.lists_anew(client, watch, {KEY: "first"})

    def test_falling_behind_the_ring(self) -> None:
        client = self.agent(prefix(**NO_GUARDS)).client()
        revisions = [self.store.put(KEY, chr(ord("a") + number) * 1_000_000) for number in range(20)]
        self.shown(client, revisions[-1])
        self.kill_store()
        stream = client.watches()
        self.await_no_member(client)
        stream.ask(KEY, start_revision=revisions[0])
        first = stream.canceled().compact_revision
        self.assertIn(first, revisions[1:])
        stream.create(KEY, start_revision=first)
        self.assertEqual([event[0] for event in stream.events(revisions[-1])], revisions[revisions.index(first):])

    def test_the_operators_file(self) -> None:
        agent = self.agent()
        client = agent.client()
        for change, value in ((lambda: agent.override("--put", f"{KEY}=mine", "--note", "a"), "mine"),
                              (lambda: agent.override("--put", f"{KEY}=changed", "--note", "b"), "changed"),
                              (lambda: self.store.put(KEY, "beneath"), "changed"),
                              (lambda: agent.override("--clear"), "beneath")):
            watch = client.watch("/config/")
            change()
            self.lists_anew(client, watch, {KEY: value})
            answer = client.local(KEY)
            self.assertEqual((answer.source, answer.ageless),
                             ("mirror", False) if value == "beneath" else ("override", True))
            watch.close()
        stream = client.watches()
        stream.ask(KEY, start_revision=self.first)
        self.assertGreater(stream.canceled().compact_revision, self.first, "it is not passed on")

    def test_a_set_that_a_guard_holds_is_not_heard_until_it_is_mended(self) -> None:
        values = {f"/config/many/{number:02}": "1" for number in range(20)}
        self.store.put_all(values)
        agent = self.agent()
        client = agent.client()
        watch = client.watch("/config/")
        self.store.delete("/config/many/")
        eventually(lambda: client.local(KEY).consistency == "held")
        self.store.put_all(values)
        self.lists_anew(client, watch, {KEY: "first", **values})

    def test_keys_that_changed_once_while_a_set_was_refused_are_heard(self) -> None:
        values = {f"/config/many/{number:02}": "1" for number in range(20)}
        before = self.store.put_all(values)
        check = self.script("check", """[ "$(grep -c '"ZXZlbg=="')" != 1 ]""")  # `even` stands twice or not at all
        client = self.agent(prefix(check=[check])).client()
        watch = client.watch("/config/")
        events = [(self.store.put("/config/a", "even"), "/config/a", "even")]
        eventually(lambda: client.local(KEY).consistency == "held")
        watch.send(progress_request={})
        answer = watch.next()
        self.assertEqual((list(answer.events), answer.header.revision), ([], before))
        events.append((self.store.put("/config/b", "even"), "/config/b", "even"))
        self.assertEqual(watch.events(events[-1][0]), events)


class Progress(Watching):
    def test_progress_follows_writes_to_other_keys(self) -> None:
        client = self.agent(progress_notify_interval="100ms").client()
        asked, notified, quiet = client.watch(KEY), client.watch(KEY, progress_notify=True), client.watch(KEY)
        revision = self.store.put("/other", "1")

        def progress(stream) -> int:
            answer = stream.next()
            self.assertFalse(answer.events or answer.canceled or answer.header.revision > revision, answer)
            return answer.header.revision

        eventually(lambda: asked.send(progress_request={}) or progress(asked) == revision)
        eventually(lambda: progress(notified) == revision)
        revision = self.store.put(KEY, "2")
        self.assertEqual(quiet.events(revision), [(revision, KEY, "2")])

    def test_watches_at_different_revisions_are_each_told_their_own(self) -> None:
        client = self.agent(prefix(check=self.refusing_check()), prefix("/flags/")).client()
        stream = client.watches()
        ids = [stream.create(key).watch_id for key in (KEY, "/flags/k", "/other")]
        self.store.put(KEY, "bad")
        now = self.store.put("/flags/unwatched", "1")
        known = dict.fromkeys(ids, 0)

        def all_are_told() -> bool:
            stream.send(progress_request={})
            while stream.has_more():
                answer = stream.next()
                self.assertFalse(answer.events or answer.canceled, answer)
                known.update(dict.fromkeys(ids if answer.watch_id == -1 else [answer.watch_id], answer.header.revision))
                self.assertLessEqual(known[ids[0]], self.first, "it has not heard of the refused value")
            return list(known.values()) == [self.first, now, now]

        eventually(all_are_told)

    def test_progress_of_a_stream_waits_for_a_watch_that_is_passed_on(self) -> None:
        relay = self.relay()
        client = self.agent(through=relay).client()
        stream = client.watches()
        stream.create(KEY)
        passed = stream.create("/other").watch_id
        gate = relay.new_gate()
        relay.filter("Watch", lambda call, answer: gate(call, answer) if answer.events else [answer])
        revision = self.shown(client, self.store.put("/other", "late"))
        stream.send(progress_request={})
        self.assertEqual(client.local(KEY).revision, revision)  # behind it on one connection
        gate.open()
        while not (answer := stream.next()).events:
            self.assertFalse(answer.watch_id in (-1, passed) and answer.header.revision >= revision, answer)
        self.assertEqual((answer.watch_id, told(answer.events[0])), (passed, (revision, "/other", "late")))

    def test_a_mark_gets_a_bookmark_with_the_copys_age(self) -> None:
        line = self.line()
        client = self.agent(through=line).client()
        stream = client.watches()
        mark = {"watch_id": stream.create(KEY, watch_id=5).watch_id, "nonce": 1 << 63}
        revision = self.shown(client, self.store.put(KEY, "seen"))
        stream.send(holdfast_mark=mark)
        self.assertEqual(stream.events(revision), [(revision, KEY, "seen")])
        bookmark = stream.next().holdfast_bookmark
        self.assertEqual((bookmark.nonce, bookmark.delivered_revision, bookmark.incarnation),
                         (mark["nonce"], revision, int(self.store.get(KEY).marks["holdfast-incarnation"], 16)))
        line.cut()
        self.store.put(KEY, "missed")
        missed = time.monotonic()

        def age() -> float:
            least = time.monotonic() - missed
            stream.send(holdfast_mark=mark)
            bookmark = stream.next().holdfast_bookmark
            self.assertEqual(bookmark.delivered_revision, revision)
            self.assertGreaterEqual(bookmark.age_us, least * 1e6)
            return least

        eventually(lambda: age() > 0.5)


class Outage(Watching):
    def test_watches_stay_unless_they_asked_for_a_leader(self) -> None:
        client = self.agent().client()
        before, demanding = client.watch(KEY), client.watches(HAS_LEADER)
        demanding.create(KEY)
        self.kill_store()
        with self.refused("UNAVAILABLE", NO_LEADER):
            demanding.next()
        during, waiting = client.watch(KEY), client.watches()
        waiting.ask("/other", watch_id=1)
        waiting.ask(KEY, watch_id=2)
        self.assertEqual(client.get(KEY).value, "first")
        self.assertFalse(before.has_more() or waiting.has_more())
        self.revive_store()
        for watch_id in (1, 2):
            answer = waiting.next()
            self.assertEqual((answer.watch_id, answer.created, answer.canceled), (watch_id, True, False))
        revision = self.store.put_all({KEY: "back", "/other": "back"})
        for stream in (before, during):
            self.assertEqual(stream.events(revision), [(revision, KEY, "back")])
        self.assertEqual(waiting.events_of(2), {1: [(revision, "/other", "back")], 2: [(revision, KEY, "back")]})


class Model(AgentTest):
    """In each round something happens under writes. Then all catch up, so that no round's gap is another's."""

    def test_everybody_hears_each_event_once_or_is_told_to_list_anew(self) -> None:
        self.found_store()
        self.history, self.cable = History(self.store, random.Random(self.random.random())), self.line()
        self.history.write({"/config/a/0": "first"})
        self.subject = self.agent(prefix(**NO_GUARDS), through=self.cable, progress_notify_interval="100ms")
        followers = [Follower(self.subject.client(), folder, random.Random(self.random.random()))
                     for folder in ("/config/", "/config/", "/config/a/", "/config/b/")]
        harmless = [self.compaction, self.outage, self.reload, self.restart, self.reload_in_an_outage,
                    self.restart_in_an_outage]
        kinds = harmless + [self.compaction_in_an_outage, self.kill, self.kill_in_an_outage]
        rounds = self.random.choices(kinds, k=ROUNDS) or self.random.sample(kinds, len(kinds))
        wanderers = [Wanderer(self.subject.client(), self.history, random.Random(self.random.random()))
                     for _ in range(2)]
        with Loops(*(one.step for one in followers + wanderers), pace=0.01) as following:
            self.catch_up(following, followers)
            for number, happen in enumerate(rounds):
                told_before = [follower.told_to_list for follower in followers]
                with Loops(self.history.write_something, pace=0.01) as self.writer:
                    self.write_on()
                    happen()
                    self.write_on()
                self.catch_up(following, followers)
                told_now = [follower.told_to_list for follower in followers]
                if happen in harmless:
                    self.assertEqual(told_now, told_before, f"told to list in round {number}, {happen.__name__}")
                elif happen == self.compaction_in_an_outage:
                    self.assertNotEqual(told_now, told_before)
        for one in followers + wanderers:
            one.judge(self.history)
        self.assertTrue(any(events for one in wanderers for _, _, events in one.visits))

    def catch_up(self, following: Loops, followers: list[Follower]) -> None:
        self.settled = self.history.write({"/config/a/0": "settled", "/config/b/0": "settled"})
        try:
            following.until(lambda: all(follower.revision >= self.settled for follower in followers))
        except AssertionError as error:
            faulthandler.dump_traceback()
            error.add_note("\n".join([f"settled at {self.settled}", *map(str, followers)]))
            error.add_note(fetch(self.subject.address, "/dump").text)
            raise
        with contextlib.closing(self.subject.client()) as client:  # watches that are passed on may be ahead of it
            once(lambda: client.local("/config/").revision >= self.settled)

    def write_on(self) -> None:
        self.writer.go_on(self.random.randrange(2, 15))

    def compaction(self) -> None:
        self.store.ask("Compact", revision=self.settled)

    def outage(self, meanwhile=lambda: None) -> None:
        self.cable.cut()
        self.write_on()
        meanwhile()
        self.write_on()
        self.cable.mend()

    def reload(self) -> None:
        self.subject.reload()
        self.subject.await_predecessors()

    def restart(self) -> None:
        self.subject.stop()
        self.write_on()
        self.subject.start()

    def kill(self) -> None:
        self.subject.kill()
        self.write_on()
        self.subject.start()

    def reload_in_an_outage(self) -> None:
        def reload() -> None:
            # What came in after the copies were written the successor would have to get from the store.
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
            self.writer.go_on(3)
            self.store.ask("Compact", revision=self.history.revision)

        self.outage(compact)


if __name__ == "__main__":
    for flag in [argument for argument in sys.argv if argument.startswith("--rounds=")]:
        sys.argv.remove(flag)
        ROUNDS = int(flag.removeprefix("--rounds="))
    main()
