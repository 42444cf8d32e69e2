#!/usr/bin/env python3
"""Tests logins, permissions and revoked access in the web UI, in a real Chromium (Page U4).

ui_access_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import json
import shutil
import subprocess
import sys
import unittest
from contextlib import closing

from harness.members import Refusal
from harness.waiting import PATIENCE
from ui import chromium
from ui.pages import b64, entry, rollout
from ui.ui_test import CheckedPages

TEAM = {"key": b64("/c/"), "range_end": b64("/c0")}


class Logins(CheckedPages):
    def start_with_users(self, *names):
        """Returns the first member. ann and bob may write /c/, and eve may only read it."""
        member = self.start(*names)
        member.write({"/c/k": "secret"})
        member.add_user("root", "root")
        for name, permission in (("ann", "READWRITE"), ("bob", "READWRITE"), ("eve", "READ")):
            member.add_user(name, name, {"permType": permission, **TEAM})
        member.call("auth/enable")
        self.token = member.token("root")
        self.settle()
        return member

    def test_logging_out_ends_that_token_at_every_member(self):
        tab, member = self.tab, self.start_with_users("a", "b", "c")
        other = member.token("ann")
        self.visit(key="/c/k")
        self.log_in("ann")
        tab.sees("secret", "#value")
        token = tab.js("sessionStorage.token")
        tab.click("Log out")
        tab.until(lambda: any(event["response"]["url"].endswith("logout") for event in tab.events("Network.responseReceived")), "the logout")
        for one in self.members:
            with self.assertRaisesRegex(Refusal, "invalid auth token"):
                one.value("/c/k", token)
            self.assertEqual(one.value("/c/k", other), "secret")
        self.assertEqual(tab.text("#refused"), "")

    def test_a_draft_stays_with_its_user(self):
        tab, member = self.tab, self.start_with_users()
        self.visit(key="/c/k")
        self.log_in("ann")
        tab.click("Edit")
        tab.type("by ann")
        for name, shown in (("ann", "by ann"), ("bob", "secret")):
            member.call("auth/user/changepw", self.token, name="ann", password="nna")
            tab.sees("Your session has expired", "#login")
            self.log_in(name)
            tab.click("Edit")
            self.assertEqual(tab.js("document.querySelector('textarea').value"), shown)

    def test_the_login_form_goes_when_auth_is_turned_off(self):
        tab, member = self.tab, self.start_with_users()
        self.visit(key="/c/k")
        tab.sees("Password")
        member.call("auth/disable", self.token)
        tab.sees("secret", "#value")
        self.assertNotIn("Password", tab.text())

    def test_a_value_leaves_the_screen_with_its_permission(self):
        tab, member = self.tab, self.start_with_users()
        self.visit(key="/c/k")
        self.log_in("ann")
        tab.click("Diff")
        self.assertEqual(self.diff("#history"), ["+secret"])
        member.call("auth/user/revoke", self.token, name="ann", role="ann")
        tab.loses("secret")
        tab.sees("do not have permission", "#value")

    def test_a_reader_is_offered_no_writes_and_finds_only_readable_keys(self):
        tab, member = self.tab, self.start_with_users()
        member.write({"/c/k": "newer", "/private/k": "1"}, token=self.token)
        member.stage("/c/", self.token)
        number = member.propose({"/c/k": "staged"}, token=self.token)
        self.visit(key="/c/k")
        self.log_in("eve")
        for words, where in (("eve", "#head"), ("newer", "#value"), ("Revision", "#history")):
            tab.sees(words, where)
        self.assertEqual(tab.texts("#view button"), ["Refresh", "Download", "Diff", "Diff"])
        self.visit(rollouts="")
        tab.sees("trying", rollout(number))
        self.assertEqual(tab.texts("#view button"), ["Diff"])
        self.visit(keys="k")
        tab.sees("contain the text", "#keys")
        self.assertEqual(tab.texts("#matches li"), ["/c/k"])


@unittest.skipUnless(shutil.which("pk12util"), "libnss3-tools is not installed")
class Certificates(CheckedPages):
    def openssl(self, line):
        subprocess.run(["openssl", *line.split()], cwd=self.folder, check=True, capture_output=True, timeout=PATIENCE)

    def start_with_certificate(self, name):
        """Starts a member that requires certificates, and gives the tab a browser that has one for `name`."""
        member = self.start()
        member.write({"/c/k": "old"})
        member.add_user("root", "root")
        member.add_user("ann", "team", {"permType": "READWRITE", **TEAM})
        member.call("auth/enable")
        member.stop()
        new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1"
        self.openssl(f"{new} -subj /CN=ca -keyout ca.key -out ca.crt")
        for one in ("a", name):
            self.openssl(f"{new} -subj /CN={one} -keyout {one}.key -out {one}.crt -CA ca.crt -CAkey ca.key "
                         "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1")
        self.openssl(f"pkcs12 -export -in {name}.crt -inkey {name}.key -out client.p12 -passout pass:")
        member.scheme, member.cwd = "https", self.folder
        member.start(member.program, "--cert-file=a.crt", "--key-file=a.key", "--trusted-ca-file=ca.crt", "--client-cert-auth")
        browser = self.enterContext(closing(chromium.Chromium(self.folder / "client.p12")))
        self.tab = self.enterContext(closing(chromium.Tab(browser)))
        self.tab.send("Security.setIgnoreCertificateErrors", ignore=True)
        self.visit(key="/c/k")

    def edit_as_ann(self):
        tab = self.tab
        tab.sees("Leader: a", "#head")
        tab.sees("ann", "#head")
        tab.click("Edit")
        tab.type("new")
        tab.click("Review")
        self.confirm("Save")
        tab.sees("new", "#value")
        tab.sees("ann · 127.0.0.1", "#history")

    def test_a_certificate_is_the_login(self):
        self.start_with_certificate("ann")
        self.edit_as_ann()
        self.assertEqual(self.tab.texts("#head button"), [])
        self.visit(key="/other")
        self.tab.sees("do not have permission", "#value")

    def test_a_certificate_that_names_no_user_needs_a_password_too(self):
        self.start_with_certificate("laptop")
        self.log_in("ann")
        self.edit_as_ann()


class Accounts(CheckedPages):
    def test_a_rollback_skips_a_disabled_user_and_an_undo_warns(self):
        tab, member = self.tab, self.start()
        self.ctl("accounts", "add", "ann", "--cost=4", given="sesame\n")
        added, hashed = int(member.record("/accounts/users/ann")["mod_revision"]), json.loads(member.value("/accounts/users/ann"))["hash"]
        self.ctl("accounts", "disable", "ann")
        disabled = int(member.record("/accounts/users/ann")["mod_revision"])
        self.ctl("accounts", "add", "eve", "--cost=4", given="sesame\n")
        self.visit(keys="/accounts/")
        tab.click("Roll back to here", entry(added))
        why = f"a disabled user is enabled, ended sessions work again (revision {disabled})"
        tab.sees(f"1 key will be skipped:\n/accounts/users/ann: otherwise {why}", "dialog")
        self.confirm("Roll back")
        tab.sees("Skipped: 1 key", "#said .warn")
        self.assertEqual((json.loads(member.value("/accounts/users/ann"))["disabled"], member.value("/accounts/users/eve")), (True, None))

        tab.click("Undo", entry(disabled))
        tab.sees(f"This may give revoked access back:\n/accounts/users/ann: {why}", "dialog")
        self.assertIn("(hidden ", tab.text("dialog"))
        self.assertNotIn(hashed, tab.text("dialog"))
        self.confirm("Undo")
        tab.sees("Revoked access may be back", "#said .warn")
        self.assertNotIn("disabled", member.value("/accounts/users/ann"))


if __name__ == "__main__":
    if not chromium.PROGRAM:
        print("skipped: there is no chromium")
        sys.exit(77)
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
