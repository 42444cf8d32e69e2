#!/usr/bin/env python3
"""Tests every holdfastctl command that calls a server, with a dead and an unresponsive endpoint."""

import re
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

from agent.agents import ENVIRONMENT, holdfastctl, main, run
from harness.waiting import PATIENCE
from recovery.operators import UNAVAILABLE, OperatorTest

# These commands need no server, except for `watch`, which is meant to wait for one, and for
# `cluster start`, which first needs ssh.
LEFT_OUT = ("cache", "certs", "snapshot status", "snapshot restore", "backup verify", "backup list",
            "snapshot drill", "store undo", "watch", "cluster install", "cluster restore", "cluster start")
ARGUMENTS = {
    "get": "k", "put": "k v", "del": "k", "history": "k", "diff": "1", "rollback": "k --to 1 --yes",
    "undo": "2 --yes", "accept": "k", "move-leader": "1", "compact": "1", "backup": "backups",
    "snapshot save": "file", "migrate": "--from SELF", "member add": "n --peer-urls http://127.0.0.1:1",
    "member update": "1 --peer-urls http://127.0.0.1:1", "member replace": "1", "member remove": "1",
    "member promote": "1", "member demote": "1", "user add": "u:password", "user delete": "u",
    "user passwd": "u --new-user-password password", "user get": "u", "user grant-role": "u r",
    "user revoke-role": "u r", "role add": "r", "role delete": "r", "role get": "r",
    "role grant-permission": "r read k", "role revoke-permission": "r k", "auth end-tokens": "u",
    "auth limit user": "u --max-age 1h", "auth limit role": "r --max-age 1h",
    "auth recover": "--new --request request --new-user-password-file password",
    "auth token": "--user u:password", "accounts add": "u --no-password", "accounts import": "users",
    "accounts password": "u --no-password", "accounts scopes": "u --scopes read",
    "accounts fields": "u --field a=1",
    "accounts remove-key": "0123456789abcdef", "accounts remove-signer": "0123456789abcdef",
    "apply": "/k/ source.env --yes", "export": "/k/ exported", "canary": "/k/ --check true",
    "rule set": "/k/ --staged", "rule remove": "/k/", "rollout halt": "/k/", "rollout next": "/k/",
    "rollout push": "/k/ --why now", "rollout confirm": "/k/", "rule limit": "/k/ --max-keys 1",
    "store keep": "1.1.0", "service add": "certs s --read /k/", "service remove": "certs s",
    "cluster add": "certs b=127.0.0.2", "cluster replace": "certs a b=127.0.0.2",
    "cluster record": "certs --wait 1s",
    **{f"accounts {name}": "u" for name in ("disable", "enable", "end-sessions", "key", "remove", "show")},
}
HASH = "$2b$04$38Li2XCJlgJGBlAroeRz6.FNGSnUGQKbHcM/d/48ynSQX2mGCs0RW"


def commands(above: str = "") -> list[str]:
    """Returns the commands that --help lists, so that a new command is tested automatically."""
    listed = holdfastctl(*above.split(), "--help").partition("Subcommands:\n")[2].partition("\n\n")[0]
    below = [f"{above} {name}".strip() for name in re.findall(r"(?m)^  (\S+)", listed)]
    own = [above] if not below or above == "backup" else []
    return own + [command for one in below if one not in LEFT_OUT for command in commands(one)]


class Endpoints(OperatorTest):
    def unresponsive(self) -> str:
        """Returns an address at which the kernel accepts connections, but no process reads them."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0), backlog=1000))
        return "127.0.0.1:%d" % listener.getsockname()[1]

    def check_all_give_up(self, endpoint: str) -> None:
        self.maxDiff = None
        holdfastctl("certs", "init", self.folder / "certs", "a=127.0.0.1")
        (self.folder / "password").write_text("password")
        (self.folder / "source.env").write_text("k=v")
        (self.folder / "users").write_text(f"u:{HASH}\n")

        def attempt(command: str):
            words = f"{command} {ARGUMENTS.get(command, '')}".replace("SELF", endpoint).split()
            return subprocess.run(["holdfastctl", "--endpoints", endpoint, "--timeout=300ms", *words],
                                  input="\nput k v\n", cwd=self.folder, env=ENVIRONMENT, text=True,
                                  capture_output=True, timeout=PATIENCE, check=False)

        names = commands()
        self.assertGreater(len(names), len(ARGUMENTS))
        with ThreadPoolExecutor(4) as pool:
            ends = {name: (done.returncode, done.stderr) for name, done in zip(names, pool.map(attempt, names))}
        self.assertEqual({name: end for name, end in ends.items() if end[0] != UNAVAILABLE}, {})

    def test_each_command_gives_up_on_a_dead_endpoint(self):
        self.check_all_give_up(self.address())

    def test_each_command_gives_up_on_an_unresponsive_endpoint(self):
        self.check_all_give_up(self.unresponsive())

    def test_writes_fail_over_to_the_next_endpoint(self):
        self.start_store(1)
        for number, first in enumerate((self.address(), self.unresponsive())):
            for words in (f"role add r{number}", f"user add u{number}:password", "compact --all", "alarm list"):
                done = run("holdfastctl", f"--endpoints={first},{self.member.client}", "--timeout=4s", *words.split())
                self.assertEqual(done.returncode, 0, done)


if __name__ == "__main__":
    main()
