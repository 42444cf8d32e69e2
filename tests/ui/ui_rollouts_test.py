#!/usr/bin/env python3
"""Tests the Rollouts tab of the web UI in a real Chromium, with real members (Page U4).

ui_rollouts_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import shlex
import sys
import unittest

from ui import chromium
from ui.pages import b64, entry, rollout
from ui.ui_test import HTML, CheckedPages


class Staged(CheckedPages):
    def start_staged(self, *names, **rule):
        member = self.start(*names)
        member.write({"/c/a": "old", "/c/b": "old"})
        member.stage("/c/", **rule)
        return member

    def buttons(self, number):
        return self.tab.texts(rollout(number) + " button")

    def has_state(self, number, state):
        self.tab.until(lambda: self.tab.texts(rollout(number) + " .pill") == [state], f"rollout {number} to be {state}")

    def command(self, label, number, why=""):
        self.tab.click(label, rollout(number))
        self.confirm(label, why)


class Viewing(Staged):
    def test_the_cluster_tab_shows_the_use_of_limited_prefixes(self):
        member = self.start()
        member.write({f"/{HTML}/{number}": "v" for number in range(4)})
        member.call("holdfast/rollout/set-limits", limits={"prefix": b64(f"/{HTML}/"), "max_keys": 5, "max_growth": 0})
        self.visit()
        self.tab.sees(HTML, "#limits")
        self.assertEqual(self.tab.texts("#limits .warn"), ["4 of 5 (80 %)"])
        self.assertEqual(self.tab.texts("#limits td")[-2:], ["", "off"])

    def test_from_no_rule_to_a_commit_while_the_tab_is_open(self):
        tab, member = self.tab, self.start()
        self.visit()
        tab.click("Rollouts")
        tab.sees("holdfastctl rule set PREFIX --staged", "#unstaged")
        self.assertEqual(tab.texts("#tabs [aria-current]"), ["Rollouts"])
        member.stage("/c/", steps="1, 50%", step_ms=100, watch_ms=0, give_up_ms=150_000, tolerate=1)
        tab.sees("Steps: 1, 50% · step time 100 ms · watch time none · gives up after 150 s · tolerates 1 failed mirror · "
                 "plain writes are refused")
        tab.sees("holdfastctl put --staged")
        number = member.propose({"/c/a": "new"}, "a good change")
        tab.sees("Waiting for a mirror of /c/", rollout(number))
        tab.sees("Step 1 of 2 (1): served by 0 of 0 mirrors", rollout(number))
        self.canary("/c/")
        self.has_state(number, "committed")
        committed = member.record("/c/a")["mod_revision"]
        tab.sees(f"Committed in revision {committed}.", rollout(number))
        self.assertEqual(self.buttons(number), ["Diff"])
        tab.click("Diff", rollout(number))
        self.assertEqual(self.diff(rollout(number)), ["+new"])
        self.has_state(member.propose({"/c/a": "new"}), "unchanged")

        tab.click("/c/")
        tab.sees("a good change", entry(committed))
        self.assertEqual(tab.texts(entry(committed) + " .pill"), [f"commit of rollout {number}"])
        tab.click("Undo", entry(committed))
        self.confirm("Undo")
        tab.sees("Done", "#said")
        self.assertIsNone(member.value("/c/a"))

    def test_a_rollback_halts_a_rollout_whose_key_it_does_not_write(self):
        tab, member = self.tab, self.start()
        good = member.write({"/c/a": "old"})
        member.write({"/c/a": "bad"})
        member.stage("/c/")
        number = member.propose({"/c/b": "new"})
        self.visit(keys="/c/")
        tab.click("Roll back to here", entry(good))
        tab.sees(f"This halts rollout {number} of /c/", "dialog")
        self.confirm("Roll back")
        tab.sees(f"Rollout {number} was halted", "#said")
        tab.click("Rollouts")
        self.has_state(number, "halted")

    def test_hostile_text_stays_text(self):
        tab, member, prefix = self.tab, self.start(), "/<i>\u202e&keys=/"
        member.stage(prefix)
        number = member.propose({prefix + "<i>": HTML}, HTML + "\u202e")
        self.visit(rollouts=prefix)
        tab.sees(HTML + "\\u202e", rollout(number))
        self.assertEqual(tab.texts("#view h2"), ["/<i>\\u202e&keys=/"])
        tab.until(lambda: member.check_in(1, "<i>edge", prefix, HTML) or "1 unable to try it" in tab.text(), "the check-in")
        self.assertRegex(tab.text(rollout(number)), "(?m)^<i>edge at .* cannot try it: " + HTML)
        tab.click("Diff", rollout(number))
        self.assertEqual(self.diff(rollout(number)), ["+" + HTML])
        self.assert_fits_a_phone()
        tab.click("Push", rollout(number))
        tab.sees(HTML, "dialog")
        self.assertEqual(tab.texts("body :is(img, script, i)"), [])
        tab.click("Cancel")

        self.canary(prefix, f"echo {shlex.quote(HTML)}; false")
        self.has_state(number, "halted")
        self.assertRegex(tab.text(rollout(number)), "Halted before its commit: .* rejected it: .*" + HTML)
        tab.sees("+\n" + HTML, rollout(number))
        second = member.propose({b"/<i>\xe2\x80\xae&keys=/\xff": b"\xff"})
        self.has_state(second, "halted")
        tab.click("Diff", rollout(second))
        tab.sees("\\xff", rollout(second))
        self.assertNotIn("\u202e", tab.text())
        self.assertEqual(tab.texts("body :is(img, script, i)"), [])
        self.assert_fits_a_phone()

    def test_diffs_and_older_rollouts(self):
        tab, member = self.tab, self.start_staged()
        member.stage("/d/")
        halted = []
        for value in "12345":
            halted.insert(0, member.propose({"/c/a": value, "/c/b": None}))
            member.steer("/c/", "HALT")
        large = member.propose({"/d/0": "x" * 100_000, **{f"/d/k{n:02}": "" for n in range(24)}})
        self.visit(rollouts="")
        tab.click("Diff", rollout(large))
        tab.sees("5 more keys not shown", rollout(large))
        tab.sees("not compared", rollout(large))
        self.assertEqual(tab.texts("#view h3"), [f"Rollout {n}" for n in [*halted[:4], large]])
        tab.click("Older rollouts")
        tab.click("Diff", rollout(halted[-1]))
        self.assertEqual(self.diff(rollout(halted[-1])), ["-old", "+1", "-old"])
        self.assertEqual(tab.texts("#view h3"), [f"Rollout {n}" for n in halted])

    def test_an_edit_of_a_staged_key_is_refused_with_what_to_do(self):
        tab, member = self.tab, self.start_staged(propose_plain_writes=True)
        self.visit(key="/c/a")
        tab.click("Edit")
        tab.type("new")
        tab.click("Review")
        self.confirm("Save")
        tab.sees("The request was rejected: /c/ is staged", "dialog")
        tab.sees("holdfastctl put --staged", "dialog")
        self.assertEqual(member.value("/c/a"), "old")


class Steering(Staged):
    def test_halt_of_the_waiting_and_of_the_current_rollout(self):
        tab, member = self.tab, self.start_staged()
        self.canary("/c/")
        first, second = member.propose({"/c/a": "new"}), member.propose({"/c/b": "new"})
        self.visit(rollouts="")
        tab.sees("Step 1 of 3 (1): served by 1 of 1 mirror · 10 min left", rollout(first))
        tab.sees(f"It starts after rollout {first}.", rollout(second))
        self.assertEqual((self.buttons(first), self.buttons(second)), (["Halt", "Next", "Push", "Diff"], ["Halt", "Diff"]))
        self.command("Halt", second)
        tab.sees(f"Rollout {second} was halted", "#said")
        self.assertEqual([member.rollout(n)["state"] for n in (first, second)], ["TRYING", "HALTED"])
        self.has_state(second, "halted")
        self.command("Halt", first, HTML)
        self.has_state(first, "halted")
        self.assertRegex(tab.text(rollout(first)), "stopped by .*: " + HTML)
        self.assertEqual((member.value("/c/a"), self.buttons(first)), ("old", ["Diff"]))

    def test_a_replaced_proposal_stays_in_the_list(self):
        tab, member = self.tab, self.start_staged()
        first, replaced, waiting = (member.propose({"/c/a": value}) for value in "123")
        self.visit(rollouts="")
        tab.sees(f"Replaced before its start: rollout {waiting}", rollout(replaced))
        self.assertEqual(tab.texts("#view h3"), [f"Rollout {n}" for n in (waiting, replaced, first)])
        tab.click("Diff", rollout(replaced))
        self.assertEqual(self.diff(rollout(replaced)), ["-old", "+2"])

    def test_next_warns_if_the_later_steps_add_no_mirror(self):
        tab, member = self.tab, self.start_staged()
        self.canary("/c/")
        number = member.propose({"/c/a": "new"})
        self.visit(rollouts="")
        tab.sees("Step 1 of 3 (1): served by 1 of 1 mirror", rollout(number))
        tab.click("Next", rollout(number))
        tab.sees("The later steps add no mirror, so they end at once. The change is then committed", "dialog .warn")
        self.confirm("Next")
        self.has_state(number, "watching")

    def test_next_up_to_the_commit_and_revert(self):
        tab, member = self.tab, self.start_staged(steps="1, 10%")
        number = member.propose({"/c/a": "new"})
        self.visit(rollouts="")
        tab.click("Next", rollout(number))
        tab.sees("Step 2 begins", "dialog")
        self.confirm("Next")
        tab.sees("Step 2 of 2 (10%)", rollout(number))
        tab.click("Next", rollout(number))
        tab.sees("The change is then committed for all readers", "dialog")
        self.confirm("Next")
        self.has_state(number, "watching")
        self.assertEqual((member.value("/c/a"), self.buttons(number)), ("new", ["Revert", "Confirm", "Diff"]))
        self.command("Revert", number, "slow")
        self.has_state(number, "reverted")
        reverted = member.record("/c/a")["mod_revision"]
        tab.sees(f"was reverted in revision {reverted}", "#said")
        self.assertEqual(member.value("/c/a"), "old")
        tab.click("/c/")
        tab.sees(f"revert of rollout {number}", entry(reverted))

    def test_the_first_page_leads_to_an_approval_and_a_confirmation(self):
        tab, member = self.tab, self.start_staged(steps="1, approval")
        self.canary("/c/")
        number = member.propose({"/c/a": "new"})
        self.visit()
        tab.sees("On trial: holdfastctl canary", "#in-progress")
        member.steer("/c/", "NEXT")
        tab.sees("Waiting for an approval", "#in-progress")
        tab.click(f"Rollout {number}", "#in-progress")
        self.command("Approve", number)
        self.has_state(number, "watching")
        self.command("Confirm", number)
        self.has_state(number, "committed")
        self.assertEqual(member.value("/c/a"), "new")

    def test_push_needs_a_reason(self):
        tab, member = self.tab, self.start_staged()
        number = member.propose({"/c/a": "new"})
        self.visit(rollouts="")
        self.command("Push", number, " ")
        tab.sees("A push needs a reason", "dialog")
        self.assertEqual(member.value("/c/a"), "old")
        tab.click("Reason (saved in the history)")
        self.confirm("Push", "on fire ✓")
        tab.sees("pushed: on fire ✓", rollout(number))
        pushed = member.record("/c/a")["mod_revision"]
        tab.sees(f"was committed in revision {pushed}", "#said")
        self.assertEqual(member.value("/c/a"), "new")
        member.call("kv/put", key=b64("/c/b"), value=b64("new"), holdfast_push=b64("no time"))
        tab.click("/c/")
        tab.sees("no time", "#history")
        self.assertEqual(tab.texts("#history .pill"), ["push", f"push of rollout {number}", "rule"])
        self.assertEqual(tab.texts(entry(number - 1) + " :is(.pill, button, a)"), ["rule", "Roll back to here"])

    def test_a_command_affects_only_the_rollout_and_the_step_that_were_shown(self):
        tab, member = self.tab, self.start_staged()
        first = member.propose({"/c/a": "1"})
        self.visit(rollouts="")
        tab.click("Next", rollout(first))
        tab.sees("Step 1 of 3 ends now", "dialog")
        member.steer("/c/", "NEXT")
        self.confirm("Next")
        tab.sees("is at step 2, not at step 1", "dialog")
        self.assertEqual(member.rollout(first)["step"], 1)
        tab.click("Cancel")

        tab.click("Push", rollout(first))
        tab.sees("Push only in an emergency", "dialog")
        member.steer("/c/", "HALT")
        second = member.propose({"/c/a": "2"})
        self.confirm("Push", "now")
        tab.sees(f"The request was rejected: /c/ has no rollout {first}", "dialog")
        self.assertEqual((member.rollout(second)["state"], member.value("/c/a")), ("TRYING", "old"))

    def test_a_lost_response_is_no_failure_and_next_is_not_repeated(self):
        tab, member = self.tab, self.start_staged()
        number = member.propose({"/c/a": "new"})
        self.visit(rollouts="")
        self.lose_next_response("holdfast/rollout/steer", lambda: self.command("Next", number))
        tab.sees("The outcome is unknown", "dialog")
        self.assertNotRegex(tab.text("dialog"), "(?i)fail|rejected")
        self.assertEqual(tab.texts("dialog button"), ["Close"])
        tab.sees("Step 2 of 3", rollout(number))


class Restricted(Staged):
    def test_a_user_of_one_prefix(self):
        tab, member = self.tab, self.start_staged()
        member.stage("/secret/")
        member.add_user("root", "root")
        member.add_user("<i>ann", "team", {"permType": "READWRITE", "key": b64("/c/"), "range_end": b64("/c0")})
        member.call("auth/enable")
        root = member.token("root")
        member.propose({"/secret/k": "hush"}, "hush", root)
        number = member.propose({"/c/a": "new"}, token=member.token("<i>ann"))
        self.visit(rollouts="")
        self.log_in("<i>ann")
        tab.sees("proposed by <i>ann", rollout(number))
        self.assertNotRegex(tab.text(), "secret|hush")
        tab.click("Diff", rollout(number))
        tab.sees(f"you need permission to read holdfast/sets/{number}/", rollout(number))
        self.assertEqual(self.buttons(number), ["Halt", "Diff"])

        for _ in range(3):
            member.steer("/c/", "NEXT", token=root)
        self.assertEqual(self.diff(rollout(number)), ["-old", "+new"])
        self.command("Revert", number)
        tab.sees("stopped by <i>ann", rollout(number))
        self.assertEqual(member.value("/c/a", root), "old")
        tab.click("Log out")
        tab.sees("Password")
        self.assertEqual(tab.texts("#view *"), [])

    def test_without_a_quorum_and_then_without_the_member(self):
        tab, member = self.tab, self.start_staged("a", "b", "c")
        number = member.propose({"/c/a": "new"}, "before the outage")
        for other in self.members[1:]:
            other.kill()
        self.visit()
        tab.sees("No leader", "#head")
        tab.click("Rollouts")
        tab.sees("before the outage", rollout(number))
        tab.sees("Rollouts do not advance without a leader", "#view")
        tab.sees("still read this member’s data, which is at most", "#notices")
        tab.click("Diff", rollout(number))
        self.assertEqual(self.diff(rollout(number)), ["-old", "+new"])
        tab.click("Halt", rollout(number))
        tab.sees("“Halt” is unavailable", "#said")
        self.assertEqual((tab.texts("#view [aria-disabled]"), tab.texts("dialog")), (["Halt", "Next", "Push"], []))
        member.kill()
        tab.sees("The data shown was loaded", "#view")
        self.assertIn("before the outage", tab.text(rollout(number)))


if __name__ == "__main__":
    if not chromium.PROGRAM:
        print("skipped: there is no chromium")
        sys.exit(77)
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
