#!/usr/bin/env python3
"""Writes docs/reference/options.md from the man pages, and so from the programs' declarations.

options_page.py BUILD_DIR     (built: manual)
"""

import re
import sys
import textwrap
from dataclasses import dataclass, field
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/options.md"
COMMAND = "./dev build manual && ./dev python deploy/manual/options_page.py build"
COLUMNS = 100

# The other commands of the bench tune one experiment each, so the page leaves them to --help.
BENCH_COMMANDS_WITH_OPTIONS = ("put", "get", "mixed", "run", "compare")
# An argument with a description this short, such as "The user's name", explains itself.
OBVIOUS_WORDS_MAX = 3

INTRODUCTION = f"""\
# Commands and options

<!-- Do not edit this page. Change the help texts, and run:
     {COMMAND} -->

This page is generated from the same declarations as `--help` and the man pages, which also say
which options exclude each other. Exit codes, output and further details are on the pages of
[`holdfastd`](holdfastd.md), [`holdfast-agent`](agent.md), [`holdfastctl`](holdfastctl.md) and
[`holdfast-bench`](bench.md).
"""

# These are the escapes that man_page.cc writes.
ESCAPES = {r"\-": "-", r"\(aq": "'", r"\(dq": '"', r"\(ga": "`", r"\(ha": "^", r"\(ti": "~",
           r"\e": "\\", r"\&": "", r"\fB": "", r"\fI": "", r"\fR": ""}
DETAIL = r"(?:required|default: |may be given more than once|environment: |only with |not with )"


@dataclass(frozen=True)
class Entry:
    """An option or an argument, such as `-y, --yes`, with its description."""
    tag: str
    text: str

    @property
    def is_option(self) -> bool:
        return self.tag.startswith("-")

    @property
    def name(self) -> str:
        return str(re.findall(r"--[\w-]+", self.tag)[-1]) if self.is_option else self.tag


@dataclass
class Section:
    """A section of a man page, or one of its commands."""
    title: str
    text: list[str] = field(default_factory=list)  # The lines of the first paragraph.
    entries: list[Entry] = field(default_factory=list)

    @property
    def name(self) -> str:
        return self.title.partition(" [OPTIONS]")[0]

    @property
    def usage(self) -> str:
        return re.sub(r" \[OPTIONS\]| \[?SUBCOMMAND\]?", "", self.title)


@dataclass
class ManPage:
    sections: dict[str, Section] = field(default_factory=dict)
    commands: dict[str, Section] = field(default_factory=dict)


def unescaped(roff: str) -> str:
    return re.sub("|".join(map(re.escape, ESCAPES)), lambda found: ESCAPES[found[0]], roff)


def shortened(tag: str, text: str) -> str:
    """Leaves out the exclusions, and the details that the description or the usage gives too."""
    found = re.fullmatch(rf"(.*) \(({DETAIL}[^()]*)\)", text)
    if not found:
        return text
    about, kept = found[1], []
    for detail in re.split(rf"; (?={DETAIL})", found[2]):
        if not (detail.startswith("not with ")
                or detail == "required" and not tag.startswith("-")
                or detail.startswith("may be given") and "repeat" in about
                or detail.startswith(("environment: ", "only with "))
                and detail.split()[-1] in about):
            kept.append(detail)
    return f"{about} ({'; '.join(kept)})" if kept else about


def parse(roff: str) -> ManPage:
    page, section = ManPage(), Section("")
    for request, title, body in re.findall(r"(?m)^\.(\w+) ?(.*)\n((?:(?!\.).*\n)*)", roff):
        lines = unescaped(body).splitlines()
        if request in ("SH", "SS"):
            section = Section(unescaped(title), lines)
            (page.sections if request == "SH" else page.commands)[section.name] = section
        elif request == "TP":
            tag, text = lines[0], " ".join(lines[1:])
            # A command's footer may list exit codes in the same form.
            if not tag.isdigit() and tag not in ("-h, --help", "--version"):
                section.entries.append(Entry(tag, shortened(tag, text)))
        elif lines and (found := re.fullmatch(r"Same as for (.*): (.*)\.", lines[0])):
            earlier = {entry.name: entry for entry in page.commands[found[1]].entries}
            section.entries += [earlier[name] for name in found[2].split(", ")]
    return page


def markdown(text: str) -> str:
    """Ends a help text with a period, and marks its options and variables as code."""
    parts = text.split("`")
    for index in range(0, len(parts), 2):
        plain = re.sub(r"([*<])", r"\\\1", parts[index])
        parts[index] = re.sub(r"(?<![\w-])--[a-z][\w-]*(=\w+)?|\$[A-Z_]+|HOLDFAST_[A-Z_]+",
                              r"`\g<0>`", plain)
    return "`".join(parts).removesuffix(".") + "."


def wrapped(text: str, first: str = "") -> str:
    # A word such as "-" or "1." would begin a list at the start of a line, so it may not be there.
    bound = re.sub(r" (?=([-+>#=]|\d+[.)])( |$))", "\0", text)
    bound = re.sub(r"`[^`]*`", lambda code: code[0].replace(" ", "\0"), bound)
    return textwrap.fill(bound, COLUMNS, initial_indent=first, subsequent_indent=" " * len(first),
                         break_long_words=False, break_on_hyphens=False).replace("\0", " ")


def item(entry: Entry, indent: str = "") -> str:
    return wrapped(f"`{entry.tag}`: {markdown(entry.text)}", f"{indent}- ")


class Commands:
    """Lists commands. It describes each option once, and later commands refer to that place."""

    def __init__(self, page: ManPage) -> None:
        self._page = page
        self._first_command: dict[Entry, str] = {}
        self._arguments: set[tuple[str, str]] = set()

    def entries(self, command: Section, indent: str = "") -> list[str]:
        group = self._page.commands[command.name.split()[0]]
        lines = []
        shared: dict[str, list[str]] = {}
        for entry in command.entries:
            if not entry.is_option:
                if (len(entry.text.split()) > OBVIOUS_WORDS_MAX
                        and (group.name, entry.text) not in self._arguments):
                    self._arguments.add((group.name, entry.text))
                    lines.append(item(entry, indent))
            elif command is group or entry not in group.entries:
                first = self._first_command.setdefault(entry, command.name)
                if first == command.name:
                    lines.append(item(entry, indent))
                else:
                    shared.setdefault(first, []).append(f"`{entry.name}`")
        for first, names in shared.items():
            options = [one for one in self._page.commands[first].entries if one.is_option]
            text = (f"All options of `{first}`." if len(names) == len(options) > 5
                    else f"As for `{first}`: {', '.join(names)}.")
            lines.append(wrapped(text, f"{indent}- "))
        return lines

    def nested(self, command: Section, with_options: bool = True) -> list[str]:
        summary = wrapped(f"**`{command.usage}`**: {markdown(' '.join(command.text))}", "- ")
        return [summary, *(self.entries(command, "  ") if with_options else [])]


def program_blocks(name: str, page: ManPage) -> list[str]:
    description = " ".join(map(markdown, page.sections["DESCRIPTION"].text))
    return [f"## {name}", wrapped(description),
            "\n".join(map(item, page.sections["OPTIONS"].entries))]


def ctl_blocks(page: ManPage) -> list[str]:
    commands = Commands(page)
    blocks = []
    for group in (one for one in page.commands.values() if " " not in one.name):
        below = [one for one in page.commands.values() if one.name.startswith(f"{group.name} ")]
        summary = markdown(" ".join(group.text))
        if group.usage != group.name:
            summary = f"**`{group.usage}`**: {summary}"
        lines = commands.entries(group)
        for command in below:
            if not command.title.endswith(" SUBCOMMAND"):
                lines += commands.nested(command)
        blocks += [f"### {group.name}", wrapped(summary), "\n".join(lines)]
    return blocks


def bench_blocks(page: ManPage) -> list[str]:
    commands = Commands(page)
    main, others = [], []
    for command in page.commands.values():
        if command.name in BENCH_COMMANDS_WITH_OPTIONS:
            main += commands.nested(command)
        else:
            others += commands.nested(command, with_options=False)
    return ["\n".join(main), "### Other benchmarks",
            "`holdfast-bench COMMAND --help` lists the options of each of these.",
            "\n".join(others), "### Workloads",
            "\n".join(map(item, page.sections["WORKLOADS OF RUN AND COMPARE"].entries))]


def options_page(build: Path) -> str:
    server, agent, ctl, bench = (
        parse((build / "manual/man" / name).read_text("utf-8"))
        for name in ("holdfastd.8", "holdfast-agent.8", "holdfastctl.1", "holdfast-bench.1"))
    blocks = [*program_blocks("holdfastd", server), *program_blocks("holdfast-agent", agent),
              *program_blocks("holdfastctl", ctl), "These options may also follow a command.",
              *ctl_blocks(ctl), *program_blocks("holdfast-bench", bench), *bench_blocks(bench)]
    return "\n".join([INTRODUCTION, *(f"{block}\n" for block in blocks if block)])


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    PAGE.write_text(options_page(Path(sys.argv[1])), "utf-8")
