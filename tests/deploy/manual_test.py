#!/usr/bin/env python3
"""Checks the man pages against --help, and the completions in a real bash.

manual_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfast-agent, holdfastctl, holdfast-bench, manual)
"""

import os
import pty
import re
import subprocess
import sys
import tempfile
import tty
import unittest
from collections.abc import Iterator

BUILD = os.path.abspath(sys.argv[1])
PAGES = {
    "holdfastd": "holdfastd.8",
    "holdfast-agent": "holdfast-agent.8",
    "holdfastctl": "holdfastctl.1",
    "holdfast-bench": "holdfast-bench.1",
}
TEXT_COLUMN = 30  # The column at which --help starts each description.

# These readline keys complete a word, and insert all possible completions.
TAB = "\t"
ALL = "\x1b*"


def source_of(program: str) -> str:
    with open(os.path.join(BUILD, "manual", "man", PAGES[program]), encoding="utf-8") as file:
        return file.read()


def text_of(roff: str) -> str:
    """Returns the text that a reader of the man page sees, apart from the line breaks."""
    roff = re.sub(r"\\f[BIR]|\\&", "", roff)
    for escape, character in {r"\-": "-", r"\(aq": "'", r"\(dq": '"', r"\(ga": "`", r"\(ha": "^", r"\(ti": "~",
                              r"\e": "\\"}.items():
        roff = roff.replace(escape, character)
    return roff


def help_of(program: str, command: list[str]) -> str:
    return subprocess.run([os.path.join(BUILD, "bin", program), *command, "--help"], env={}, check=True,
                          stdout=subprocess.PIPE, text=True).stdout


def entries(text: str, heading: str) -> Iterator[tuple[str, str]]:
    """Yields the name, with its arguments, and the description of each entry under `heading`."""
    lines = re.split(rf"^{heading}:$", text, flags=re.MULTILINE)[1:]
    lines = lines[0].split("\n\n")[0].strip("\n").split("\n") if lines else []
    margin = " " * TEXT_COLUMN
    for line, after in zip(lines, [*lines[1:], ""]):
        if line.startswith(margin):
            continue
        if after.startswith(margin):
            yield line.strip(), after.strip()
        else:
            yield line[:TEXT_COLUMN].strip(), line[TEXT_COLUMN:].strip()


def commands_of(program: str, command: list[str]) -> Iterator[list[str]]:
    """Yields every subcommand of `command`, recursively."""
    for name, _ in entries(help_of(program, command), "Subcommands"):
        yield [*command, name]
        yield from commands_of(program, [*command, name])


class ManPages(unittest.TestCase):
    def test_groff_has_no_warning(self) -> None:
        for program, page in PAGES.items():
            with self.subTest(page):
                path = os.path.join(BUILD, "manual", "man", page)
                run = subprocess.run(["groff", "-man", "-ww", "-z", path], stderr=subprocess.PIPE, text=True, check=True)
                self.assertEqual(run.stderr, "")
                self.assertIn(f"\n.SH NAME\n{program.replace('-', chr(92) + '-')} \\- ", source_of(program))

    def test_the_pages_match_the_help(self) -> None:
        options = 0
        for program in PAGES:
            page = text_of(source_of(program))
            sections = dict(re.findall(r"^\.SS (.*?) \[OPTIONS\].*?\n(.*?)(?=^\.S)", page, re.MULTILINE | re.DOTALL))
            commands = list(commands_of(program, []))
            self.assertEqual(list(sections), [" ".join(command) for command in commands])
            for command in [[], *commands]:
                text = help_of(program, command)
                section = sections[" ".join(command)] if command else page
                for heading in ("Positionals", "Options"):
                    for name, about in entries(text, heading):
                        if command and name == "-h,--help":
                            continue
                        with self.subTest(program=program, command=command, name=name):
                            # Takes the last name of an option such as "-w,--write-out TEXT" or
                            # "--without-etcd{false}".
                            last = re.split(r"[ {]", name)[0].split(",")[-1]
                            self.assertRegex(section, rf"(?m)^(Same as for .*: .*|-\S+, |\[)?{re.escape(last)}(?![\w-])")
                            self.assertIn("\n" + about, page)
                            options += 1
        self.assertGreater(options, 300)

    def test_exit_codes_defaults_and_the_environment(self) -> None:
        page = text_of(source_of("holdfastctl"))
        self.assertIn(".SH EXIT STATUS\n.TP\n0\nsuccess\n.TP\n1\n", page)
        self.assertEqual(page.count("usage error, or a change was not confirmed"), 1)
        self.assertRegex(page, r"--endpoints TEXT\n.*default: 127\.0\.0\.1:2379;.*environment: HOLDFAST_ENDPOINTS\)\n")
        self.assertIn("-w, --write-out simple|json|table\n", page)
        self.assertIn('\n.nf\n  mod("/config/a") = "7"\n\n  put /config/a "new value"\n\n  get /config/a\n.fi\n', page)
        self.assertIn("/etc/holdfast/holdfastd.toml\n", text_of(source_of("holdfastd")))


class Completion(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name
        self.result = os.path.join(self.folder, "result")
        with open(os.path.join(self.folder, "notes.txt"), "w", encoding="utf-8"):
            pass
        with open(os.path.join(self.folder, "rc"), "w", encoding="utf-8") as file:
            file.write("set -u\nunset HISTFILE\n")
            for program in PAGES:
                file.write(f"source {BUILD}/manual/completions/{program}\n"
                           f"{program}() {{ printf '%s\\n' \"$@\" >{self.result}; }}\n")

    def typed(self, line: str) -> list[str]:
        """Types `line` into a real bash, and returns the arguments that the program receives."""
        keyboard, terminal = pty.openpty()
        tty.setraw(terminal)  # The terminal itself must not interpret any key.
        with subprocess.Popen(["bash", "--noprofile", "--rcfile", "rc", "-i"], cwd=self.folder, stdin=terminal,
                              stdout=terminal, stderr=terminal, start_new_session=True,
                              env={"PATH": os.environ["PATH"], "TERM": "dumb", "INPUTRC": "/dev/null"}) as shell:
            os.close(terminal)
            os.write(keyboard, f"{line}\nexit\n".encode())
            shown = b""
            try:
                while part := os.read(keyboard, 4096):
                    shown += part
            except OSError:  # The read fails once no process has the terminal open.
                pass
            os.close(keyboard)
            shell.wait()
        self.assertNotIn(b"bash: ", shown.replace(b"bash: cannot set terminal process group", b"")
                         .replace(b"bash: no job control", b""))
        with open(self.result, encoding="utf-8") as file:
            return file.read().split("\n")[:-1]

    def test_commands(self) -> None:
        self.assertEqual(self.typed(f"holdfastctl sn{TAB}"), ["snapshot"])
        self.assertEqual(self.typed(f"holdfastctl snapshot {ALL}"), ["snapshot", "drill", "restore", "save", "status"])
        self.assertEqual(self.typed(f"holdfastctl -w json --timeout 5s snapshot re{TAB}")[-1], "restore")
        self.assertEqual(self.typed(f"holdfast-bench comp{ALL}"), ["compaction", "compare"])
        # An option's value is not a command, even if it has the name of one.
        self.assertEqual(self.typed(f"holdfastctl --timeout snapshot sn{TAB}")[-1], "snapshot")

    def test_options_are_those_of_the_command(self) -> None:
        self.assertEqual(self.typed(f"holdfastd --data{TAB}"), ["--data-dir"])
        self.assertEqual(self.typed(f"holdfastctl snapshot restore --init{ALL}")[2:],
                         ["--initial-advertise-peer-urls", "--initial-cluster", "--initial-cluster-token"])
        self.assertEqual(self.typed(f"holdfastctl get --pre{TAB}"), ["get", "--prefix"])
        self.assertEqual(self.typed(f"holdfastctl put --pre{TAB}"), ["put", "--pre"])
        # Common options may also follow the command.
        self.assertEqual(self.typed(f"holdfastctl put --end{TAB}"), ["put", "--endpoints"])
        # Options are offered where nothing else is valid.
        self.assertIn("--name", self.typed(f"holdfastd {ALL}"))

    def test_values(self) -> None:
        self.assertEqual(self.typed(f"holdfastctl -w {ALL}"), ["-w", "json", "simple", "table"])
        self.assertEqual(self.typed(f"holdfastctl --write-out=j{TAB}"), ["--write-out=json"])
        self.assertEqual(self.typed(f"holdfast-bench put --keys z{TAB}")[-1], "zipf")
        self.assertEqual(self.typed(f"holdfast-bench scale --keys z{TAB}")[-1], "z")
        self.assertEqual(self.typed(f"holdfastd --log-level w{TAB}"), ["--log-level", "warn"])
        self.assertEqual(self.typed(f"holdfast-agent --log-level w{TAB}"), ["--log-level", "warn"])
        self.assertEqual(self.typed(f"holdfastd --force-new-cluster=t{TAB}"), ["--force-new-cluster=true"])
        # A boolean flag does not take the next word as its value.
        self.assertEqual(self.typed(f"holdfastd --force-new-cluster --dat{TAB}")[-1], "--data-dir")

    def test_addresses_do_no_harm(self) -> None:
        for endpoints in ("--endpoints=a:2379,b:2379", "--endpoints a:2379", "--endpoints="):
            with self.subTest(endpoints):
                self.assertEqual(self.typed(f"holdfastctl {endpoints} snapshot sa{TAB}")[-2:], ["snapshot", "save"])
        self.assertEqual(self.typed(f"holdfastctl --endpoints=127.0.0.1:23{TAB}"), ["--endpoints=127.0.0.1:23"])

    def test_file_names_are_completed_only_where_they_fit(self) -> None:
        for line in ("holdfastctl snapshot status no", "holdfastctl backup no", "holdfastctl put -- no",
                     "holdfastd --config-file no", "holdfastd --config-file=no", "holdfast-agent --config no"):
            with self.subTest(line):
                self.assertTrue(self.typed(line + TAB)[-1].endswith("notes.txt"))
        for line in ("holdfastctl no", "holdfastctl -w no", "holdfastd no"):
            with self.subTest(line):
                self.assertEqual(self.typed(line + TAB)[-1], "no")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
