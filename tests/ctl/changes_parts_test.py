#!/usr/bin/env python3
"""A rollback that is cut short: members and holdfastctl die, answers are lost."""

import queue
import signal
import threading
from contextlib import closing

import grpc

from changes_base import MIB, Changes, b64
from shell import PATIENCE, UNKNOWN, main
from stand_ins import Relay

KEYS = 26  # of 1 MiB each: four parts
WHY = "cut short"


class WriteRelay(Relay):
    """Stands before a member. Each call that writes, known by its reason, waits for the test's word."""

    def __init__(self, member: str) -> None:
        self._waiting = queue.Queue()
        super().__init__(member.removeprefix("http://"))

    def _pass_on(self, call, requests):
        requests = list(requests)
        if WHY.encode() not in b"".join(requests) or call.path.endswith("/Steer"):
            return super()._pass_on(call, iter(requests))
        write = Write(lambda: self._channel.unary_unary(call.path)(requests[0], PATIENCE))
        if call.context.add_callback(write.lose):
            self._waiting.put(write)
            write.over.wait()
        if not write.passes:
            call.context.abort(grpc.StatusCode.UNAVAILABLE, "Socket closed")
        return super()._pass_on(call, iter(requests))

    def next(self) -> "Write":
        return self._waiting.get(timeout=PATIENCE)


class Write:
    def __init__(self, forward) -> None:
        self.forward, self.passes, self.over = forward, False, threading.Event()

    def let_pass(self) -> None:
        self.passes = True
        self.over.set()

    def lose(self) -> None:
        self.over.set()

    def lose_answer(self) -> None:
        self.forward()
        self.lose()


class CutShort(Changes):
    def spoil(self, keys: int = KEYS, members: int = 1) -> None:
        self.serve(members)
        for i in range(keys):
            self.then = self.put(f"/big/{i:02}", bytes([i]) * MIB)
        self.good = self.held("/big/")
        self.ctl("del /big/ --prefix")

    def begin(self, words: str = "", member: str = "", others: str = "") -> None:
        self.relay = self.enterContext(closing(WriteRelay(member or self.endpoints)))
        self.command = self.start(f"{words or f'rollback /big/ --to {self.then}'} --yes --why '{WHY}'",
                                  {"HOLDFAST_ENDPOINTS": f"{self.relay.address},{others}"})

    def end(self, code: int = 0) -> str:
        said = b"".join(self.command.communicate(timeout=PATIENCE)).decode()
        self.assertEqual(self.command.returncode, code, said)
        self.assertNotRegex(said, "nothing|No key")
        return said

    def assert_whole(self, said: str) -> None:
        """And that what it offers takes back all of it."""
        self.assertTrue(self.held("/big/") == self.good)
        self.assertNotIn("unfinished_rollbacks", self.json("status")[-1])
        self.paste(self.offered("To revert", said))
        self.assertEqual(list(self.held("/big/")), [])

    def test_holdfastctl_is_killed_and_anybody_goes_on(self) -> None:
        self.spoil()
        self.begin()
        self.relay.next().let_pass()
        self.relay.next()
        self.command.kill()
        said = self.end(-signal.SIGKILL)
        self.assertIn("in 4 batches", said)
        done = len(self.held("/big/"))
        status = self.ctl("status")
        self.assertRegex(status, f"Unfinished rollback of /big/ to revision {self.then}: {done} keys done.*\n.*{WHY}")
        self.assertEqual(self.json("status")[0]["unfinished_rollbacks"][0]["keys_done"], done)
        self.assertEqual(self.offered("If this is interrupted, resume with", said), self.offered("To resume", status))
        self.assert_whole(self.paste(self.offered("To resume", status)))

    def test_the_leader_is_killed_in_the_middle(self) -> None:
        self.spoil(members=3)
        places = self.endpoints.split(",")
        leader = [one["role"] for one in self.json("status")].index("leader")
        self.endpoints = ",".join(places[:leader] + places[leader + 1:])
        self.begin(member=places[leader], others=self.endpoints)
        self.relay.next().let_pass()
        second = self.relay.next()
        second.forward()
        self.assertIn("Unfinished rollback", self.ctl("status", ENDPOINTS=places[leader]))
        self.members[leader].kill()
        second.lose()
        self.assert_whole(self.end())

    def test_the_answers_of_the_first_and_the_last_part_are_lost(self) -> None:
        self.spoil(keys=17)
        self.begin()
        self.relay.next().lose_answer()
        self.relay.next().let_pass()
        self.relay.next().lose_answer()
        self.relay.next().let_pass()
        self.assert_whole(self.end())

    def test_what_is_left_after_a_lost_answer_fits_into_one_revision(self) -> None:
        self.spoil(keys=9)
        self.begin()
        self.relay.next().lose_answer()
        self.relay.next().let_pass()
        self.assert_whole(self.end())

    def test_the_only_answer_is_lost(self) -> None:
        self.spoil(keys=1)
        self.begin(f"undo {self.then + 1}")
        self.relay.next().lose_answer()
        self.relay.next().let_pass()
        said = self.end()
        self.assertIn(f"holdfastctl undo {self.then + 2}\n", said)
        self.assert_whole(said)

    def test_with_nobody_left_to_ask_the_outcome_is_unknown(self) -> None:
        self.spoil(keys=1)
        self.begin()
        self.relay.next().forward()
        self.relay.close()
        said = self.end(UNKNOWN)
        self.assertIn("may be done", said)
        self.assertIn(WHY, self.paste(self.offered("To check", said), ""))

    def test_an_undo_is_interrupted_and_resumed(self) -> None:
        self.spoil(keys=9)
        self.begin(f"undo {self.then + 1}")
        self.relay.next().let_pass()
        self.relay.next()
        self.command.terminate()
        said = self.end(UNKNOWN)
        self.assertIn("may be partly done", said)
        self.assertIn(f"Unfinished undo of revision {self.then + 1}", self.ctl("status"))
        self.assert_whole(self.paste(self.offered("To resume", said)))

    def test_it_does_not_finish_another_rollback_that_took_its_place(self) -> None:
        self.spoil(keys=17)
        self.begin()
        self.relay.next().let_pass()
        second = self.relay.next()
        self.call("holdfast/change/restore", prefix=b64("/big/"), to={"revision": self.then - 1}, in_parts=True)
        second.let_pass()
        said = self.end(UNKNOWN)
        self.assertNotRegex(said.split("is partly done")[1], "--resume|--abandon")
        self.assertIn(f"to revision {self.then - 1}", self.ctl("status"))
        self.paste(self.offered("To start again", said))
        self.assert_whole(said)

    def test_a_compaction_stops_it_and_it_is_abandoned(self) -> None:
        self.spoil(keys=9)
        self.begin()
        self.relay.next().let_pass()
        second = self.relay.next()
        self.call("kv/compaction", revision=self.then + 1)
        second.let_pass()
        said = self.end(UNKNOWN)
        self.assertIn("is partly done", said)
        self.assertIn("It cannot be resumed", self.ctl("status"))
        self.paste(self.offered("To abandon", said))
        self.assertNotIn("Unfinished", self.ctl("status"))
        self.paste(self.offered("To revert", said))
        self.assertEqual(list(self.held("/big/")), [])


if __name__ == "__main__":
    main()
