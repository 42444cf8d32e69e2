#!/usr/bin/python3
"""Tests an agent whose member stops responding, while the cluster keeps its leader and quorum.

silence_test.py BUILD_DIR SOURCE_DIR [TEST...]
"""

import re
import signal

from agent.agents import AgentTest, holdfastctl, main, prefix
from agent.calls import fetch

# This is less than the 10 s after which a mirror or gRPC's keepalive would notice the silence.
SOONER_THAN_TIMEOUTS = 8


class SilentMember(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store(3)
        self.store.put("/config/k", "1")
        self.store.put("/elsewhere", "1")
        # A starting mirror would leave a member that has no freshness proof yet, and forwarded
        # calls would then use another member than the mirror.
        self.subject = self.agent(prefix(cluster_wait="0s"), endpoint_choice="random")
        self.caller = self.client(self.subject.address)

    def stop_the_member_in_use(self) -> None:
        address = re.search(r"last endpoint (\S+),", fetch(self.subject.address, "/dump").text)[1]
        used = next(one for one in self.members if one.client.endswith(address))
        other = next(one for one in self.members if one is not used)
        self.store = self.client(other.client)
        leader = self.store.ask("Status").body.header.member_id
        holdfastctl(f"--endpoints={other.client}", "move-leader", f"{leader:x}")
        self.addCleanup(used.signal, signal.SIGCONT)
        used.signal(signal.SIGSTOP)

    def test_a_forwarded_read_goes_to_another_member(self) -> None:
        self.stop_the_member_in_use()
        self.caller.get("/elsewhere", patience=SOONER_THAN_TIMEOUTS)

    def test_a_forwarded_write_fails_as_a_lost_connection_and_is_not_sent_again(self) -> None:
        self.stop_the_member_in_use()
        with self.refused("DATA_LOSS", "holdfast: the member stopped responding"):
            self.caller.ask("Put", key=b"/once", patience=SOONER_THAN_TIMEOUTS)
        self.assertEqual(self.store.get("/once").values, {})
        self.caller.put("/elsewhere", "2")

    def test_the_mirror_moves_and_a_forwarded_watch_resumes_or_is_ended(self) -> None:
        mirrored, forwarded = self.caller.watch("/config/k"), self.caller.watch("/elsewhere")
        of_library = self.subject.library().watch("/elsewhere")
        self.stop_the_member_in_use()
        revision = self.store.put_all({"/config/k": "2", "/elsewhere": "2"})
        self.assertEqual(mirrored.events(revision), [(revision, "/config/k", "2")])
        self.assertEqual(forwarded.events(revision), [(revision, "/elsewhere", "2")])
        self.assertIn("does not respond to probes", fetch(self.subject.address, "/dump").text)
        with self.refused("UNAVAILABLE", "holdfast: the member stopped responding"):
            of_library.next()


if __name__ == "__main__":
    main()
