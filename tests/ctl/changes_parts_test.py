#!/usr/bin/env python3
"""Tests interrupted rollbacks: members or holdfastctl are killed, or responses are lost."""

import queue
import signal
import threading
from contextlib import closing

import grpc

from agent.stand_ins import Relay
from ctl.changes_base import MIB, Changes, b64
from ctl.shell import UNKNOWN, main
from harness.waiting import PATIENCE

KEYS = 26  # Each has 1 MiB, so a rollback takes four batches.
WHY = "cut short"


class WriteRelay(Relay):
    """A proxy for a member that holds back each write until the test decides what happens to it.

    It recognizes a write by its reason, WHY.
    """

    def __init__(self, member: str) -> None:
        self._waiting = queue.Queue()
        super().__init__(member.removeprefix("http://"))

    def _forward_call(self, call, requests):
        requests = list(requests)
        if WHY.encode() not in b"".join(requests) or call.path.endswith("/Steer"):
            return super()._forward_call(call, iter(requests))
        write = Write(lambda: self._channel.unary_unary(call.path)(requests[0], PATIENCE))
        if call.context.add_callback(write.lose):
            self._waiting.put(write)
            write.decided.wait()
        if not write.passes:
            call.context.abort(grpc.StatusCode.UNAVAILABLE, "Socket closed")
        return super()._forward_call(call, iter(requests))

    def next(self) -> "Write":
        return self._waiting.get(timeout=PATIENCE)


class Write:
    def __init__(self, forward) -> None:
        self.forward, self.passes, self.decided = forward, False, threading.Event()

    def let_pass(self) -> None:
        self.passes = True
        self.decided.set()

    def lose(self) -> None:
        self.decided.set()

    def lose_response(self) -> None:
        self.forward()
        self.lose()


class InterruptedRollbacks(Changes):
    def damage(self, keys: int = KEYS, members: int = 1) -> None:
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
        output = b"".join(self.command.communicate(timeout=PATIENCE)).decode()
        self.assertEqual(self.command.returncode, code, output)
        self.assertNotRegex(output, "nothing|No key")
        return output

    def assert_done(self, output: str) -> None:
        """Checks that the rollback is complete, and that the suggested command reverts it all."""
        self.assertTrue(self.held("/big/") == self.good)
        self.assertNotIn("unfinished_rollbacks", self.json("status")[-1])
        self.paste(self.suggested("To revert", output))
        self.assertEqual(list(self.held("/big/")), [])

    def test_any_client_can_resume_after_holdfastctl_is_killed(self) -> None:
        self.damage()
        self.begin()
        self.relay.next().let_pass()
        self.relay.next()
        self.command.kill()
        output = self.end(-signal.SIGKILL)
        self.assertIn("in 4 batches", output)
        done = len(self.held("/big/"))
        status = self.ctl("status")
        self.assertRegex(status, f"Unfinished rollback of /big/ to revision {self.then}: {done} keys done.*\n.*{WHY}")
        self.assertEqual(self.json("status")[0]["unfinished_rollbacks"][0]["keys_done"], done)
        self.assertEqual(self.suggested("If this is interrupted, resume with", output), self.suggested("To resume", status))
        self.assert_done(self.paste(self.suggested("To resume", status)))

    def test_the_leader_is_killed_in_the_middle(self) -> None:
        self.damage(members=3)
        addresses = self.endpoints.split(",")
        leader = [one["role"] for one in self.json("status")].index("leader")
        self.endpoints = ",".join(addresses[:leader] + addresses[leader + 1:])
        self.begin(member=addresses[leader], others=self.endpoints)
        self.relay.next().let_pass()
        second = self.relay.next()
        second.forward()
        self.assertIn("Unfinished rollback", self.ctl("status", ENDPOINTS=addresses[leader]))
        self.members[leader].kill()
        second.lose()
        self.assert_done(self.end())

    def test_the_responses_to_the_first_and_the_last_batch_are_lost(self) -> None:
        self.damage(keys=17)
        self.begin()
        self.relay.next().lose_response()
        self.relay.next().let_pass()
        self.relay.next().lose_response()
        self.relay.next().let_pass()
        self.assert_done(self.end())

    def test_the_rest_after_a_lost_response_fits_into_one_revision(self) -> None:
        self.damage(keys=9)
        self.begin()
        self.relay.next().lose_response()
        self.relay.next().let_pass()
        self.assert_done(self.end())

    def test_the_only_response_is_lost(self) -> None:
        self.damage(keys=1)
        self.begin(f"undo {self.then + 1}")
        self.relay.next().lose_response()
        self.relay.next().let_pass()
        output = self.end()
        self.assertIn(f"holdfastctl undo {self.then + 2}\n", output)
        self.assert_done(output)

    def test_the_outcome_is_unknown_if_no_member_is_reachable(self) -> None:
        self.damage(keys=1)
        self.begin()
        self.relay.next().forward()
        self.relay.close()
        output = self.end(UNKNOWN)
        self.assertIn("may be done", output)
        self.assertIn(WHY, self.paste(self.suggested("To check", output), ""))

    def test_an_undo_is_interrupted_and_resumed(self) -> None:
        self.damage(keys=9)
        self.begin(f"undo {self.then + 1}")
        self.relay.next().let_pass()
        self.relay.next()
        self.command.terminate()
        output = self.end(UNKNOWN)
        self.assertIn("may be partly done", output)
        self.assertIn(f"Unfinished undo of revision {self.then + 1}", self.ctl("status"))
        self.assert_done(self.paste(self.suggested("To resume", output)))

    def test_it_does_not_finish_another_rollback_that_took_its_place(self) -> None:
        self.damage(keys=17)
        self.begin()
        self.relay.next().let_pass()
        second = self.relay.next()
        self.call("holdfast/change/restore", prefix=b64("/big/"), to={"revision": self.then - 1}, in_parts=True)
        second.let_pass()
        output = self.end(UNKNOWN)
        self.assertNotRegex(output.split("is partly done")[1], "--resume|--abandon")
        self.assertIn(f"to revision {self.then - 1}", self.ctl("status"))
        self.paste(self.suggested("To start again", output))
        self.assert_done(output)

    def test_a_compaction_stops_it_and_it_is_abandoned(self) -> None:
        self.damage(keys=9)
        self.begin()
        self.relay.next().let_pass()
        second = self.relay.next()
        self.call("kv/compaction", revision=self.then + 1)
        second.let_pass()
        output = self.end(UNKNOWN)
        self.assertIn("is partly done", output)
        self.assertIn("It cannot be resumed", self.ctl("status"))
        self.paste(self.suggested("To abandon", output))
        self.assertNotIn("Unfinished", self.ctl("status"))
        self.paste(self.suggested("To revert", output))
        self.assertEqual(list(self.held("/big/")), [])


if __name__ == "__main__":
    main()
