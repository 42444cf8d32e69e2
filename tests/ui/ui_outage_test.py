#!/usr/bin/env python3
"""Tests what the web UI shows while members are down or cut off, in a real Chromium.

ui_outage_test.py BUILD_DIR [TEST...]
"""

import json
import signal
import sys
import unittest

from harness.waiting import eventually
from peers.network import ENDS, Network
from ui import chromium
from ui.pages import CheckedPages, b64, entry


class Outage(CheckedPages):
    def test_the_quorum_is_lost_while_the_page_is_open_and_before_it_loads(self):
        tab, member = self.tab, self.start("a", "b", "c")
        revision = member.write({"k": "still here"})
        self.visit()
        tab.sees("3 of 3 reachable")
        tab.sees("leader", "#members")
        self.assertEqual(tab.js("[...document.querySelectorAll('#members a')].map(a => a.href)"),
                         [f"http://{other.client}/ui/" for other in self.members[1:]])
        for other in self.members[1:]:
            other.kill()
        for _ in ("while it is open", "before"):
            tab.sees("no leader, so writes are unavailable", "#notices")
            tab.sees("1 of 3 reachable")
            tab.sees("still read this member’s data, which is at most", "#notices")
            self.assertEqual(tab.texts("#members .pill.bad"), ["unreachable"] * 2)
            self.visit(key="k")
            tab.sees("still here", "#value")
            tab.click("Diff", entry(revision))
            self.assertEqual(self.diff("#history"), ["+still here"])
            tab.click("Undo")
            tab.sees("“Undo” is unavailable while this member has no leader", "#said")
            tab.go(f"http://{member.client}/ui/")  # A URL without a fragment reloads the page.

        self.visit(key="k")
        tab.sees("still here", "#value")
        member.signal(signal.SIGSTOP)
        tab.sees("no response yet", "#notices")
        member.kill()
        tab.sees("no connection", "#notices")
        tab.click("Refresh")
        tab.sees("The data shown was loaded", "#value")
        self.assertEqual(tab.texts("#value pre"), ["still here"])
        for one in self.members:
            one.start()
        tab.sees("Leader: ", "#head")
        tab.loses("Loading failed")
        tab.until(lambda: not tab.text("#notices"), "the notices to go")

    def test_a_rejected_second_attempt_leaves_the_first_one_unknown(self):
        tab, member = self.tab, self.start("a", "b", "c")
        member.write({"k": "old"})
        self.visit(key="k")
        tab.click("Edit")
        tab.type("new")
        tab.click("Review")
        self.lose_next_response("kv/txn", lambda: self.confirm("Save"))
        tab.sees("The outcome is unknown", "dialog")
        for other in self.members[1:]:
            other.kill()
        tab.sees("No leader", "#head")
        tab.click("Save")
        tab.sees("Only this attempt was rejected: no leader", "dialog")
        tab.sees("The outcome of an earlier attempt is unknown", "dialog")
        tab.click("Back")
        tab.sees("The outcome of an earlier attempt is unknown", "dialog")

    def test_a_member_that_is_cut_off_does_not_speak_for_the_cluster(self):
        tab, network = self.tab, self.enterContext(Network())
        member, *others = self.new_cluster("abc")
        for one in self.members:
            one.listen, one.peer = one.peer, network.proxy(one.peer)
        for one in self.members:
            one.flags = [self.initial_cluster_flag()]
        self.start_members()
        member.stop()  # After a kill, it might not know that the others' URLs are committed.
        eventually(lambda: others[0].status().get("leader") in [one.id() for one in others], "a leader among the others")
        others[0].write({"k": "before"})
        for _ in range(10_000):
            network.new_connection_hooks.put(lambda connection: connection.reset(*ENDS))
        member.start()
        self.visit()
        tab.sees("This member has no leader", "#notices")
        tab.sees("It reaches 1 of 3 voters, which is no quorum. The others are down, or it is cut off", "#notices")
        others[0].write({"k": "the cluster works"})
        tab.sees("no-quorum", "#problems")
        self.assertNotRegex(tab.text(), "(?i)cluster has no leader|there is no leader")
        self.assertEqual(tab.js("[...document.querySelectorAll('#notices a')].map(a => a.href)"), [f"{one.url}/ui/" for one in others])

    def test_a_user_of_one_prefix_and_a_login_on_the_survivor(self):
        tab, member = self.tab, self.start("a", "b", "c")
        member.write({"/team/k": "1", "/secret": "hush", "/shared": "read only", "m1": "", "x": ""})
        member.add_user("root", "root")
        member.add_user("deploy", "team", {"permType": "READWRITE", "key": b64("/team/"), "range_end": b64("/team0")},
                        {"key": b64("/shared")}, {"key": b64("m"), "range_end": b64("p")})
        member.call("auth/enable")
        root = member.token("root")
        revision = member.write({"/team/k": "2", "/secret": "hush hush"}, token=root)
        self.visit()
        self.log_in("deploy", "wrong")
        tab.sees("authentication failed", "#login")
        tab.click("User")
        self.log_in("deploy")
        tab.sees("No mirror that you may see", "#clients")
        self.assertEqual(tab.js("[document.cookie, localStorage.length]"), ["", 0])
        tab.click("Keys")
        tab.sees("permission to read only these keys", "#keys")
        self.assertEqual(tab.texts("#keys li"), ["/shared", "/team/", "m up to p"])
        tab.click("m up to p")
        tab.until(lambda: tab.texts("#keys li") == ["m1"], "the range")
        self.visit(key="/secret")
        tab.sees("do not have permission", "#value")
        tab.sees("do not have permission", "#history")
        self.visit(key="/shared")
        tab.sees("read only", "#value")
        self.visit(keys="/team/")
        tab.click("Undo", entry(revision))
        self.confirm("Undo")
        tab.sees("deploy", "#history")
        self.assertEqual([member.value(key, root) for key in ("/team/k", "/secret")], ["1", "hush hush"])

        member.call("auth/user/changepw", root, name="deploy", password="another")
        tab.sees("Your session has expired", "#login")
        self.assertNotIn("/team/k", json.dumps(tab.texts("body")))
        for other in self.members[1:]:
            other.kill()
        self.log_in("deploy", "another")
        tab.sees("which is no quorum", "#notices")
        tab.sees("/team/k", "#history")
        tab.click("Log out")
        tab.sees("may stay valid until it expires (2 members did not respond)", "#login")
        self.assertEqual(tab.js("sessionStorage.length"), 0)


if __name__ == "__main__":
    if not chromium.PROGRAM:
        print("skipped: there is no chromium")
        sys.exit(77)
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
