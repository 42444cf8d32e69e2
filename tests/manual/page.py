"""Reads the examples of a Markdown page, and compares output with what a page prints."""

import re
import subprocess
import textwrap
from dataclasses import dataclass, field, replace
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
MACHINES = ("a", "b", "c", "d")
PIECE = re.compile(
    r"^(?P<indent> *)```(?P<language>\S*)\n(?P<code>.*?)^(?P=indent)```$"
    r"|^ *<!--\s*(?P<comment>.*?)\s*-->", re.M | re.S)


class PageError(Exception):
    """The page itself is malformed, regardless of what the product does."""


@dataclass
class Step:
    line: int
    command: str
    machine: str = "a"
    output: str | None = None  # None accepts any output.
    exit_code: int = 0
    background: bool = False


@dataclass
class Scene:
    """A sequence of steps that run in the same lab."""
    given: str
    steps: list[Step] = field(default_factory=list)


def is_complete(command: str) -> bool:
    if command.endswith("\\"):
        return False
    parsed = subprocess.run(["bash", "-n"], input=command + "\n", text=True, capture_output=True)
    # An unfinished here-document causes only a warning.
    return parsed.returncode == 0 and not parsed.stderr


def commands(code: str, first_line: int, console: bool) -> list[Step]:
    steps: list[Step] = []
    is_open = False
    for number, line in enumerate(code.splitlines(), first_line):
        if is_open:
            steps[-1].command += "\n" + line
        elif console and line.startswith("$ "):
            steps.append(Step(number, line[2:], output=""))
        elif console and steps:
            steps[-1].output = f"{steps[-1].output}{line}\n"
            continue
        elif console:
            raise PageError(f"line {number}: a console block must start with '$ '")
        elif line.strip() and not line.lstrip().startswith("#"):
            steps.append(Step(number, line))
        else:
            continue
        is_open = not is_complete(steps[-1].command)
    if is_open:
        raise PageError(f"line {steps[-1].line}: the command is incomplete")
    return steps


def block_steps(language: str, code: str, line: int, options: dict[str, str]) -> list[Step]:
    if not language:
        raise PageError(f"line {line}: the block names no language")
    if "not run" in options:
        if not options["not run"]:
            raise PageError(f"line {line}: 'not run' needs a reason")
        return []
    if "file" in options:
        path = options["file"]
        steps = [Step(line, f"mkdir -p $(dirname {path}); cat > {path} <<'END OF FILE'\n"
                            f"{code}END OF FILE")]
    elif language in ("sh", "console"):
        steps = commands(code, line + 1, language == "console")
    elif language in ("bash", "shell") or options:
        raise PageError(f"line {line}: commands belong in an 'sh' or 'console' block")
    else:
        return []
    steps[-1].exit_code = int(options.get("exit", 0))
    steps[-1].background = "background" in options
    return [replace(step, machine=machine)
            for machine in options.get("on", "a").split() for step in steps]


def scenes(text: str) -> list[Scene]:
    found = [Scene("nothing")]
    options: dict[str, str] = {}
    for piece in PIECE.finditer(text):
        line = text.count("\n", 0, piece.start()) + 1
        if piece["comment"] is None:
            code = re.sub(f"(?m)^{piece['indent']}", "", piece["code"])
            found[-1].steps += block_steps(piece["language"], code, line, options)
            options = {}
            continue
        name, _, value = piece["comment"].partition(":")
        if name == "given":
            found.append(Scene(value.strip()))
        elif name == "run" or name.startswith("run on "):
            head, _, rest = value.partition("\n")
            code = f"{head.strip()}\n{textwrap.dedent(rest)}"
            found[-1].steps += block_steps("sh", code, line - 1, {"on": name[7:] or "a"})
        elif name in ("on", "file", "exit", "background", "not run"):
            options[name] = value.strip()
        else:
            raise PageError(f"line {line}: '{name}' is not a directive")
    if options:
        raise PageError(f"no block follows the last directive, {options}")
    for step in (step for scene in found for step in scene.steps):
        if step.machine not in MACHINES:
            raise PageError(f"line {step.line}: there is no machine '{step.machine}'")
    return [scene for scene in found if scene.steps]


def canonical(text: str) -> str:
    """Removes what differs between runs. A number alone on its line is a value, and stays."""
    lines = []
    for line in filter(None, (" ".join(line.split()) for line in text.splitlines())):
        if not re.fullmatch(r"\d{1,9}", line):
            line = re.sub(r"\b[0-9a-f]{8,}\b", "0", line)
            line = re.sub(r"(\d+(\.\d+)?( ?([kKMG]i?B|B|[nuµm]s|s|m|h)(?![a-zA-Z]))?)+", "0", line)
            line = re.sub(r"-{3,}", "---", line)
        lines.append(line)
    return "\n".join(lines)


def matches(printed: str, actual: str) -> bool:
    """Returns whether `actual` matches the output on the page, in which `...` matches any text."""
    parts = re.split(r"\s*\.\.\.\s*", canonical(printed))
    return re.fullmatch(".*".join(map(re.escape, parts)), canonical(actual), re.S) is not None
