"""Tells which Debian or conda package a bundled library is from, and copies its license."""

import json
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple, Optional

# The archive and the wheel each have this file, with a line for each package.
LIST = "bundled-libraries.txt"


class Package(NamedTuple):
    name: str
    version: str
    source: str
    licenses: tuple[Path, ...]


def conda_prefix(file: Path) -> Optional[Path]:
    return next((parent for parent in file.parents if (parent / "conda-meta").is_dir()), None)


def conda_packages(prefix: Path, files: list[Path]) -> Iterable[Package]:
    for record in prefix.glob("conda-meta/*.json"):
        package = json.loads(record.read_text("utf-8"))
        contents = {prefix / name for name in package["files"]}
        if not contents.isdisjoint(files):
            # Most licenses are not installed, and so are only in conda's cache of packages.
            cached = Path(package.get("extracted_package_dir", prefix), "info/licenses").rglob("*")
            installed = (file for file in contents if prefix / "share/licenses" in file.parents)
            yield Package(package["name"], package["version"], "conda-forge",
                          tuple(sorted(file for file in (*cached, *installed) if file.is_file())))


def debian_packages(root: Path, files: list[Path]) -> Iterable[Package]:
    def query(*arguments: str) -> list[str]:
        command = ["dpkg-query", f"--admindir={root}/var/lib/dpkg", *arguments]
        return subprocess.run(command, capture_output=True, text=True).stdout.splitlines()

    # A package may list /lib/NAME, which the machine has as /usr/lib/NAME.
    owners = query("--search", *("*/" + "/".join(file.parts[-2:]) for file in files))
    for owner in {line.partition(": ")[0] for line in owners}:
        for line in query("--show", "--showformat=${Package} ${Version}\n", owner):
            name, version = line.split()
            text = root / "usr/share/doc" / name / "copyright"
            yield Package(name, version, "Debian", (text,) if text.is_file() else ())


def packages_of(files: list[Path], root: Path = Path("/")) -> list[Package]:
    """Returns the packages that have these files. `root` is that of the Debian installation. A file
    that is from neither conda nor Debian has no package."""
    packages = {package for prefix in set(map(conda_prefix, files)) if prefix
                for package in conda_packages(prefix, files)}
    others = [file for file in files if not conda_prefix(file)]
    if others and shutil.which("dpkg-query"):
        packages.update(debian_packages(root, others))
    return sorted(packages)


def write_licenses(packages: list[Package], directory: Path) -> None:
    """Writes the list of the packages, and each one's license under its name."""
    directory.mkdir(exist_ok=True)
    for package in packages:
        if package.licenses:
            (directory / package.name).write_bytes(
                b"\n".join(file.read_bytes() for file in package.licenses))
    (directory / LIST).write_text(
        "".join(f"{one.name} {one.version} {one.source}\n" for one in packages), "utf-8")
