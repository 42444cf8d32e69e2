"""The commands of the manual, for tests to run as they stand there."""

from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"


def commands(page: str, heading: str) -> list[str]:
    """The lines of the first example under a heading, for this machine."""
    section = (DOCS / page).read_text(encoding="utf-8").split(f"# {heading}\n")[1]
    example = section.split("```sh\n")[1].split("```")[0]
    return example.replace("10.0.0.1", "127.0.0.1").replace(":2379", ":0").splitlines(keepends=True)


SET_UP = commands("operations.md", "The first safe set-up")
FUNCTIONS = "".join(SET_UP[:2])
REVOKE = commands("tls.md", "Revoke")
