"""Adds the list of bundled libraries and the checksums to the directory of a release."""

import argparse
import hashlib
import sys
import tarfile
import zipfile
from pathlib import Path, PurePosixPath

from origins import LIST

CHECKSUMS = "SHA256SUMS"


def license_files(artifact: Path) -> dict[str, bytes]:
    """Returns what an archive or a wheel has in its directories of licenses, by file name."""
    if artifact.suffix == ".whl":
        with zipfile.ZipFile(artifact) as wheel:
            files = {name: wheel.read(name) for name in wheel.namelist() if "/licenses/" in name}
    else:
        with tarfile.open(artifact) as archive:
            files = {entry.name: content.read() for entry in archive
                     if "/licenses/" in entry.name and (content := archive.extractfile(entry))}
    return {PurePosixPath(name).name: content for name, content in files.items()}


def bundled_libraries(artifact: Path) -> list[str]:
    files = license_files(artifact)
    lines = files.get(LIST, b"").decode().splitlines()
    if not lines:
        sys.exit(f"{artifact.name} does not list its libraries")
    if missing := [name for name, *_ in map(str.split, lines) if not files.get(name)]:
        sys.exit(f"{artifact.name} lacks the licenses of {', '.join(missing)}")
    return lines


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    directory: Path = parser.parse_args().directory
    (directory / LIST).write_text("".join(
        f"{artifact.name} {line}\n"
        for artifact in sorted([*directory.glob("*.tar.gz"), *directory.glob("*.whl")])
        for line in bundled_libraries(artifact)), "utf-8")
    (directory / CHECKSUMS).write_text("".join(
        f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n"
        for file in sorted(directory.iterdir()) if file.name != CHECKSUMS), "utf-8")


if __name__ == "__main__":
    main()
