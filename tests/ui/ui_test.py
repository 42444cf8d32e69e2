#!/usr/bin/env python3
"""Tests the web UI in a real Chromium, with real members (Page U4).

ui_test.py BUILD_DIR [TEST...]          (built: holdfastd, holdfast-agent)
ui_test.py BUILD_DIR --pictures [DIR]   the screenshots of docs/run/web-ui.md (in docs/images), and the time to load
"""

import http.server
import json
import sys
import threading
import unittest
from pathlib import Path

from harness.waiting import eventually
from ui import chromium
from ui.pages import CheckedPages, Pages, b64, entry

HTML = '<img src=x onerror="window.hacked=1"><script>window.hacked=1</script>'


class Viewing(CheckedPages):
    def test_the_first_page_shows_what_doctor_finds_also_on_the_last_member(self):
        member = self.start("a", "b", "c")
        member.report(1, "<b>shop</b>", "/c/", 1, refused=2, why="<script>hacked=1</script>")
        self.visit()
        self.tab.sees("<b>shop</b> at 127.0.0.1 holds revision 2 of /c/ back", "#problems")
        self.assertEqual(self.tab.texts("#problems code"), ["holdfastctl backup DIR", "holdfastctl history /c/"])
        self.tab.sees("<b>shop</b> (1 mirror)", "#outlook")
        for other in self.members[1:]:
            other.kill()
        self.tab.sees("no-quorum: 1 of 3 members respond, and have no leader", "#problems")
        self.tab.sees("member-down: ", "#problems")
        self.assertLess(self.tab.js("document.querySelector('#members').getBoundingClientRect().bottom"), 800)
        self.assert_fits_a_phone()

    def test_all_files_of_the_page_are_loaded_at_once(self):
        self.start()
        self.visit()
        self.tab.sees("Leader: a", "#head")
        self.assertEqual(self.tab.events("Log.entryAdded"), [])
        named = self.tab.js("[...document.querySelectorAll('link, script')].map(node => (node.href ?? node.src).split('/').pop())")
        self.assertEqual({*named, "index.html"}, {path.name for path in (Path(__file__).parents[2] / "server/ui/page").iterdir()})

    def test_a_hidden_page_sends_no_requests(self):
        self.start()
        self.visit()
        self.tab.sees("Leader: a", "#head")
        self.tab.js("""Object.defineProperty(document, 'hidden', {value: true, configurable: true});
                       window.asked = 0; window.fetch = (real => (...all) => (asked++, real(...all)))(fetch)""")
        self.tab.send("Emulation.setVirtualTimePolicy", policy="pauseIfNetworkFetchesPending", budget=20_000)
        self.tab.until(lambda: self.tab.events("Emulation.virtualTimeBudgetExpired"), "20 s of virtual time")
        self.assertEqual(self.tab.js("asked"), 0)
        self.assertGreater(self.tab.js("delete document.hidden; document.dispatchEvent(new Event('visibilitychange')); asked"), 0)

    def test_hostile_text_stays_text(self):
        tab, member = self.tab, self.start()
        shown = {"/h/<b>&amp;#%41&key=x": "<b>&amp;#%41&key=x", "/h/a\u202egnp.exe": "a\\u202egnp.exe", "/h/grüße": "grüße",
                 "/h/nul\0\n": "nul\\u0000\\u000a", "/h/typed\\x41": "typed\\x41", b"/h/\xff\xfe": "\\xff\\xfe"}
        revision = member.write({key: f"{HTML}\n{n}" for n, key in enumerate(shown)}, why=HTML + "\u202e\x1b")
        self.visit(keys="/h/")
        tab.sees(HTML + "\\u202e\\u001b", "#history")
        tab.sees("6 keys", "#keys")
        self.assertEqual(tab.texts("#keys li"), list(shown.values()))
        self.assertEqual(tab.texts("#keys .escape"), ["\\u202e", "\\u0000\\u000a", "\\xff\\xfe"])
        tab.click("Diff", entry(revision))
        self.assertIn("+" + HTML, self.diff("#history"))
        self.assert_fits_a_phone()
        for n, label in enumerate(shown.values()):
            self.visit(keys="/h/")
            tab.click(label, "#keys")
            tab.sees(f"{HTML}\n{n}", "#value")
            # The escaped text in the field must denote the same bytes.
            tab.click("Show")
            tab.sees("1 key", "#keys")
            self.assertEqual(tab.texts("#keys li"), [label])

        member.report(1, HTML, "/h/\u202e", revision, revision + 1, HTML + "\u2066", link="<i>live")
        self.visit()
        tab.sees(f"Revision {revision + 1}: {HTML}", "#clients")
        self.assertNotIn("\u2066", tab.text())
        self.assertEqual(tab.texts("#clients td")[:2] + tab.texts("#clients .pill"), [HTML + " ×\u00a01", "/h/\\u202e", "<i>live"])
        self.assertEqual(tab.texts("main :is(img, script, i)"), [])
        self.assert_fits_a_phone()

    def test_keys_that_differ_in_spaces_look_different(self):
        tab, member = self.tab, self.start()
        member.write({f"/odd/{name}": "" for name in (" ", " a b", "a  b", "a b", "a b ", "a /b")})
        self.visit(keys="/odd/")
        tab.sees("6 keys", "#keys")
        self.assertEqual(tab.text("#keys li").replace("\\u0020", "_").split("\n"), ["_", "_a b", "a__b", "a_/b", "a b", "a b_"])

    def test_a_part_of_a_key_is_found(self):
        tab, member = self.tab, self.start()
        member.fill("/big/", 10_001)
        member.write({"/config/limits": "rps", "/other/limits/a": "1"})
        self.visit(keys="limits")
        tab.sees("contain the text", "#keys")
        self.assertEqual(tab.texts("#matches li"), ["/config/limits", "/other/limits/a"])
        tab.click("limits", "#matches")
        tab.sees("rps", "#value")

    def test_the_history_goes_on_while_a_diff_is_open(self):
        tab, member = self.tab, self.start()
        first = member.write({"k": "first"})
        self.visit(key="k")
        tab.click("Diff", entry(first))
        self.assertEqual(self.diff("#history"), ["+first"])
        newest = [member.write({"k": str(n)}) for n in range(25)][-1]
        tab.sees(f"Revision {newest}", "#history")
        self.assertEqual(self.diff(entry(first)), ["+first"])
        tab.click("Diff", entry(first))
        tab.until(lambda: len(tab.texts("#history li")) == 20, "the old revision to go")

    def test_the_keys_of_the_members_cannot_be_edited(self):
        tab, member = self.tab, self.start()
        member.call("holdfast/change/accept", prefix=b64("/c/"))
        self.visit(key="holdfast/accepted//c/")
        tab.sees("The members maintain this key", "#value")
        self.assertEqual(tab.texts("#value button"), ["Download"])

    def test_values_that_are_no_plain_text(self):
        tab, member = self.tab, self.start()
        large = "ü".encode() * (1 << 19)
        for key, value, shown, editable in [
                ("controls", "\ufeffa\x1b[2J\u202e\tb\n", "\\ufeffa\\u001b[2J\\u202e\tb\n", True),
                ("many", "a\0" * 30000, "a\\u0000" * 30000, True),
                ("returns", "a\r\nb", "a\\u000d\nb", False),
                ("binary", b"\xff\x00<b>", "ff 00 3c 62 3e", False),
                ("k" * 100_000, large, "ü" * 1024, False)]:
            revision = member.write({key: value})
            self.visit(key=key)
            tab.sees(f"revision {revision}", "#value")
            self.assertEqual(tab.texts("#value pre"), [shown])
            self.assertEqual("Edit" in tab.texts("#value button"), editable, key[:20])
            self.assert_fits_a_phone()
        tab.click("Diff", entry(revision))
        tab.sees("not compared", "#history")
        self.browser.send("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.folder), **tab.context)
        tab.click("Download")
        file = self.folder / "value.bin"
        tab.until(lambda: file.exists() and file.read_bytes() == large, "the download")

    def test_100000_keys(self):
        tab, member = self.tab, self.start()
        member.fill("/big/", 100_000)
        member.write({"/small/a/b": "1", "no-slash": "2"})
        self.visit(keys="")
        tab.sees("100,002 keys", "#keys")
        tab.sees("and 4,995 more keys", "#history")
        self.assertEqual(tab.texts("#keys li"), [f"/big/{n:06}" for n in range(200)])
        self.assertLess(tab.js("document.querySelectorAll('*').length"), 4000)

        # The page header follows the store, but such a large prefix is not counted again on each
        # update.
        def asked(path):
            return sum(event["request"]["url"].endswith(path) for event in tab.events("Network.requestWillBeSent"))
        member.write({"/a": "1"})
        overviews = asked("overview")
        tab.until(lambda: asked("overview") >= overviews + 2, "two refreshes")
        self.assertEqual((asked("range"), asked("history")), (1, 1))
        tab.click("Refresh")
        tab.sees("100,003 keys", "#keys")

        tab.click("Next")
        tab.sees("/big/000398", "#keys")
        self.assertEqual(tab.texts("#keys li")[0], "/big/000199")
        tab.click("Previous")
        tab.sees("/big/000000", "#keys")
        tab.click("Skip")
        tab.sees("no-slash", "#keys")
        tab.click("/small/", "#keys")
        tab.until(lambda: tab.texts("#keys li") == ["a/b"], "the narrower prefix")

    def test_older_history_and_its_end(self):
        tab, member = self.tab, self.start()
        revisions = [member.write({"k": str(n)}) for n in range(25)]
        member.call("kv/compaction", revision=revisions[1])
        self.visit(key="k")
        tab.click("Older")
        tab.sees(f"up to revision {revisions[1]} is compacted", "#history")
        self.assertEqual(tab.texts("#history h3"), [f"Revision {n}" for n in revisions[4:1:-1]])
        member.call("kv/compaction", revision=revisions[-1])
        tab.click("Roll back to here", entry(revisions[2]))
        tab.sees("compacted", "dialog")
        self.assertEqual(tab.texts("dialog button"), ["Close"])

    def test_alarms_skew_and_links(self):
        tab, member = self.tab, self.start()
        member.call("maintenance/alarm", action="ACTIVATE", memberID=member.id(), alarm="CORRUPT")
        self.visit()
        tab.sees("Alarm CORRUPT: a ", "#notices")
        # A real member cannot be made to report this, so the test changes the response.
        tab.js("""window.fetch = (real => async (url, options) => {
            const response = await real(url, options);
            if (!url.endsWith('overview')) return response;
            const answer = await response.json(), {state} = answer.members[0];
            answer.critical_site = state.site = '<i>east</i>';
            state.round_trips = [{member_id: '2', microseconds: '70000'}];
            answer.members.push(
                {id: '1', name: 'script', client_urls: ['javascript:alert(1)//http://127.0.0.1', 'unix:///tmp/s']},
                {id: '2', name: 'late', client_urls: ['data:,', 'https://127.0.0.1:1/x'],
                 state: {...state, clock_ms: state.clock_ms - 3 * 3600e3}});
            return Response.json(answer);
        })(fetch)""")
        tab.sees("Its clock is 3 h behind", "#members")
        tab.sees("would lose its quorum if site <i>east</i> failed", "#notices")
        tab.sees("at <i>east</i>", "#members")
        tab.sees("late 70 ms", "#members")
        self.assertEqual(tab.js("[...document.querySelectorAll('#members a')].map(a => a.href)"), ["https://127.0.0.1:1/ui/"])


class Writing(CheckedPages):
    def test_undo_and_rollback_by_click(self):
        tab, member = self.tab, self.start()
        lines = [f"line {n}" for n in range(20)]
        good = member.write({"/c/limits": "\n".join(lines), "/c/gone": "1", "/other": "1"})
        bad = member.write({"/c/limits": "\n".join(lines[:9] + ["new", "line 10"] + lines[12:]), "/other": "2"})
        self.visit(keys="/c/")
        tab.click("Undo", entry(bad))
        self.assertEqual(self.diff(), [" ⋯", " line 6", " line 7", " line 8", "-new", "+line 9", " line 10", "+line 11",
                                       " line 12", " line 13", " line 14", " ⋯"])
        self.confirm("Undo", "ü" * 129)
        tab.sees("at most 256 bytes", "dialog")
        self.assertEqual(member.record("/c/limits")["mod_revision"], str(bad))
        tab.click("Reason (saved in the history)")
        self.confirm("Undo", "zu früh")
        tab.sees(f"undo of {bad}", "#history")
        tab.sees("zu früh", "#history")
        self.assertEqual((member.value("/c/limits"), member.value("/other")), ("\n".join(lines), "2"))

        member.write({"/c/gone": None, "/c/new": "1"})
        member.write({"/c/lock": "held"}, lease=member.call("lease/grant", TTL=600)["ID"])
        tab.sees("/c/lock", "#history")
        tab.click("Roll back to here", entry(good))
        tab.sees(": 1 re-created, 1 deleted", "dialog")
        tab.sees("1 key will be skipped:\n/c/lock: it has or had a lease", "dialog")
        self.confirm("Roll back")
        tab.sees("Done: 2 keys", "#said")
        self.assertEqual([member.value(key) for key in ("/c/gone", "/c/new", "/c/lock")], ["1", None, "held"])

    def test_nothing_is_overwritten_that_was_not_shown(self):
        tab, member = self.tab, self.start()
        first, second, third = (member.write({"k": value}) for value in "123")
        self.visit(key="k")
        tab.click("Roll back to here", entry(first))
        self.assertEqual(self.diff(), ["-3", "+1"])
        member.write({"k": "4"})
        self.confirm("Roll back")
        tab.sees("The request was rejected", "dialog")
        tab.click("Preview again")
        tab.until(lambda: self.diff() == ["-4", "+1"], "the new diff")
        tab.click("Cancel")

        tab.sees("4", "#value pre")
        tab.click("Undo", entry(third))
        tab.sees("1 key changed again later", "dialog")
        self.confirm("Undo")
        tab.sees("To continue, select", "dialog")
        self.assertEqual(member.value("k"), "4")
        tab.click("Overwrite these later changes too")
        tab.click("Undo", "dialog")
        tab.sees("Done", "#said")
        self.assertEqual(member.value("k"), "2")

    def test_rollbacks_in_batches(self):
        tab, member = self.tab, self.start()
        old = member.fill("/p/", 10_500, "old")
        new = member.fill("/p/", 10_500, "new")
        self.visit(keys="/p/")
        tab.click("Roll back to here", entry(old))
        tab.sees("written in 2 batches", "dialog")
        self.confirm("Roll back")
        tab.sees("Done: 10,500 keys", "#said")
        self.assertEqual(member.value("/p/010499"), "old")

        tab.sees("rollback to", "#history")
        tab.click("Roll back to here", entry(new))
        self.lose_next_response("holdfast/change/revert", lambda: self.confirm("Roll back", "half"))
        tab.sees("The outcome is unknown", "dialog")
        tab.press("Escape")
        tab.sees("Unfinished rollback of /p/", "#notices")
        self.assertEqual([member.value(key) for key in ("/p/000000", "/p/010499")], ["new", "old"])
        tab.click("Resume")
        self.confirm("Resume")
        tab.loses("Unfinished")
        self.assertEqual(member.value("/p/010499"), "new")

        member.call("holdfast/change/restore", prefix=b64("/p/"), to={"revision": old}, in_parts=True)
        tab.click("Abandon")
        self.confirm("Abandon")
        tab.loses("Unfinished")
        self.assertEqual([member.value(key) for key in ("/p/000000", "/p/010499")], ["old", "new"])

    def test_a_rollback_that_a_crash_interrupts_is_resumed_after_a_reload(self):
        tab, member = self.tab, self.start()
        member.write({"/registry/users/ann": '{"hash":"h"}'})
        old = member.fill("/registry/", 3, "old")
        member.fill("/registry/", 3, "new")
        member.write({"/registry/users/ann": '{"hash":"h","disabled":true}'})
        self.visit(keys="/registry/")
        tab.click("Roll back to here", entry(old))
        tab.sees("written in 3 batches", "dialog")
        tab.send("Fetch.enable", patterns=[{"urlPattern": "*/v3/holdfast/change/revert", "requestStage": "Response"}])
        self.confirm("Roll back")
        [first_batch] = tab.until(lambda: tab.events("Fetch.requestPaused"), "the first batch")
        member.kill()
        tab.send("Fetch.continueRequest", requestId=first_batch["requestId"])
        tab.send("Fetch.disable")
        tab.sees("Written so far: 1 key. The outcome is unknown", "dialog")
        self.start_members()
        tab.go(f"{member.url}/ui/")
        tab.sees(f"Unfinished rollback of /registry/ to revision {old}: 1 key reverted so far", "#notices")
        tab.click("Resume")
        tab.sees("a disabled user is enabled", "dialog")
        self.confirm("Resume")
        tab.sees("Done: 2 keys", "#said")
        tab.loses("Unfinished")
        self.assertEqual([member.value(f"/registry/{key}") for key in ("000000", "000002", "users/ann")],
                         ["old", "old", '{"hash":"h","disabled":true}'])

    def edit(self, text):
        self.tab.click("Edit")
        self.tab.type(text)

    def draft(self):
        return self.tab.js("document.querySelector('textarea').value")

    def test_a_restored_draft_overwrites_no_later_change_unnoticed(self):
        tab, member = self.tab, self.start()
        member.write({"k": "a\nb"})
        self.visit(key="k")
        self.edit("mine\nb")
        tab.press("Escape")
        theirs = member.write({"k": "a\ntheirs"})
        tab.sees("theirs", "#value")
        tab.click("Edit")
        tab.sees(f"the key was changed since, in revision {theirs}", "dialog")
        tab.click("Review")
        self.confirm("Save")
        tab.sees("Not saved", "dialog")
        self.assertEqual(member.value("k"), "a\ntheirs")
        member.write({"k": "third"})
        self.confirm("Save")
        tab.until(lambda: "-third" in self.diff(), "the second conflict")
        tab.click("Back")
        self.assertEqual(self.draft(), "mine\nb")
        tab.click("Reset")
        self.assertEqual(self.draft(), "third")

    def test_leaving_closes_the_dialog_and_a_reload_asks_about_the_draft(self):
        tab, member = self.tab, self.start()
        member.write({"k": "old"})
        self.visit()
        self.visit(key="k")
        self.edit("unsaved")
        tab.js("history.back()")
        tab.sees("Members")
        tab.until(lambda: not tab.texts("dialog"), "the dialog to go")
        tab.js("setTimeout(() => location.reload())")
        [question] = eventually(lambda: tab.events("Page.javascriptDialogOpening"), "the browser's question")
        self.assertEqual(question["type"], "beforeunload")
        tab.send("Page.handleJavaScriptDialog", accept=False)
        self.visit(key="k")
        tab.click("Edit")
        self.assertEqual(self.draft(), "unsaved")

    def test_accept(self):
        tab, member = self.tab, self.start()
        served, refused = member.write({"/c/a": "1"}), member.write({"/c/a": "1\n2"})
        for client in range(3):
            member.report(client, "edge", "/c/", served, refused, "the set has grown")
        self.visit()
        tab.sees("edge ×\u00a03", "#clients")
        tab.click("Accept")
        tab.sees("Accept only if the changes are intended", "dialog")
        self.assertEqual(self.diff(), [" 1", "+2"])
        self.confirm("Accept", "meant")
        tab.sees("Accepted", "#said")
        tab.click("/c/", "#clients")
        tab.sees("meant", entry(refused + 1))
        self.assertEqual(tab.texts(entry(refused + 1) + " :is(.pill, button)"), ["accepted"])

    def test_an_edit_that_mirrors_hold_back_and_a_missing_disk_cache_are_shown(self):
        tab, member = self.tab, self.start()
        served = member.write({"a b/k": "first"})
        # The last four fields are hold, awaits_accept, overlaid and disk_failing.
        member.report(1, "edge", "a b/", served, served + 1, "too large", more=(0, 0, 0, "", "", "guard", 1, 0, 1))
        self.visit(key="a b/k")
        tab.click("Edit")
        tab.type("second")
        tab.click("Review")
        self.confirm("Save")
        tab.sees("held back by 1 mirror: too large", "#said")
        self.assertEqual(tab.text("#said code"), r"holdfastctl accept $'a\x20b/'")
        tab.click("Cluster")
        tab.sees("1 without a disk cache")

    def test_an_edit_that_does_not_fit_its_schema_cannot_be_saved(self):
        tab, member = self.tab, self.start()
        member.write({"/c/limit": "2000"})
        member.call("holdfast/rollout/set-schemas", schemas=[{"key": b64("/c/limit"), "json": '{"type": "integer"}'}])
        self.visit(key="/c/limit")
        tab.click("Edit")
        tab.type("2,500")
        tab.click("Review")
        tab.sees("The value does not fit its schema: it must be an integer.", "dialog")
        self.assertNotIn("Save", tab.texts("dialog button"))

    def test_an_edit_that_loses_a_race_and_then_its_response(self):
        tab, member = self.tab, self.start()
        lease = member.call("lease/grant", TTL=600)["ID"]
        member.write({"k": "first ✓"}, lease=lease)
        self.visit(key="k")
        tab.click("Edit")
        tab.type("mine ✓")
        tab.click("Review")
        self.assertEqual((self.diff(), tab.texts("dialog mark")), (["-first ✓", "+mine ✓"], ["first", "mine"]))
        tab.click("Save", count=2)
        self.assertEqual(tab.text("dialog [role=alert]"), "")
        tab.click("Reason (saved in the history)")
        theirs = member.write({"k": "theirs"}, lease=lease)
        self.confirm("Save", "100 % sure ✓")
        tab.sees(f"Not saved: while you were editing, the key was changed in revision {theirs}", "dialog")
        self.assertEqual((self.diff(), member.value("k")), (["-theirs", "+mine ✓"], "theirs"))

        self.lose_next_response("kv/txn", lambda: tab.click("Save"))
        tab.sees("The outcome is unknown", "dialog")
        self.assertNotRegex(tab.text("dialog"), "(?i)fail|rejected|not saved")
        tab.click("Save")
        tab.sees(f"Saved in revision {theirs + 1}", "#said")
        self.assertEqual((member.value("k"), member.record("k")["lease"], member.note("k")["why"]), ("mine ✓", lease, "100 % sure ✓"))

        tab.sees("mine", "#value")
        tab.click("Edit")
        tab.type("too late")
        tab.click("Review")
        member.write({"k": None})
        self.confirm("Save")
        tab.sees("was deleted", "dialog")
        self.assertEqual((tab.js("document.activeElement.value"), member.value("k")), ("too late", None))

    def test_by_keyboard_alone(self):
        tab, member = self.tab, self.start()
        member.write({"/c/k": "old", "/d": "1"})
        self.visit()
        tab.press("/")
        tab.type("/c/")
        tab.press("Enter")
        tab.sees("1 key", "#keys")
        tab.tab_to("k")
        self.assertEqual(tab.js("getComputedStyle(document.activeElement).outlineStyle"), "solid")
        member.write({"/c/a": "comes before it"})
        tab.sees("2 keys", "#keys")
        self.assertEqual(tab.focused(), "k")
        tab.press("Enter")
        tab.sees("old", "#value")
        tab.tab_to("Edit")
        tab.press("Enter")
        tab.type("new")
        tab.press("Escape")
        tab.until(lambda: not tab.texts("dialog"), "the dialog to go")
        self.assertEqual(tab.focused(), "Edit")
        tab.press("Enter")
        tab.sees("unsaved draft", "dialog")
        tab.tab_to("Review")
        tab.press("Enter")
        tab.press("Enter", autoRepeat=True)
        self.assertEqual((self.diff(), tab.text("dialog [role=alert]")), (["-old", "+new"], ""))
        tab.press("Enter")
        tab.sees("Roll back to here", "#history")

        tab.press("h")
        self.assertEqual(tab.focused(), "Undo")
        # The focused button stays with its revision when a newer revision appears above it.
        edited, newer = member.record("/c/k")["mod_revision"], member.write({"/c/k": "new"})
        tab.sees(f"Revision {newer}", "#history")
        self.assertEqual(tab.js("document.activeElement.closest('li').dataset.id"), edited)
        tab.press("Enter")
        tab.sees("Reason", "dialog")
        tab.press("Enter")
        tab.sees("old", "#value")


class RejectedChanges(CheckedPages):
    """Tests the Undo button that appears next to a change that clients reject."""

    KEYS = [f"/c/{n}" for n in range(10)]

    def delete_most(self, *names):
        """Returns the member, the last good revision, and the revision that deletes nine of ten keys."""
        member = self.start(*names)
        good = member.write({key: "1" for key in [*self.KEYS, "/other"]})
        return member, good, member.write({key: None for key in [*self.KEYS[1:], "/other"]}, why="clean up")

    def open_undo(self, served, rejected):
        self.members[0].report(1, "edge", "/c/", served, rejected, "too many deletions")
        self.visit()
        self.tab.sees(f"Revision {rejected}:", "#clients")
        self.tab.click("Undo", "#clients")

    def values(self, *keys):
        return [self.members[0].value(key) for key in keys]

    def test_undo_comes_first_and_reverts_only_the_prefix(self):
        tab, (member, good, bad) = self.tab, self.delete_most()
        member.report(2, "healthy", "/d/", bad)
        # Clients report the revision of the store, which need not have changed their prefix.
        self.open_undo(good, member.write({"/elsewhere": "1"}))
        self.assertEqual((tab.texts("#clients button"), tab.texts("#clients .primary")), (["Undo", "Accept"], ["Undo"]))
        tab.sees("Accept keeps them and lets every client apply them", "#clients")
        tab.sees(f"This undoes revision {bad}", "dialog")
        tab.sees("9 re-created", "dialog")
        self.assertEqual(self.values("/c/9"), [None])
        self.assert_fits_a_phone()
        self.confirm("Undo", "a mistake")
        tab.sees("Done: 9 keys", "#said")
        self.assertEqual(self.values(*self.KEYS, "/other", "/elsewhere"), ["1"] * 10 + [None, "1"])
        self.assertEqual(member.note("/c/")["why"], "a mistake")

        # The clients have not reported again yet, and a second operator tries it from the Keys tab.
        self.visit(keys="/c/")
        tab.click("Undo", "#notices")
        tab.sees("nothing to revert", "dialog")
        self.assertEqual(tab.texts("dialog button"), ["Close"])

    def test_writes_after_the_rejected_revision_are_kept(self):
        tab, (member, good, bad) = self.tab, self.delete_most()
        member.write({"/c/new": "later", "/c/1": "later"})
        self.open_undo(good, bad)
        tab.sees("1 key changed again later", "dialog")
        self.confirm("Undo")
        tab.sees("To continue, select", "dialog")
        self.assertEqual(self.values("/c/1", "/c/9"), ["later", None])
        tab.click("Overwrite these later changes too")
        tab.click("Undo", "dialog")
        tab.sees("Done", "#said")
        self.assertEqual(self.values("/c/1", "/c/9", "/c/new"), ["1", "1", "later"])

    def test_several_revisions_are_reverted_together_only_with_consent(self):
        tab, (member, good, _) = self.tab, self.delete_most()
        self.open_undo(good, member.write({"/c/0": None}))
        tab.sees("all 2 later revisions", "dialog")
        self.assert_fits_a_phone()
        self.confirm("Undo")
        tab.sees("To continue, select", "dialog")
        tab.click(f"Revert every write after revision {good}")
        member.write({"/c/new": "not in the preview"})
        tab.click("Undo", "dialog")
        tab.click("Preview again")
        tab.sees("all 3 later revisions", "dialog")
        self.assertEqual(self.values("/c/0", "/c/new"), [None, "not in the preview"])
        tab.click(f"Revert every write after revision {good}")
        tab.click("Undo", "dialog")
        tab.sees("Done: 11 keys", "#said")
        self.assertEqual(self.values(*self.KEYS, "/c/new", "/other"), ["1"] * 10 + [None, None])

    def test_one_of_several_revisions_is_undone_and_the_good_write_stays(self):
        tab, (member, good, bad) = self.tab, self.delete_most()
        self.open_undo(good, member.write({"/c/0": "good"}))
        tab.sees("clean up", "dialog")
        tab.click(f"Undo only {bad}")
        self.confirm("Undo")
        tab.sees("Done: 9 keys", "#said")
        self.assertEqual(self.values("/c/0", "/c/9"), ["good", "1"])

    def test_a_client_that_lags_does_not_widen_the_undo(self):
        tab, (member, old, newer) = self.tab, self.delete_most()
        bad = member.write({"/c/0": "bad"})
        member.report(2, "edge", "/c/", old, bad, "too many deletions")
        self.open_undo(newer, bad)
        tab.sees("may need a second undo", "dialog")
        self.assertEqual(self.diff(), ["-bad", "+1"])

    def test_a_client_that_has_died_is_not_shown_as_live(self):
        tab, member = self.tab, self.start()
        member.write({key: "1" for key in self.KEYS})
        agent = self.agent("/c/")
        self.visit()
        tab.until(lambda: tab.texts("#clients .pill.good") == ["live"], "the agent")
        member.write({key: None for key in self.KEYS})
        tab.sees("Undo", "#clients")
        tab.sees("last report", "#clients")
        agent.kill()
        tab.until(lambda: tab.texts("#clients .pill.bad") == ["disconnected"], "the end of the agent")
        self.assertEqual(tab.texts("#clients button"), [])
        self.visit(keys="/c/")
        tab.sees("No keys found")
        self.assertEqual(tab.text("#notices"), "")

    def test_accept_is_not_offered_against_a_check(self):
        tab, (member, good, bad) = self.tab, self.delete_most()
        member.report(1, "edge", "/c/", good, bad, "the check failed", more=(0, 0, 0, "", "", "validator"))
        self.visit()
        tab.sees("Accepting them would not help", "#clients")
        self.assertEqual(tab.texts("#clients button"), ["Undo"])

    def test_a_phone_shows_the_rejection_with_buttons_for_a_finger(self):
        tab, (member, good, bad) = self.tab, self.delete_most()
        member.report(1, "edge", "/c/", good, bad, "too many deletions")
        tab.resize(390, 700)
        self.visit()
        tab.sees(f"Revision {bad}:", "#clients")
        self.assertEqual(tab.texts("#clients .pill.warn"), ["live"])
        boxes = tab.js("[...document.querySelectorAll('#clients :is(button, span.warn)')].map(node => node.getBoundingClientRect().toJSON())")
        self.assertEqual([box["right"] <= 390 for box in boxes], [True] * 4)
        self.assertEqual([box["height"] for box in boxes[2:]], [44, 44])

    def test_compacted_history(self):
        tab, (member, good, bad) = self.tab, self.delete_most()
        member.call("kv/compaction", revision=good)
        self.open_undo(good, bad)
        tab.sees("9 re-created", "dialog")
        tab.click("Cancel")
        later = member.write({"/c/0": "good"})
        member.call("kv/compaction", revision=bad)
        self.open_undo(good, later)
        tab.sees(f"compacted up to revision {bad}", "dialog")
        self.assertEqual(tab.texts("dialog button"), [f"Undo only {later}", "Close"])

    def test_clients_that_serve_no_revision_of_this_cluster(self):
        tab, (_, good, bad) = self.tab, self.delete_most()
        self.open_undo(0, bad)
        tab.sees("no known good state", "dialog")
        self.assertEqual(tab.texts("dialog button"), [f"Undo only {bad}", f"Undo only {good}", "Close"])

    def test_without_a_leader(self):
        tab, (_, good, bad) = self.tab, self.delete_most("a", "b", "c")
        for other in self.members[1:]:
            other.kill()
        self.visit()
        tab.sees("No leader", "#head")
        self.open_undo(good, bad)
        tab.sees("“Undo” is unavailable", "#said")
        self.assertEqual((tab.texts("#clients [aria-disabled]"), tab.texts("dialog")), (["Undo", "Accept"], []))

    def test_write_permission_is_lost_while_the_preview_is_open(self):
        tab, (member, good, bad) = self.tab, self.delete_most()
        member.add_user("root", "root")
        member.add_user("oncall", "reader", {"key": b64("/c/"), "range_end": b64("/c0")})
        member.call("auth/user/grant", user="oncall", role="root")
        member.call("auth/enable")
        root = member.token("root")
        member.report(1, "edge", "/c/", good, bad, "too many deletions", token=root)
        self.visit()
        self.log_in("oncall")
        tab.click("Undo", "#clients")
        tab.sees("9 re-created", "dialog")
        member.call("auth/user/revoke", root, name="oncall", role="root")
        self.confirm("Undo")
        tab.sees("rejected: permission denied", "dialog")
        tab.click("Preview again")
        tab.sees("The preview failed: permission denied", "dialog")
        tab.sees("limited to the prefixes that you may read", "#clients")
        tab.sees("too many deletions", "#clients")
        tab.sees("limited to what your permissions cover", "#problems")
        self.assertIsNone(member.value("/c/9", root))


class OtherSite(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><body>another site")

    def log_message(self, *_):
        pass


class OtherOrigin(Pages):
    def visit_another_site(self):
        site = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), OtherSite))
        threading.Thread(target=site.serve_forever).start()
        self.addCleanup(site.shutdown)
        self.tab.go(f"http://127.0.0.1:{site.server_port}/")

    def test_another_site_cannot_frame_it(self):
        tab, member = self.tab, self.start()
        self.visit_another_site()
        tab.js(f"document.body.append(Object.assign(document.createElement('iframe'), {{src: 'http://{member.client}/ui/'}}))")
        tab.until(lambda: "frame-ancestors" in json.dumps(tab.events("Log.entryAdded")), "the browser's refusal")

    def only_its_own_page_calls(self, member):
        tab = self.tab
        revision = member.write({"k": "own"})
        self.visit(key="k")
        tab.click("Undo", entry(revision))
        tab.sees("Reason", "dialog")
        tab.press("Enter")
        tab.sees("Key not found", "#value")

        self.visit_another_site()
        self.assertEqual(tab.js(f"""fetch('http://{member.client}/v3/holdfast/overview', {{method: 'POST', body: '{{}}'}})
            .then(() => 'read', () => 'refused')"""), "refused")
        self.forge("holdfast/change/restore", prefix=b64("k"), to={"revision": revision})

    def forge(self, path, **request):
        """Sends a cross-origin request, and checks that it has no effect.

        A request that needs no preflight is sent by the browser, which only hides the response.
        """
        member = self.members[0]
        self.assertEqual(self.tab.js(f"""fetch('http://{member.client}/v3/{path}',
            {{method: 'POST', mode: 'no-cors', body: '{json.dumps(request)}'}}).then(response => response.type)"""), "opaque")
        self.assertIsNone(member.value("k"))

    def test_another_site_cannot_roll_a_plain_member_back(self):
        self.only_its_own_page_calls(self.start())
        self.forge("kv/put", key=b64("k"), value=b64("forged"))

    def test_another_site_cannot_call_a_member_that_has_tls_too(self):
        member, secure = self.start(), self.address()
        member.stop()
        member.start(member.program, "--auto-tls", f"--listen-client-urls=http://{member.client},https://{secure}")
        self.settle()
        self.only_its_own_page_calls(member)
        self.forge("kv/put", key=b64("k"), value=b64("forged"))
        # The member's certificate is self-signed.
        self.tab.send("Security.setIgnoreCertificateErrors", ignore=True)
        self.tab.go(f"https://{secure}/ui/#key=k")
        self.tab.sees("undo of", "#history")

    def test_the_csp_restricts_the_page_itself(self):
        member = self.start()
        self.visit()
        self.assertEqual(self.tab.js("try { document.body.innerHTML = '<b>' } catch (error) { error.name }"), "TypeError")
        self.tab.js(f"fetch('{member.peer}').catch(() => {{}})")
        self.tab.until(lambda: "connect-src" in json.dumps(self.tab.events("Log.entryAdded")), "the browser's refusal")


if __name__ == "__main__":
    if not chromium.PROGRAM:
        print("skipped: there is no chromium")
        sys.exit(77)
    if sys.argv[2:3] == ["--pictures"]:
        unittest.main("ui.pictures", argv=sys.argv[:1])
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
