"""Gives programs and libraries private copies of the libraries that they need (decision 039)."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from elf import Elf
from origins import conda_prefix

# The machine supplies glibc, and libgcc_s, which glibc itself loads.
OF_THE_MACHINE = re.compile(r"ld-linux|lib(c|m|mvec|dl|rt|pthread|resolv|util|anl|gcc_s)\.")


def patchelf(*arguments: object) -> str:
    return subprocess.check_output(["patchelf", *map(str, arguments)], text=True)


def private_name(soname: str) -> str:
    """A process has only one library of each name."""
    return f"libholdfast-{soname.removeprefix('lib')}"


def bundle(files: list[Path], directory: Path, find: Callable[[str], Path],
           prepare: Callable[[Path], None] = lambda file: None) -> list[Path]:
    """Copies what the files need into the directory, and changes the files so that they load it.

    `find` returns the library of a soname. `prepare` may change each file before its needs are
    read. The result lists the originals of the copies.
    """
    originals: dict[Path, Path] = {}
    todo = list(files)
    while todo:
        file = todo.pop()
        prepare(file)
        renames = []
        for name in patchelf("--print-needed", file).split():
            if OF_THE_MACHINE.match(name):
                continue
            renames += ["--replace-needed", name, private_name(name)]
            if (copy := directory / private_name(name)) not in originals:
                originals[copy] = find(name).resolve()
                todo.append(shutil.copyfile(originals[copy], copy))
        # patchelf 0.14 damages a file if one call makes several kinds of changes.
        if renames:
            patchelf(*renames, file)
        if file in originals:
            patchelf("--set-soname", file.name, file)
        # Unlike a RUNPATH, an RPATH takes precedence over the user's LD_LIBRARY_PATH.
        path = Path("$ORIGIN", os.path.relpath(directory, file.parent))
        patchelf("--force-rpath", "--set-rpath", path, file)
        elf = Elf(file)
        elf.make_versions_private()
        elf.make_unique_symbols_weak()
        # conda writes its directory into OpenSSL, which would load settings and modules from there.
        if file in originals and (prefix := conda_prefix(originals[file])):
            elf.forget_directory(prefix)
        elf.save()
    return list(originals.values())
