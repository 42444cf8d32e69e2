#!/usr/bin/env python3
"""Tests holdfastctl as scripts and hurried operators use it: with older syntax, pipes and typos."""

import subprocess

from ctl.changes_base import Changes, b64
from ctl.shell import REFUSED, USAGE, main
from harness.waiting import PATIENCE


class EverydayUse(Changes):
    def setUp(self) -> None:
        super().setUp()
        self.serve()

    def bash(self, script: str, code: int = 0) -> str:
        self.write("script", script.encode())
        shell = self.spawn("setsid bash -eo pipefail script", {"HOLDFAST_ENDPOINTS": self.endpoints},
                           stderr=subprocess.STDOUT)
        output = shell.communicate(timeout=PATIENCE)[0].decode()
        self.assertEqual(shell.returncode, code, output)
        return output

    def test_member_add_serves_scripts_that_parse_it_and_scripts_that_run_it(self) -> None:
        add = f"holdfastctl member add d --learner --peer-urls http://{self.address()} 2>/dev/null"
        self.bash(f"id=$({add} | awk '/^#Member/ {{print $2}}'); holdfastctl member remove $id")
        remove = "; holdfastctl member remove $(holdfastctl member list | awk -F, '/unstarted/ {print $1}')"
        for run in (f'eval "$({add})"', f"{add} | cat > d.env; . ./d.env",
                    f"{add} > d.env; grep -q '^#Member' d.env; . ./d.env"):
            self.assertRegex(self.bash(f"{run}; echo $HOLDFAST_NAME{remove}"), r"\Ad\nMember .* removed")
        self.assertRegex(self.bash(add), r"\A#Member +\w+ added to cluster +\w+\n")

    def test_a_variable_that_would_be_ignored_is_refused(self) -> None:
        for name in "ENDPOINTS CACERT CERT KEY USER PASSWORD PASSWORD_FILE TOKEN_FILE".split():
            for blank in "''", "$' \\r'":
                self.assertIn(f"HOLDFAST_{name} is empty", self.bash(f"HOLDFAST_{name}={blank} holdfastctl put k v", USAGE))
        for name in "HOLDFAST_ENDPOINT", "holdfast_endpoints", "HOLDFASTCTL_ENDPOINTS", "ETCDCTL_ENDPOINTS":
            script = f"export {name}=$HOLDFAST_ENDPOINTS; unset HOLDFAST_ENDPOINTS; holdfastctl"
            self.assertIn(f"does not read the environment variable {name}", self.bash(f"{script} get k", USAGE))
            self.bash(f"{script} --endpoints {self.endpoints} get k", 1)
        self.bash(f"HOLDFAST_ENDPOINTS= holdfastctl --endpoints {self.endpoints} get k", 1)
        self.bash("mkdir empty; HOLDFAST_ENDPOINTS= holdfastctl cache verify empty", 1)

    def test_hexadecimal_numbers_days_and_tables(self) -> None:
        for value in range(2, 18):
            self.put("k", str(value))
        self.assertEqual(self.ctl("get k --rev 0x10 --print-value-only"), "16\n")
        for number in ("0x", "0x1g", "0x-1", "0xffffffffffffffff"):
            self.ctl(f"get k --rev {number}", USAGE)
        self.ctl("get k --consistency bounded=30d --timeout 1d")
        self.ctl("role add r")
        self.assertEqual(self.ctl("auth limit role r --max-age 30d"), "Limit of role r: 720h\n")
        self.assertRegex(self.ctl("member list -w table"), r"\| ID +\| STATUS .*\n.*\n\| \w+ \| started \| m0 ")
        self.assertEqual(self.said, "")
        self.ctl("get k -w table")
        self.assertIn("-w table has no effect", self.said)

    def test_an_empty_variable_deletes_nothing_without_accept(self) -> None:
        revision = self.put("/app/a", "1")
        for words, script in (("del '' --prefix", b""), ("del '' --prefix --staged", b""),
                              ("txn", b'\ndel "" --prefix\n'), ("txn", b'version("k") = "1"\n\n\ndel "" --prefix\n')):
            self.assertIn("--accept", self.ctl(words, USAGE, script))
        self.assertEqual(self.revision(), revision)
        self.assertEqual(self.ctl("del '' --prefix --accept"), "1\n")

    def test_a_prefix_that_matches_nothing_is_refused(self) -> None:
        before, changed = self.put("/app/a", "1"), self.put("/app/a", "2")
        for line, words in ((f"undo {changed} 4", "one at a time"),
                            (f"undo {changed} /ap/", "did not change /ap/"),
                            (f"rollback /ap/ --to {before}", "no changes to /ap/"),
                            (f"rollback '/app/*' --to {before}", "ordinary character")):
            for option in ("--dry-run", "--yes"):
                self.assertIn(words, self.ctl(f"{line} {option}", REFUSED))
        self.assertEqual(self.revision(), changed)
        for line in (f"undo {changed} /app/", f"undo {changed} /app/", f"rollback /app/ --to {before}"):
            self.ctl(line + " --yes")
            self.assertNotIn("warning", self.said)
        for prefix in ("/ap/", "/app/"):
            self.ctl("accept " + prefix)
            self.assertEqual("check its spelling" in self.said, prefix == "/ap/")
        self.ctl("role add r")
        self.ctl("role grant-permission r read '/app/*'")
        self.assertIn("not a wildcard", self.said)

    def test_history_since_a_revision_or_a_time(self) -> None:
        revisions = [self.put("k", str(value)) for value in range(4)]

        def listed(options: str) -> list[int]:
            return [one["revision"] for one in self.json("history " + options)["revisions"]]

        self.assertEqual(listed(f"--since {revisions[2]}"), revisions[:1:-1])
        self.assertEqual(listed("--since 1d"), revisions[::-1])
        self.assertEqual(listed("--since 2200-01-01T00:00Z"), [])
        self.ctl(f"history --since {revisions[1]} --limit 2")
        self.assertIn(f"--since {revisions[1]}", self.suggested("Older revisions", self.said))

    def test_secrets_come_from_pipes(self) -> None:
        self.bash("holdfastctl user add root --new-user-password-file <(echo sesame); holdfastctl auth enable")
        login = "holdfastctl --user root --password-file"
        self.bash(f"{login} <(echo sesame) put k v; echo sesame | {login} /dev/stdin get k")
        self.bash(f"holdfastctl --token-file <({login} <(echo sesame) auth token) get k")
        self.assertIn("did its command fail?", self.bash(f"{login} <(false) get k", USAGE))
        self.assertIn("too much data", self.bash(f"{login} <(yes) get k", USAGE))
        self.assertIn("reads its data", self.bash(f"{login} /dev/stdin put k < <(echo sesame)", USAGE))

    def test_objects_of_kubernetes_come_back_one_in_each_revision(self) -> None:
        for prefix, options, revisions in (("/registry/", "", 30), ("/registry/", "--keys-together", 1),
                                           ("/app/", "--key-by-key", 30), ("/app/", "", 1)):
            for number in range(30):
                self.put(f"{prefix}{number}", "v")
            held = self.held(prefix)
            self.call("kv/deleterange", key=b64(prefix), range_end=b64(prefix + "~"))
            deleted = self.revision()
            self.ctl(f"undo {deleted} --yes {options}")
            self.assertEqual((self.held(prefix), self.revision() - deleted), (held, revisions))
            self.assertEqual("restart the API servers" in self.said, options == "--keys-together")
            self.assertLess(self.said.count("\n"), 5)

    def test_status_fails_on_members_of_different_clusters(self) -> None:
        both = ",".join((self.serve(), self.serve()))
        self.assertIn("belong to different clusters", self.ctl("status", REFUSED, ENDPOINTS=both))


if __name__ == "__main__":
    main()
