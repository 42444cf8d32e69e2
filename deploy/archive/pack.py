"""Packs a build's programs with their libraries into the portable archive (decision 033)."""

import argparse
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
PROGRAMS = ("holdfastd", "holdfastctl", "holdfast-agent")
# The machine supplies glibc and libgcc_s, on which glibc itself depends. These are RHEL 9's.
OF_THE_MACHINE = re.compile(r"ld-linux|lib(c|m|dl|rt|pthread|resolv|gcc_s)\.so")
OLDEST = {"GLIBC": (2, 34), "GCC": (11, 0, 0)}


def run(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True, env={**os.environ, "LC_ALL": "C"})


def take_arc4random_from_libbsd(file: Path) -> None:
    """glibc has had these functions only since 2.36. Before that, they came from libbsd."""
    symbols = re.findall(r"UND (\w+)@GLIBC_2\.36\b", run("readelf", "-W", "--dyn-syms", file))
    if not symbols or not all(name.startswith("arc4random") for name in symbols):
        return
    for name in symbols:
        run("patchelf", "--clear-symbol-version", name, file)
    run("patchelf", "--add-needed", "libbsd.so.0", file)
    # patchelf leaves the unused version among those that the loader demands. Its Elf64_Vernaux
    # gets the hash (bytes 0 to 3) and the name (8 to 11) of an older version of the same library.
    needs = run("readelf", "-W", "--version-info", file).partition("Version needs section")[2]
    section = int(re.findall(r"Offset: (\w+)", needs)[0], 16)
    of_libc = needs.partition("File: libc.so.6")[2].partition("File:")[0]
    entries = {name: section + int(offset, 16)
               for offset, name in re.findall(r"(\w+): +Name: (\S+)", of_libc)}
    unused = entries.pop("GLIBC_2.36")
    older = min(entries.values())
    content = bytearray(file.read_bytes())
    for field in (0, 8):
        content[unused + field:unused + field + 4] = content[older + field:older + field + 4]
    file.write_bytes(content)


def check_versions(file: Path) -> None:
    needs = run("readelf", "-W", "--version-info", file).partition("Version needs section")[2]
    for library, version in re.findall(r"Name: (GLIBC|GCC)_(\S+)", needs):
        if not version[0].isdigit() or tuple(map(int, version.split("."))) > OLDEST[library]:
            sys.exit(f"{file.name} needs {library}_{version}, which RHEL 9 lacks. "
                     "The archive must be built from Debian 12's libraries.")


def add_programs(top: Path, build: Path, sysroot: Path, triplet: str) -> list[Path]:
    """Returns the libraries that it has added, by their paths in the sysroot."""
    libraries = []
    todo = [top / "bin" / name for name in PROGRAMS]
    for file in todo:
        run(f"{triplet}-strip", "-o", file, build / "bin" / file.name)
    while todo:
        file = todo.pop()
        take_arc4random_from_libbsd(file)
        # Unlike a RUNPATH, an RPATH takes precedence over the user's LD_LIBRARY_PATH.
        run("patchelf", "--force-rpath", "--set-rpath", "$ORIGIN/../lib", file)
        check_versions(file)
        for name in run("patchelf", "--print-needed", file).split():
            if not OF_THE_MACHINE.match(name) and not (top / "lib" / name).exists():
                libraries.append((sysroot / "usr/lib" / triplet / name).resolve())
                todo.append(shutil.copyfile(libraries[-1], top / "lib" / name))
    return libraries


def add_licenses(top: Path, sysroot: Path, libraries: list[Path]) -> None:
    query = ("dpkg-query", f"--admindir={sysroot}/var/lib/dpkg")
    owners = run(*query, "--search", *(f"*/{one.parent.name}/{one.name}" for one in libraries))
    packages = {line.partition(": ")[0] for line in owners.splitlines()}
    packages |= {"libboost1.74-dev", "libcli11-dev", "nlohmann-json3-dev"}  # Only headers.
    licenses = top / "licenses"
    shutil.copytree(sysroot / "usr/share/common-licenses", licenses / "common-licenses")
    for name in (package.partition(":")[0] for package in packages):
        shutil.copyfile(sysroot / "usr/share/doc" / name / "copyright", licenses / name)
    (licenses / "README").write_text(
        "The libraries come from these Debian 12 packages. Only their ELF linking information was\n"
        "changed. `apt-get source PACKAGE` fetches their source code.\n\n"
        + run(*query, "--show", *sorted(packages)), "utf-8")


def add_units(top: Path) -> None:
    places = {".service": "lib/systemd/system", ".socket": "lib/systemd/system",
              ".timer": "lib/systemd/system", ".sysusers": "lib/sysusers.d",
              ".toml": "etc/holdfast", ".json": "etc/holdfast"}
    for file in (SOURCE / "deploy/systemd").iterdir():
        if file.suffix in places:
            target = top / places[file.suffix] / file.name.replace(".sysusers", ".conf")
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(
                file.read_bytes().replace(b"/usr/bin/holdfast", b"/opt/holdfast/bin/holdfast"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("sysroot", type=Path, help="the Debian root that has the libraries")
    parser.add_argument("machine", choices=("x86_64", "aarch64"))
    parser.add_argument("out", type=Path, help="the directory for the archive")
    parser.add_argument("time", type=int, help="the files' time, in seconds since 1970")
    args = parser.parse_args()
    cache = (args.build / "CMakeCache.txt").read_text("utf-8")
    version = re.findall(r"(?m)^CMAKE_PROJECT_VERSION:.*=(.*)", cache)[0]
    name = f"holdfast-{version}-linux-{args.machine}"
    archive = args.out / f"{name}.tar.gz"
    args.out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=args.out) as scratch:
        top, draft = Path(scratch, name), Path(scratch, archive.name)
        for directory in ("bin", "lib"):
            (top / directory).mkdir(parents=True)
        libraries = add_programs(top, args.build, args.sysroot, f"{args.machine}-linux-gnu")
        add_licenses(top, args.sysroot, libraries)
        add_units(top)
        for directory in ("deploy/ansible", "docs"):
            shutil.copytree(SOURCE / directory, top / Path(directory).name)
        for file in ("LICENSE", "CHANGELOG.md", "deploy/archive/install"):
            shutil.copy(SOURCE / file, top)
        run("tar", "--sort=name", f"--mtime=@{args.time}", "--owner=0", "--group=0",
            "--mode=u+w,go-w,a+rX", "-czf", draft, "-C", scratch, name)
        draft.replace(archive)
    digest = hashlib.sha256(archive.read_bytes()).hexdigest()
    Path(f"{archive}.sha256").write_text(f"{digest}  {archive.name}\n", "utf-8")
    print(archive)


if __name__ == "__main__":
    main()
