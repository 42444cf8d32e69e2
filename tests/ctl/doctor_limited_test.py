#!/usr/bin/env python3
"""Tests `doctor` and `clients` for a user without the role root (Auth P10).

doctor_limited_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast_c)
"""

from ctl.doctor_test import Doctor
from ctl.shell import ANN, REFUSED, ROOT, main
from harness.members import Refusal
from harness.programs import NEW, last_release
from harness.waiting import eventually


class Limited(Doctor):
    """Ann may read /c/. Everything else has the word "hush" in it."""

    def secure(self):
        self.endpoints = ",".join(member.url for member in self.members)
        self.ctl("put /c/a 1")
        self.enable()
        self.ctl(f"{ROOT} role grant-permission app read /c/ --prefix")
        self.write("password", b"sesame-r")
        self.login = ANN

    def reader(self, name, member, *prefixes):
        self.service(name, {"endpoints": [member.url], "credentials": {"user": "root", "password_file": "password"},
                            "prefixes": [{"prefix": one, "policy": "fail-static", "startup_wait": "60s"} for one in prefixes]})

    def test_a_developer_sees_the_own_prefix_and_nothing_else(self):
        a, b, c = self.start_cluster("abc")
        self.secure()
        self.ctl(f"{ROOT} put /hush/a 1")
        self.reader("shop", b, "/c/", "/hush/")
        self.reader("hush", c, "/hush/")
        self.ctl(f"{ROOT} put /hush/large {'x' * 5000}")
        eventually(lambda: self.ctl(f"{ROOT} doctor", 1).count("of /hush/ back") == 2)
        text = self.ctl(f"{ANN} doctor")
        self.assertRegex(text, r"^This report is limited .*\nThat part has no problems\.\n")
        self.assertIn("shop (1 mirror) would serve /c/", text)
        self.assertIn("Not examined: what needs the role root", text)
        self.assertNotIn("hush", text)

        self.ctl(f"{ROOT} put /c/large {'x' * 5000}")
        for prefix in "/c/", "/hush/":
            self.ctl(f"{ROOT} rule limit {prefix} --max-keys 2 --max-byte-rate 1K")
        self.names("held shop", "prefix-limit /c/")
        self.assertTrue(self.diagnosis()["limited"])
        self.assertNotIn("limited", self.json(f"{ROOT} doctor", code=1).keys())
        self.assertNotIn("root", str(self.diagnosis()["problems"]), "the busiest writer")
        self.assertRegex(self.ctl(f"{ANN} clients"), r"^\w+, shop, [^\n]*, /c/, [^\n]*\n$")
        self.assertIn("this list is limited", self.said)
        self.assertTrue(self.json(f"{ANN} clients")["limited"])

        token = a.call("auth/authenticate", name="ann", password="sesame-a")["token"]
        for question in "diagnose", "with_clients":
            response = a.call("holdfast/overview", token, allow_limited=True, **{question: True})
            self.assertNotRegex(str(response), "hush|L2h1c2gv")
            self.assertTrue(a.call("holdfast/overview", token, **{question: True})["clients_denied"])
        self.assertEqual([group["name"] for group in response["clients"]], ["shop"])
        with self.assertRaises(Refusal):
            a.call("holdfast/overview", diagnose=True, allow_limited=True)

        self.ctl(f"{ROOT} del /c/large")
        self.names()
        b.kill()
        c.kill()
        self.names("no-quorum", "member-down b", "member-down c")

    def test_beside_a_member_of_the_last_release(self):
        self.new_cluster("abc")
        a, _, c = self.start_members(NEW, NEW, last_release())
        self.secure()
        self.reader("shop", c, "/c/")
        self.reader("hush", c, "/hush/")
        self.names("versions")
        eventually(lambda: [one["service"] for one in self.diagnosis()["outlook"]] == ["shop"])
        self.assertIn("members of 1.0.0", str(self.diagnosis()["gaps"]))
        self.assertEqual(self.ctl(f"{ANN} clients"), "")
        self.assertRegex(self.said, f"{c.url}: .*1.0.0 the role root")
        for command in "doctor", "clients":
            self.assertIn("1.0.0 the role root", self.ctl(f"{ANN} --endpoints {c.url} {command}", REFUSED))


if __name__ == "__main__":
    main()
