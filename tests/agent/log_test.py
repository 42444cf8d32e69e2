#!/usr/bin/python3
"""Tests members and agents whose standard error is a full pipe (decision 030).

log_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd)
"""

import contextlib
import os
import re
import signal
import subprocess

from agent.agents import AGENT, ENVIRONMENT, AgentTest, main
from agent.calls import fetch
from harness.members import Member
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually

DROPPED = "holdfast_log_lines_dropped_total"


def page(address: str, path: str) -> str:
    """Returns the body of a response with status 200, and otherwise an empty string."""
    with contextlib.suppress(OSError):
        response = fetch(address, path)
        return response.text if response.status == 200 else ""
    return ""


class BlockedLog(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        reader, self.writer = os.pipe()
        self.reader = self.enterContext(open(reader))
        self.addCleanup(os.close, self.writer)
        # The pipe is opened again, so that the programs' descriptor stays blocking.
        filler = os.open(f"/proc/self/fd/{self.writer}", os.O_WRONLY | os.O_NONBLOCK)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(filler, b"\n")
        os.close(filler)

    def spawn(self, command: list) -> subprocess.Popen:
        process = subprocess.Popen(command, env=ENVIRONMENT, stderr=self.writer, process_group=0)

        def kill() -> None:
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

        self.addCleanup(kill)
        return process

    def start_blocked(self, member: Member, *flags: str) -> subprocess.Popen:
        member.env = ENVIRONMENT
        member.launch(NEW, self.initial_cluster_flag(), *flags, stderr=self.writer)
        return member.process

    def start_alone(self, *flags: str) -> tuple[Member, subprocess.Popen]:
        self.members = [member := self.new_member("a")]
        process = self.start_blocked(member, *flags)
        member.await_status("/readyz")
        return member, process

    def assert_stops(self, process: subprocess.Popen) -> None:
        process.terminate()
        self.assertEqual(process.wait(PATIENCE), 0)

    def test_a_member_votes_serves_and_stops(self) -> None:
        a, b = self.members = [self.new_member(name) for name in "ab"]
        process = self.start_blocked(a)
        b.start(NEW, self.initial_cluster_flag())
        a.await_status("/readyz")
        a.put("value")
        self.assertIn("[+]raft_thread ok\n[+]apply_thread ok\n", page(a.client, "/livez?verbose"))
        self.assertLessEqual(
            {"holdfast_follower_commits_total", 'holdfast_proposals_repeated_total{reason="lost"}',
             'holdfast_proposals_repeated_total{reason="rejected"}'}, set(a.metrics()))
        self.assert_stops(process)

    def test_a_member_counts_dropped_lines_and_reports_them_to_the_reader(self) -> None:
        member, process = self.start_alone()
        self.assertEqual(member.metrics()[DROPPED], 0)

        def drops() -> bool:
            for _ in range(500):
                process.send_signal(signal.SIGHUP)  # The member logs that it ignores the signal.
                os.sched_yield()
            return member.metrics()[DROPPED] > 0

        eventually(drops)
        notice = next(line for line in self.reader if "dropped" in line)
        count = re.search(r" W a dropped (\d+) log lines", notice)[1]
        self.assertTrue(0 < int(count) <= member.metrics()[DROPPED], notice)
        process.terminate()
        next(line for line in self.reader if line.endswith(" I a stopped\n"))
        self.assertEqual(process.wait(PATIENCE), 0)

    def test_an_audit_log_on_standard_error_does_not_keep_a_member_from_stopping(self) -> None:
        self.assert_stops(self.start_alone("--audit-log=stderr")[1])

    def test_a_member_that_cannot_start_exits(self) -> None:
        self.members = [member := self.new_member("a")]
        member.data.write_text("not a directory")
        self.assertEqual(self.start_blocked(member).wait(PATIENCE), 1)

    def test_an_agent_serves_reloads_counts_lost_lines_and_stops(self) -> None:
        self.start_store()
        agent = self.new_agent()
        process = self.spawn([AGENT, "--config", agent.file])
        eventually(lambda: page(agent.address, "/readyz"))
        added = agent.listen()
        process.send_signal(signal.SIGHUP)
        eventually(lambda: page(added, "/readyz"))
        dropped = "\nholdfast_agent_log_lines_dropped_total "
        self.assertIn(dropped + "0\n", page(added, "/metrics"))
        with open(f"/proc/{process.pid}/comm") as name:
            eventually(lambda: name.seek(0) == 0 and name.read() == "holdfast-keeper\n")
        self.reader.close()
        eventually(lambda: re.search(dropped + "[1-9]", page(added, "/metrics")))
        self.assert_stops(process)

    def test_an_agent_stops(self) -> None:
        self.start_store()
        agent = self.new_agent()
        process = self.spawn([AGENT, "--config", agent.file])
        eventually(lambda: page(agent.address, "/readyz"))
        self.assert_stops(process)


if __name__ == "__main__":
    main()
