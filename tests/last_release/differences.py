"""Reads differences.toml, and applies its entries to the release's tests and pages."""

import ast
import re
import tomllib
from collections.abc import Callable
from pathlib import Path

FILE = Path(__file__).with_name("differences.toml")
FIELDS = ("file", "case", "reason", "why", "old", "new")
REASONS = ("corrected wrong result", "text for people", "addition")

Difference = dict[str, str]


def parse(text: str) -> tuple[str, list[Difference]]:
    """Returns the release's commit and the entries. Raises ValueError if one is not acceptable."""
    content = tomllib.loads(text.removeprefix("\ufeff"))
    release, entries = content.pop("release", None), content.pop("difference", [])
    if content or not isinstance(release, str) or not isinstance(entries, list):
        raise ValueError("it must have a `release`, and otherwise only [[difference]] entries")
    if not re.fullmatch("[0-9a-f]{7,}", release):
        raise ValueError("`release` must be the hash of a commit")
    for number, entry in enumerate(entries, 1):
        texts = {name for name, value in entry.items() if isinstance(value, str) and value.strip()}
        if not set(entry) == texts == set(FIELDS):
            raise ValueError(f"entry {number} must have exactly these texts: {', '.join(FIELDS)}")
        if entry["reason"] not in REASONS:
            raise ValueError(f"the reason of entry {number} must be '{REASONS[0]}' or "
                             f"'{REASONS[1]}'. Any other difference breaks users' programs")
    return release, entries


def text_of_case(file: str, text: str, case: str) -> str:
    """Returns the functions, classes or sections that have this name."""
    if file.endswith(".py"):
        return "\n".join(ast.get_source_segment(text, node) or ""
                         for node in ast.walk(ast.parse(text))
                         if isinstance(node, (ast.FunctionDef, ast.ClassDef)) and node.name == case)
    return "".join(re.findall(rf"(?ms)^#+ {re.escape(case)}\n.*?(?=^##+ |\Z)", text))


def edited_files(entries: list[Difference], read: Callable[[str], str]) -> dict[str, str]:
    """Returns the new text of each file. `read` returns a file's text in the release."""
    texts: dict[str, str] = {}
    for entry in entries:
        file, case = entry["file"], entry["case"]
        text = texts.get(file) or read(file)
        if not (scope := text_of_case(file, text, case)):
            raise ValueError(f"{file} has no case or heading '{case}'")
        if (count := text.count(entry["old"])) != 1:
            raise ValueError(f"the old text of '{case}' occurs {count} times in {file}, not once")
        if entry["old"] not in scope:
            raise ValueError(f"the old text is in {file}, but outside '{case}'")
        texts[file] = text.replace(entry["old"], entry["new"])
    return texts
