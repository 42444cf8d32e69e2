#!/usr/bin/env python3
"""Tests holdfastctl apply and export against real members.

files_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import base64
import json
import random

from ctl.changes_base import Changes
from ctl.shell import ANN, REFUSED, ROOT, UNAVAILABLE, USAGE, main
from harness.seed import SEED

NOT_FOUND, MAYBE_COMMITTED = 1, 4


class Files(Changes):
    def tree(self, name, files):
        (self.folder / name).mkdir(exist_ok=True)
        for path, content in files.items():
            (self.folder / name / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name / path).write_bytes(content)

    def test_only_differences_are_written_in_one_revision_that_undo_reverts(self):
        self.serve(3)
        for key in ("same", "old", "extra"):
            self.put("/c/" + key, "1")
        self.put("/c-other", "1")
        before, start = self.held("/c"), self.revision()
        self.tree("conf", {"same": b"1", "old": b"2", "sub/new": b"3", ".git/HEAD": b"x"})
        output = self.ctl("apply /c/ conf --dry-run --show-secrets")
        self.assertIn("-1\n+2\n", output)
        self.assertIn("removed only with --prune: 1 key", output)
        self.assertIn("add --yes", self.ctl("apply /c/ conf", USAGE))
        self.ask("apply /c/ conf", "no\n", USAGE)
        self.assertEqual(self.revision(), start)

        output = self.ctl("apply /c/ conf --prune --yes --why 'commit é1'")
        self.assertEqual(self.held("/c/"), {"same": b"1", "old": b"2", "sub/new": b"3"})
        [revision] = self.json("history /c --limit 1")["revisions"]
        self.assertEqual((revision["revision"], revision["count"], revision["note"]["why"]),
                         (start + 1, 3, "commit é1"))
        self.assertFalse(self.json("apply /c/ conf --prune --yes")["changed"])
        self.assertEqual(self.revision(), start + 1)
        self.paste(self.suggested("To revert", output))
        self.assertEqual(self.held("/c"), before)

    def test_values_are_shown_only_at_a_terminal_or_on_request(self):
        self.serve()
        self.tree("conf", {"password": b"hunter"})
        self.assertIn("add     /c/password\n", self.ctl("apply /c/ conf --dry-run"))
        self.assertIn("--show-secrets", self.said)
        self.assertIn("+hunter", self.ctl("apply /c/ conf --dry-run --show-secrets"))
        self.assertIn("+hunter", self.ask("apply /c/ conf", "no\n", USAGE))
        self.assertNotIn("hunter", self.ask("apply /c/ conf --keys-only", "no\n", USAGE))
        shown = self.json("apply /c/ conf --dry-run --show-secrets")
        self.assertEqual(base64.b64decode(shown["differences"][0]["after"]["value"]), b"hunter")
        self.assertNotIn("masked", shown)
        hidden = self.json("apply /c/ conf --yes")
        self.assertEqual(hidden["differences"][0]["after"], {"size": 6, "mod_revision": 0})
        self.assertTrue(hidden["masked"])
        self.tree("conf", {"password": b"other"})
        self.assertNotRegex(self.ctl("apply /c/ conf --yes") + self.said, "hunter|other")

    def test_what_was_confirmed_is_not_applied_over_a_newer_write(self):
        self.serve()
        self.tree("conf", {"a": b"1"})
        output = self.ask("apply /c/ conf --prune", "yes\n", REFUSED, lambda: self.put("/c/b", "1"))
        self.assertIn("has changed meanwhile", output)
        self.assertEqual(self.held("/c/"), {"b": b"1"})
        self.tree("conf", {"b": b"1"})
        self.ask("apply /c/ conf", "yes\n", REFUSED, lambda: self.ctl("del /c/b"))
        self.assertEqual(self.held("/c/"), {})

    def test_accept_works_even_if_no_key_differs(self):
        self.serve()
        self.tree("conf", {"a": b"1"})
        for _ in range(2):
            self.ctl("apply /c/ conf --yes --accept")
        self.assertEqual([one["note"]["kind"] for one in self.json("history /c/")["revisions"]],
                         ["accept", "accept", "write"])

    def test_an_empty_missing_or_broken_source_changes_nothing(self):
        self.serve()
        self.put("/c/a", "1")
        self.tree("empty", {})
        self.write("empty.yaml", b"# nothing\n")
        self.write("broken.env", b"A=1\nB\n")
        self.write("plain.conf", b"a")
        for source, cause in (("empty", "--allow-empty"), ("empty.yaml", "--allow-empty"),
                              ("- --format json", "--allow-empty"), ("missing", "No such file"),
                              ("''", "it is empty"), ("broken.env", "broken.env: line 2"),
                              ("plain.conf", "--format"), ("/dev/zero --format env", "/dev/zero")):
            self.assertIn(cause, self.ctl(f"apply /c/ {source} --prune --yes", USAGE))
        self.assertIn("slash", self.ctl("apply /c empty --prune --yes --allow-empty", USAGE))
        self.assertEqual(self.held("/c/"), {"a": b"1"})
        self.ctl("apply /c/ empty --prune --yes --allow-empty")
        self.assertIn("no keys", self.ctl("export /c/ out", NOT_FOUND))

    def test_new_files_of_an_export_are_private(self):
        self.serve()
        self.put("/c/key", "secret")
        self.put("/c/page", "new")
        self.tree("dir", {"page": b"old"})
        (self.folder / "dir/page").chmod(0o644)
        self.ctl("export /c/ dir --overwrite")
        self.ctl("export /c/ all.json")
        modes = [(self.folder / name).stat().st_mode & 0o777 for name in ("dir/key", "all.json", "dir/page")]
        self.assertEqual(modes, [0o600, 0o600, 0o644])

    def test_a_rule_keeps_the_options_that_are_omitted(self):
        self.serve()
        first = self.json("rule set /c/ --staged --services web --tolerate 2 --watch-time 1m")["rule"]
        second = self.json("rule set /c/ --staged --step-time 7s")["rule"]
        self.assertEqual(second, {**first, "step_ms": 7000})
        self.assertEqual(self.json("rule set /c/ --staged --services all")["rule"], {**second, "services": []})

    def test_export_and_apply_are_the_identity(self):
        rng = random.Random(SEED)
        self.serve()
        for number, destination in enumerate(("dir", "a.json", "a.yml", "a.toml", ".env", "consul")):
            for _ in range(30):
                text = "".join(rng.choices("a0 '\"\\\n\r#$é", k=rng.randrange(9)))
                self.put(f"/{number}/d{rng.randrange(3)}/k{rng.randrange(99)}",
                         rng.randbytes(9) if destination in ("dir", "consul") else text)
            options = "--format consul" if destination == "consul" else ""
            self.ctl(f"export /{number}/ {destination} {options}")
            self.assertIn("--overwrite", self.ctl(f"export /{number}/ {destination} {options}", USAGE))
            self.ctl(f"apply /copy/ {destination} {options} --prune --yes")
            self.assertEqual(self.held("/copy/"), self.held(f"/{number}/"), destination)

    def test_ten_thousand_files_are_one_revision_and_too_much_is_refused_whole(self):
        self.serve(3)
        self.tree("conf", {f"{i % 100}/{i}.conf": b"x" * 100 for i in range(10_000)})
        start = self.revision()
        self.assertIn("10000 keys added", self.ctl("apply /c/ conf --yes"))
        self.assertEqual((self.revision(), len(self.held("/c/"))), (start + 1, 10_000))
        for size in (1700 << 10, 8 << 20):
            self.tree("conf", {"large": b"x" * size})
            self.assertIn("--max-request-bytes", self.ctl("apply /c/ conf --yes", REFUSED))
        self.tree("few", {"a": b"1"})
        self.assertIn("unless you add --accept", self.ctl("apply /c/ few --prune --dry-run --keys-only"))
        self.ctl(f"undo {start + 1} /c/ --yes")
        self.assertEqual(self.held("/c/"), {})

    def test_a_change_too_large_for_one_revision_is_batched_on_request(self):
        self.serve()
        self.put("/c/old", "1")
        start = self.revision()
        lines = "".join(f"k{i}={i}\n" for i in range(25_000))
        self.write("many.env", lines.encode())
        self.assertIn("--in-batches", self.ctl("apply /c/ many.env --yes", REFUSED))
        self.write("huge.env", f"{lines}z={'x' * (2 << 20)}".encode())
        self.assertIn("leave out /c/z,", self.ctl("apply /c/ huge.env --yes --in-batches", REFUSED))
        self.assertEqual(self.revision(), start)

        output = self.ctl("apply /c/ many.env --yes --in-batches")
        self.assertIn("This takes 3 revisions", output)
        self.assertIn(f"in 3 batches, from revision {start + 1} to {start + 3}", output)
        self.assertEqual(self.held("/c/"), {f"k{i}": b"%d" % i for i in range(25_000)} | {"old": b"1"})
        self.write("few.env", b"old=1")
        prune = "apply /c/ few.env --prune --yes --in-batches"
        self.assertIn("would hide this mass deletion", self.ctl(prune, REFUSED))
        self.paste(self.suggested("To revert", output))
        self.assertEqual(self.held("/c/"), {"old": b"1"})
        self.ctl("apply /c/ many.env --yes --in-batches --retry")
        self.assertIn("25000 removed", self.ctl(prune + " --accept"))

        files = {name: name.encode() * (500 << 10) for name in "abcde"}
        self.tree("large", files)
        self.assertEqual(len(self.json("apply /l/ large --yes --in-batches")["batches"]), 3)
        self.assertEqual(self.held("/l/"), files)

    def test_a_batch_that_fails_leaves_a_change_that_can_be_finished(self):
        self.serve()
        self.ctl("rule set /c/staged/ --staged")
        self.tree("conf", {"a": b"x" * (1 << 20), "staged/b": b"1"})
        output = self.ctl("apply /c/ conf --yes --in-batches", MAYBE_COMMITTED)
        self.assertIn("partly done, with at least 1 of 2 batches", output)
        self.assertEqual(list(self.held("/c/")), ["a"])
        self.tree("conf", {"a": b"y" * (1 << 20)})
        again = self.ctl("apply /c/ conf --yes --in-batches --keys-only -w json", MAYBE_COMMITTED)
        result = json.loads(again[again.index("{"):again.rindex("}") + 1])
        self.assertEqual((result["partly_done"], result["batches"]), (True, [self.revision()]))
        self.assertIn("1 key added", self.ctl("apply /c/ conf --yes --in-batches --push now"))
        self.paste(self.suggested("its own batches", output))
        self.assertEqual(self.held("/c/"), {})

    def test_on_a_staged_prefix_it_proposes_and_a_reverted_source_wins(self):
        self.serve()
        self.put("/c/a", "1")
        self.ctl("rule set /c/ --staged")
        self.write("new.env", b"a=2\nb=2")
        self.write("old.env", b"a=1")
        self.assertIn("Proposed as rollout", self.ctl("apply /c/ new.env --yes --no-wait"))
        self.assertIn("whole source", self.ctl("apply /c/ old.env --prune --yes"))
        self.assertEqual(self.held("/c/"), {"a": b"1"})
        self.assertNotIn("trying", self.ctl("rollout status"))
        self.ctl("apply /c/ new.env --yes --push fire")
        self.assertEqual(self.held("/c/"), {"a": b"2", "b": b"2"})

    def test_a_source_that_includes_a_staged_prefix_wins_too(self):
        self.serve()
        self.tree("old", {"top": b"1", "web/a": b"1"})
        self.tree("new", {"top": b"1", "web/a": b"2"})
        self.tree("both", {"top": b"2", "web/a": b"1"})
        self.tree("other", {"more": b"1"})
        self.ctl("apply /c/ old --yes")
        self.ctl("rule set /c/web/ --staged")
        self.assertIn("Proposed as rollout", self.ctl("apply /c/ new --yes --staged --no-wait"))
        self.assertIn("apply that prefix by itself", self.ctl("apply /c/ both --yes", REFUSED))
        self.ctl("apply /c/ other --yes")
        self.assertIn("whole source", self.ctl("apply /c/ old --yes"))
        self.assertNotIn("trying", self.ctl("rollout status"))
        self.assertEqual(self.held("/c/"), {"more": b"1", "top": b"1", "web/a": b"1"})

    def test_a_source_that_is_too_large_for_one_proposal_takes_a_change_back(self):
        self.serve()
        self.tree("conf", {"a": b"1", "large1": b"x" * 900_000, "large2": b"x" * 900_000})
        self.ctl("apply /c/ conf --yes --in-batches")
        self.ctl("rule set /c/ --staged")
        self.tree("conf", {"a": b"2"})
        self.ctl("apply /c/ conf --yes --prune --no-wait")
        self.tree("conf", {"a": b"1"})
        self.ctl("apply /c/ conf --yes --prune")
        self.assertNotIn("trying", self.ctl("rollout status"))
        self.assertEqual(sorted(self.held("/c/")), ["a", "large1", "large2"])

    def test_a_revoked_account_comes_back_only_on_request(self):
        self.serve()
        self.write("password", b"correct horse")
        self.ctl("accounts add ann --cost 4 --new-user-password-file password")
        self.ctl("export /accounts/ out")
        self.ctl("accounts disable ann")
        self.ctl("apply /accounts/ out --yes", REFUSED)
        self.put("/other", "1")
        self.ctl("compact --all")  # The history no longer shows the revocation.
        for how in "--yes", "--dry-run":
            self.ctl(f"apply /accounts/ out {how}", REFUSED)
            self.assertRegex(self.said, "restores access that was revoked.*\n.*/accounts/users/ann")
        self.ctl("apply /accounts/ out --yes --retry")

    def test_keys_that_expire_are_left_alone(self):
        self.serve()
        self.put("/c/kept", "1")
        self.ctl("put /c/ended 1 --ttl 1h")
        self.ctl("export /c/ out")
        self.assertIn("skipped 1 key with a lease or an expiry", self.said)
        self.ctl("del /c/ --prefix")
        self.write("out/shadowed", b"file")
        for key in "new", "shadowed":
            self.ctl(f"put /c/{key} live --ttl 1h")
        self.ctl("apply /c/ out --prune --yes")
        self.assertIn("skipped 1 key of the source, such as /c/shadowed", self.said)
        self.assertEqual(self.held("/c/"), {"kept": b"1", "new": b"live", "shadowed": b"live"})
        self.assertIn("expires", self.ctl("get /c/shadowed -w json"))
        self.assertIn("No key has to be changed", self.ctl("apply /c/ out --permanent-only --yes"))

    def test_it_needs_only_the_prefix_and_can_keep_values_out_of_a_log(self):
        self.serve()
        self.enable()
        self.write("a.env", b"password=sesame")
        self.assertIn("add     app/password\n", self.ctl(f"{ANN} apply app/ a.env -y --keys-only"))
        self.assertIn("denied", self.ctl(f"{ANN} apply other/ a.env -y --keys-only", REFUSED))
        self.assertEqual(self.json(f"{ROOT} export app/ out")["keys"], 2)

    def test_without_a_quorum_it_exports_on_request_and_applies_nothing(self):
        self.serve(3)
        self.put("/c/a", "1")
        self.endpoints = self.endpoints.split(",")[-1]
        for member in self.members[:-1]:
            member.kill()
        self.assertEqual(self.ctl("export /c/ - --format env --consistency stale"), "a='1'\n")
        self.write("a.env", b"a=2")
        process = self.spawn(f"holdfastctl --endpoints {self.endpoints} --timeout 1s "
                             "apply /c/ a.env --yes")
        self.assertEqual(process.wait(), UNAVAILABLE)


if __name__ == "__main__":
    main()
