#!/usr/bin/env python3
"""Tests holdfastctl history, diff, rollback, undo and accept against real members."""

import base64
import hashlib
import json
import re
import shlex
import time
import unicodedata

from ctl.changes_base import MIB, Changes, b64
from ctl.shell import REFUSED, ROOT, UNAVAILABLE, USAGE, main, read_until
from harness.waiting import eventually

DEPLOY = "--user deploy:sesame-d"


class OneMember(Changes):
    def setUp(self) -> None:
        super().setUp()
        self.serve()

    def test_secrets_are_hidden_and_a_rollback_lists_the_accounts_that_it_skips(self) -> None:
        for name in ("ann", "bob", "eve"):
            self.ctl(f"accounts add {name} --cost 4", given=b"sesame\n")
        api_key = self.ctl("accounts key ann").split(".")[0]
        self.ctl("accounts signer")
        pem = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----\n"
        good = self.put("/tls/key", pem)
        secrets = ["c2VjcmV0"] + [
            secret for value in self.held("/accounts").values()
            for secret in re.findall(r'"(?:hash|sha256|private_key)":"([^"]+)"', value.decode())]
        self.assertEqual(len(secrets), 6)
        for options in ("", "-w json"):
            for flag in ("", "--show-secrets"):
                shown = self.ctl(f"diff 1 now {options} {flag}")
                if options:
                    shown = "".join(base64.b64decode(one["after"].get("value", "")).decode()
                                    for one in json.loads(shown)["differences"])
                visible = bool(flag)
                self.assertEqual([secret in shown for secret in secrets], [visible] * 6, shown)
                self.assertEqual("--show-secrets" in self.said, not visible)
        for command in (f"undo {good}", f"rollback /tls/ --to {good - 1}"):
            self.assertNotIn("c2VjcmV0", self.ctl(f"{command} --dry-run") + self.said)
            self.assertNotIn("value", self.json(f"{command} --dry-run")["plan"]["differences"][0]["before"])
            plan = self.json(f"{command} --dry-run --show-secrets")["plan"]
            self.assertEqual(base64.b64decode(plan["differences"][0]["before"]["value"]).decode(),
                             pem)

        self.ctl("accounts disable eve")
        disabled = self.revision()
        self.ctl("accounts remove bob")
        self.ctl(f"accounts remove-key {api_key}")
        self.ctl("accounts password ann --cost 4", given=b"another\n")
        for many in (0, 30):  # The plan itself names only the first 20 keys.
            for number in range(many):
                self.put(f"/a/{number}", "1")
            plan = self.ctl(f"rollback '' --to {good} --dry-run")
            self.assertFalse([secret for secret in secrets if secret in plan + self.said])
            for line in ("Skipped: 6 keys", "users/bob: otherwise a removed user comes back",
                         f"eve: otherwise a disabled user is enabled, ended sessions work again (revision {disabled})",
                         "ann: otherwise an old password works again", f"{api_key}: otherwise a removed API key works again"):
                self.assertIn(line, plan)
        revoked = self.held("/accounts")
        self.assertEqual(len(self.json(f"rollback '' --to {good} --yes")["plan"]["skips"]), 6)
        self.assertEqual((self.held("/accounts"), self.held("/a/")), (revoked, {}))
        self.assertEqual(self.json(f"undo {disabled} --dry-run")["plan"]["revived"], 1)
        self.assertRegex(self.ask(f"undo {disabled}", "yes\n"), r'(?s)"hash":"\(hidden \w+\)".*give revoked access back.*users/eve')
        self.assertNotIn(b"disabled", self.held("/accounts/users/")["eve"])
        self.ctl("snapshot save backup")
        self.ctl("snapshot restore --copy backup --data-dir restored")
        self.assertIn("WARNING: accounts revert to the backup", self.said)

    def test_a_bad_change_is_found_and_reverted(self) -> None:
        self.put("/c/gone", "here")
        good = self.put("/c/limits", "rps 100\nburst 5\n")
        before, began = self.held("/c/"), time.time()
        self.ctl("txn --why 'größer, by 100% '", given=b'\nput /c/limits "rps 1000\\nburst 5\\n"\nput /c/new 1\ndel /c/gone\n')
        self.ctl("put /other 1 --why elsewhere")
        bad, after = good + 1, self.held("/c/")

        self.assertRegex(self.ctl("history /c/"), rf"""^revision {bad}  \d{{4}}-\S+Z  write  from 127\.0\.0\.1\S*
    why: größer, by 100%[ ]
    removed  /c/gone  \(had 4 bytes\)
    changed  /c/limits  \(16 -> 17 bytes\)
    added    /c/new  \(1 byte\)
revision {good} """)
        self.assertIn("history ends here", self.said)
        note = self.json("history /c/")["revisions"][0]["note"]
        self.assertTrue(began - 1 <= note["time_unix_ms"] / 1000 <= time.time(), note)
        self.assertIn("and 2 more keys", self.ctl("history /c/ --limit 1 --keys 1"))
        self.assertRegex(self.paste(self.suggested("Older revisions", self.said), ""), f"^revision {good} ")

        diff = self.ctl(f"diff {good} /c/ --show-secrets")
        self.assertIn(f"--- /c/limits  (revision {good}, 16 bytes)\n+++ /c/limits  (revision {bad}, 17 bytes)\n"
                      "@@ -1,2 +1,2 @@\n-rps 100\n+rps 1000\n burst 5\n", diff)
        self.assertIn("1 key added, 1 changed, 1 removed", self.said)
        then = re.search(rf"revision {good}  (\S+)", self.ctl("history /c/"))[1]
        self.assertEqual(self.ctl(f"diff {then} NOW /c/ --show-secrets"), diff)
        self.assertEqual(self.ctl("diff '0s ago'"), "")

        self.assertIn("+rps 100\n", self.ctl(f"rollback /c/ --to {good} --dry-run --yes --show-secrets"))
        self.assertIn("add --yes", self.ctl(f"rollback /c/ --to {good}", USAGE, b"yes\n"))
        self.assertIn("nothing was changed", self.ask(f"rollback /c/ --to {good}", "\n", USAGE))
        self.assertEqual(self.revision(), bad + 1)
        output = self.ask(f"rollback /c/ --to {then} --why 'too much'", " Yes\n")
        self.assertIn(f"Done, as revision {bad + 2}: 1 key added, 1 changed, 1 removed.", output)
        self.assertEqual((self.held("/c/"), self.held("/other")), (before, {"": b"1"}))
        self.assertRegex(self.ctl("history /c/"), f"rollback to {good} .*\n    why: too much")
        self.assertIn("No key has to be changed", self.ctl(f"rollback /c/ --to {good}"))

        for expected in (after, before):
            output = self.paste(self.suggested("To revert", output))
            self.assertEqual(self.held("/c/"), expected)
        self.assertIn(f"undo of {bad + 3}", self.ctl("history /c/ --limit 1"))

    def test_a_time_before_the_first_write_is_refused(self) -> None:
        self.put("/c/limits", "200")
        for option in ("--dry-run", "--yes"):
            self.assertIn("only deletes keys", self.ctl(f"rollback /c/ --to 10m {option}", REFUSED))
        self.assertEqual(self.held("/c/"), {"limits": b"200"})
        self.ctl("rollback /c/ --to 1 --yes")
        self.assertEqual(self.held("/c/"), {})

    def test_json_one_key_and_accept(self) -> None:
        self.put("/k2", "old")
        old = self.put("/k", "old")
        self.put("/k2", "new")
        self.ctl("del /k --why unused")
        (last, _) = self.json("history /k --one-key")["revisions"]
        self.assertEqual((last["note"]["why"], last["keys"][0]["key"], last["keys"][0]["deleted"]),
                         ("unused", b64("/k"), True))
        (difference,) = self.json(f"diff {old} /k --one-key --show-secrets")["differences"]
        self.assertEqual((difference["before"]["value"], difference["after"]), (b64("old"), None))
        self.assertFalse(self.json(f"rollback /k --one-key --to {old} --dry-run")["changed"])
        done = self.json(f"rollback /k --one-key --to {old} -y")
        self.assertEqual((done["revision"], done["tally"]["added"]), (self.revision(), 1))
        self.assertEqual(self.held("/k"), {"": b"old", "2": b"new"})
        self.paste(done["take_back"])
        self.assertEqual(self.held("/k"), {"2": b"new"})
        self.assertEqual(self.json("accept /k --why looked")["header"]["revision"], self.revision())
        self.assertRegex(self.ctl("history --limit 1"), "  accept  .*\n    why: looked")

    def test_a_diff_has_all_its_pages(self) -> None:
        first = self.revision()
        for block in range(11):
            self.call("kv/txn", success=[{"request_put": {"key": b64(f"/p/{block}.{i}")}} for i in range(100)])
        keys = [one["key"] for one in self.json(f"diff {first}")["differences"]]
        self.assertEqual((len(keys), len(set(keys))), (1100, 1100))
        plan = self.ctl(f"rollback /p/ --to {first} --dry-run")
        self.assertEqual(self.paste(self.suggested("And 1080 more keys", plan), "").count("  /p/"), 1100)

    def test_across_a_compaction_and_to_the_future(self) -> None:
        first, second, third = (self.put("/k", value) for value in "123")
        self.call("kv/compaction", revision=second)
        for line in (f"rollback /k --to {first} -y", f"undo {second} -y", f"diff {first}", "rollback /k --to 1h -y"):
            self.assertRegex(self.ctl(line, REFUSED), "compacted|begins|oldest revision")
        for line in ("rollback /k --to 999 -y", "undo 999 -y", f"diff {second} 999",
                     "rollback /k --to 2999-01-01T00:00Z -y"):
            self.assertRegex(self.ctl(line, REFUSED), "future|yet")
        for line in ("rollback /k --resume -y", "rollback /k --abandon"):
            self.ctl(line, REFUSED)
        self.assertEqual(self.revision(), third)
        self.ctl("history")
        self.assertIn(f"Revision {second} is the oldest", self.said)
        self.ctl(f"rollback /k --to {second} -y")
        self.assertEqual(self.held("/k"), {"": b"2"})

    def test_writes_after_the_preview_are_not_overwritten(self) -> None:
        good, bad = self.put("/c/a", "good"), self.put("/c/a", "bad")
        for key in ("/c/a", "/c/unseen"):
            output = self.ask(f"rollback /c/ --to {good}", "y\n", REFUSED, lambda: self.put(key, "mended"))
            self.assertRegex(output.split("Type yes")[1], f"(?s){key}.*nothing was changed")
        output = self.ctl(f"undo {bad} -y", REFUSED)
        self.assertRegex(output, f"/c/a was changed since, in revision {bad + 1} .* from 127")
        self.assertEqual(self.held("/c/"), {"a": b"mended", "unseen": b"mended"})
        self.paste(self.suggested("later changes too", output))
        self.assertEqual(self.held("/c/"), {"a": b"good", "unseen": b"mended"})

    def test_leases_are_left_alone(self) -> None:
        dead, live = (self.call("lease/grant", TTL=600)["ID"] for _ in range(2))
        self.put("/s/lock", "held", lease=dead)
        then = self.put("/s/plain", "old")
        self.call("lease/revoke", ID=dead)
        self.put("/s/service", "up", lease=live)
        self.put("/s/plain", "new")
        self.assertRegex(self.ctl("history /s/"), "(?s)with a lease.*end of a lease")
        self.assertIn("Skipped: 2 keys.\n    /s/lock: it has or had a lease", self.ctl(f"rollback /s/ --to {then} -y"))
        self.assertEqual(self.held("/s/"), {"plain": b"old", "service": b"up"})

    def test_large_and_binary_values(self) -> None:
        half, blob = "x" * (MIB // 2), bytes(range(256)) * 4096
        self.put("/v/blob", blob)
        then, before = self.put("/v/line", f"{half}old{half}"), self.held("/v/")
        self.put("/v/blob", "text")
        self.put("/v/line", f"{half}new{half}")
        self.put("/v/lines", "line\n" * (MIB // 5))
        output = self.ctl(f"rollback /v/ --to {then} -y --show-secrets")
        self.assertLess(len(output), 4000)
        for words in (hashlib.sha256(blob).hexdigest(), "xnewx", "xoldx", "more lines]"):
            self.assertIn(words, output)
        self.assertEqual(self.held("/v/"), before)

    def test_hostile_text_is_escaped_and_every_command_can_be_pasted(self) -> None:
        hostile = "\x1b[2J\x9b\u202e\r\n<img src=x onerror=alert(1)>"
        for prefix in (f"/{hostile}/", "/it's $(touch made) `x` \\ *!/", "--yes", "-", "++", "~", "status"):
            with self.subTest(ascii(prefix)):
                then, word = self.put(prefix + "k", "good"), shlex.quote(prefix)
                self.ctl(f"put --why {shlex.quote(hostile)} -- {shlex.quote(prefix + 'k')} {shlex.quote(hostile)}")
                shown = ""
                for line in ("history", "-w json history", f"diff {then} now", f"rollback --to {then} -y"):
                    shown += self.ctl(f"{line} -- {word}") + self.said
                self.assertIn(r"\x1b[2J\xc2\x9b\xe2\x80\xae\x0d\x0a<img src=x onerror=alert(1)>", shown)
                self.assertEqual({c for c in shown if unicodedata.category(c)[0] == "C"}, {"\n"})
                self.assertEqual(self.held(prefix + "k"), {"": b"good"})
                self.paste(self.suggested("To revert", shown))
                self.assertEqual(self.held(prefix + "k"), {"": hostile.encode()})
        self.assertFalse((self.folder / "made").exists())

    def test_a_user_of_one_prefix(self) -> None:
        then = self.put("/theirs/k", "old")
        theirs = self.put("/theirs/k", "private")
        for line in ("user add root:sesame-r", "user add deploy:sesame-d", "role add app", "user grant-role deploy app",
                     "role grant-permission app readwrite /app/ --prefix", "auth enable", f"{DEPLOY} put /app/k 1"):
            self.ctl(line)
        self.write("password", b"sesame-d")
        output = self.ctl(f"--endpoints {self.endpoints} --user deploy --password-file password "
                          f"rollback /app/ --to {then} -y", ENDPOINTS=self.address())
        back = self.suggested("To revert", output)
        self.assertIn(f"--endpoints {self.endpoints} --user deploy --password-file password undo", back)
        self.paste(back)
        self.assertEqual([(one["note"]["kind"], one["note"]["user"])
                          for one in self.json(f"{DEPLOY} history /app/")["revisions"]],
                         [("undo", "deploy"), ("rollback", "deploy"), ("write", "deploy")])
        self.assertIn("  by deploy  ", self.ctl(f"{ROOT} history"))
        self.assertIn("--user deploy undo", self.ctl(f"{DEPLOY} rollback /app/ --to {then} -y"))
        self.ctl(f"{DEPLOY} accept /app/")
        self.assertNotIn("denied", self.ctl(f"{DEPLOY} status"))
        for line in ("history", "history /theirs/", f"diff {then} /theirs/", f"rollback /theirs/ --to {then} -y",
                     f"rollback /app --to {then} -y", f"undo {theirs} -y", "accept /theirs/"):
            output = self.ctl(f"{DEPLOY} {line}", REFUSED)
            self.assertIn("permission denied", output)
            self.assertNotIn("private", output)
        self.assertIn("--user NAME", self.ctl("history /app/", REFUSED))
        self.assertIn("authentication failed", self.ctl("--user deploy:sesame-x history /app/", REFUSED))


class OtherSetups(Changes):
    def test_the_survivor_of_three_reports_the_history_and_its_age(self) -> None:
        self.serve(3)
        then = self.put("/k", "good")
        self.put("/k", "bad")
        self.ctl("history")
        self.assertNotIn("quorum", self.said)
        for member in self.members[:2]:
            member.kill()
        for line, words in (("history", "(4 -> 3 bytes)"), (f"diff {then} --show-secrets", "+bad"),
                            (f"rollback /k --to {then} --dry-run --show-secrets", "+good")):
            self.assertIn(words, self.ctl(line))
            self.assertRegex(self.said, r"no quorum.* age=\d")
        for line in (f"rollback /k --to {then} -y", "accept /k"):
            self.assertIn("no leader", self.ctl(f"{line} --timeout 1s", UNAVAILABLE))

    def test_a_rollback_skips_what_a_client_of_another_member_mirrors_as_credentials(self) -> None:
        first, *_, last = self.serve(3).split(",")
        self.put("/c/setting", "good")
        good = self.put("/c/tokens/ann", "1")
        self.write("agent.json", json.dumps({"endpoints": [first], "listen": [{"address": self.address()}], "prefixes": [
            {"prefix": "/c/tokens/", "policy": "fail-closed", "max_age": "1h", "memory_only": True}]}).encode())
        self.spawn("holdfast-agent --config agent.json")
        eventually(lambda: "/c/tokens/" in self.ctl("clients"), "the agent's report")
        self.ctl("del /c/tokens/ann")
        self.put("/c/setting", "bad")
        self.assertIn("/c/tokens/ann: otherwise", self.ctl(f"rollback /c/ --to {good} -y", ENDPOINTS=last))
        self.assertEqual(self.held("/c/"), {"setting": b"good"})

    def test_an_etcd_endpoint_is_named_and_skipped(self) -> None:
        etcd = self.serve(program="etcd")
        for line in ("history", "diff 1", "rollback /k --to 1 -y", "undo 1 -y", "accept /k"):
            self.assertIn("it is etcd", self.ctl(line, REFUSED))
        self.ctl("put k v --why unheard")
        self.assertEqual((len(self.ctl("status").splitlines()), self.said), (2, ""))
        self.endpoints = f"{etcd},{self.address()},{self.serve()}"
        self.ctl(f"undo {self.put('/k', 'v')} -y")
        self.assertEqual(self.held("/k"), {})

    def test_with_tls(self) -> None:
        self.serve(program="holdfastd --auto-tls", scheme="https")
        self.assertIn("certificate", self.ctl("history", UNAVAILABLE))
        self.ctl("--insecure-skip-tls-verify put /k v --why secured")
        self.paste(self.suggested("To revert", self.ctl("--insecure-skip-tls-verify undo 2 -y")))
        self.assertRegex(self.ctl("--insecure-skip-tls-verify history"), "(?s)undo of 3.*undo of 2.*why: secured")

    def test_through_an_agent(self) -> None:
        place = self.address()
        self.write("agent.json", json.dumps({"endpoints": [self.serve()], "listen": [{"address": place}],
                                             "disk_dir": str(self.folder / "disk"),
                                             "prefixes": [{"prefix": "/c/"}]}).encode())
        agent = self.spawn("holdfast-agent --config agent.json")
        read_until(agent.stderr.fileno(), "ready to serve")
        self.endpoints = place
        self.ctl("put /c/k v --why 'größer'")
        self.ctl("undo 2 -y")
        self.assertRegex(self.ctl("history /c/"), "(?s)undo of 2.*why: größer")

    def test_wrong_usage_names_its_cause(self) -> None:
        for line, words in {
            "rollback /k": "needs --to", "rollback --to 5": "PREFIX", "rollback /k --to now": "cannot roll back to now",
            "rollback /k --to '2025-11-18 11:20'": "no time zone", "rollback /k --to 10m ago": "put quotes around",
            "rollback /k --to 5 --resume": "excludes", "rollback /k --abandon --dry-run": "excludes",
            "rollback '' --one-key --to 5": "key is missing", "undo 0": "out of range", "undo 10m": "whole number",
            "diff /k": "not a revision or a time", "diff 5 nwo": "diff FROM now PREFIX",
            "diff /k --to 5": "holdfastctl diff 5 /k", "diff /k 5 7": "holdfastctl diff 5 7 /k",
            "diff 5 /k --to=7": "holdfastctl diff 5 7 /k", "diff 5 --to 7 /k": "holdfastctl diff 5 7 /k",
            "rollback 5 /k": "holdfastctl rollback /k --to 5", "rollback /k 10m": "holdfastctl rollback /k --to 10m",
            "diff 5 2025/11/18": "not a revision or a time",
            "history --limit 1001": "1 to 1000", "accept": "PREFIX", f"put k v --why {'ö' * 129}": "258 bytes",
            "del k --why \udcff": "UTF-8", "undo 5 -y --why --dry-run": "has no value",
            "undo 5 --why= /k": "it is empty",
        }.items():
            with self.subTest(ascii(line)):
                self.assertIn(words, self.ctl(line, USAGE))
        for line in ("history", "undo 5 -y", "accept /k"):
            self.assertIn("no endpoint could serve", self.ctl(line, UNAVAILABLE))


if __name__ == "__main__":
    main()
