"""Extracts examples from the manual, for tests that run them without the harness in tests/manual."""

import re
import textwrap
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"


def blocks(page: str, heading: str, languages: str = "sh|console") -> list[str]:
    """Returns the code blocks between a heading and the next one."""
    section = (DOCS / page).read_text(encoding="utf-8").split(f"# {heading}\n")[1].split("\n##")[0]
    return [textwrap.dedent(code)
            for code in re.findall(rf"(?sm)^ *```(?:{languages})\n(.*?)^ *```$", section)]


def commands(page: str, heading: str) -> list[str]:
    """Returns the commands in the code blocks under a heading, without prompts and output."""
    found = []
    for block in blocks(page, heading):
        lines = re.findall(r"(?:.*\\\n)*.*\n", block)
        found += [line[2:] for line in lines if line.startswith("$ ")] or lines
    return found


def starting_with(lines: list[str], *starts: str) -> list[str]:
    """Returns the first line that begins with each of `starts`, adapted to the loopback address."""
    return [next(line.lstrip() for line in lines if line.lstrip().startswith(start))
            .replace("10.0.0.1", "127.0.0.1") for start in starts]


FUNCTIONS, _, _MEMBER_CA, _ = blocks("run/tls.md", "Create the certificates")
_CREATE = commands("run/tls.md", "Create the certificates")
# SET_UP holds the two shell functions, and then the commands that create the clients' CA and the
# certificates of member a and of client alice.
SET_UP = [*re.split(r"(?m)^(?=issue\(\))", FUNCTIONS),
          *starting_with(_CREATE, "new ca", "issue a ", "issue alice ")]
NEW_MEMBER_CA, ISSUE_PEER = starting_with(_MEMBER_CA.splitlines(keepends=True), "new ca", "issue a ")
# REVOKE holds two commands that prepare the CA, one that revokes alice, and one that writes the
# revocation list.
REVOKE = [*starting_with(_CREATE, "printf", "touch"),
          *(line for line in commands("run/tls.md", "Revoke a certificate")
            if line.startswith("openssl"))]
