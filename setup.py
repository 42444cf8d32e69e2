"""Bundles the C library into the Python package (docs/use/c-and-python.md).

It uses the file that $HOLDFAST_LIBRARY names, or builds the library from this checkout. If the
build tools are missing, the module is installed alone, and needs the package libholdfast0.5.
"""

import os
import platform
import re
import shutil
import struct
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Optional

from setuptools import setup  # type: ignore[import]
from setuptools.command.build_py import build_py  # type: ignore[import]

SOURCE = Path(__file__).resolve().parent
SONAME = "libholdfast.so.0.5"
# These are not bundled, because the manylinux standard requires them of every system.
SYSTEM_LIBRARIES = re.compile(r"lib(c|m|dl|rt|pthread|gcc_s|stdc\+\+|z)\.so")
# The first manylinux_2_N that requires the symbols GLIBCXX_3.4.M, by M.
MANYLINUX_BY_LIBSTDCXX = {29: 34, 30: 35}
# Builds Holdfast as a subproject, so that it needs only the client's dependencies.
CLIENT_PROJECT = """cmake_minimum_required(VERSION 3.25)
project(holdfast_wheel C CXX)
add_subdirectory(${HOLDFAST_SOURCE} holdfast)
"""


def build_library(work: Path) -> Optional[Path]:
    (work / "CMakeLists.txt").write_text(CLIENT_PROJECT)
    generator = ["-G", "Ninja"] if shutil.which("ninja") else []
    configure = ["cmake", "-S", str(work), "-B", str(work / "cmake"), *generator,
                 "-DCMAKE_BUILD_TYPE=Release", f"-DHOLDFAST_SOURCE={SOURCE}"]
    if shutil.which("cmake") is None or subprocess.run(configure, check=False).returncode != 0:
        return None
    jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL") or str(len(os.sched_getaffinity(0)))
    subprocess.run(["cmake", "--build", work / "cmake", "--target", "holdfast_c", "-j", jobs],
                   check=True)
    return work / "cmake/holdfast/client" / SONAME


def copy_license(library: Path, directory: Path) -> None:
    if shutil.which("dpkg-query") is None:
        return
    owners = subprocess.run(["dpkg-query", "--search", f"*/{library.resolve().name}"],
                            capture_output=True, text=True, check=False).stdout
    package = owners.partition(":")[0]
    if (text := Path("/usr/share/doc", package, "copyright")).is_file():
        shutil.copyfile(text, directory / f"{package}.copyright")


def make_symbols_private(library: Path) -> None:
    """Turns GNU_UNIQUE symbols into weak ones. The loader would share them with every other copy of
    the library in the process. Neither binutils nor patchelf can do that to a shared library."""
    dynamic_symbols, unique, weak, symbol_size = 11, 10, 2, 24
    data = bytearray(library.read_bytes())
    if data[:6] != b"\x7fELF\2\1":
        raise SystemExit(f"{library} is not a 64-bit little-endian ELF file")
    table, header_size, headers = struct.unpack_from("<40xQ10xHH", data)
    for header in range(table, table + headers * header_size, header_size):
        kind, start, size = struct.unpack_from("<4xI16xQQ", data, header)
        for info in range(start + 4, start + size, symbol_size) if kind == dynamic_symbols else ():
            if data[info] >> 4 == unique:
                data[info] = weak << 4 | data[info] & 15
    library.write_bytes(data)


def manylinux_tag(libraries: list[Path]) -> Optional[str]:
    system, version = platform.libc_ver()
    if system != "glibc":
        return None
    needs = subprocess.check_output(["objdump", "-p", *libraries], text=True)
    glibc, libstdcxx = (max(map(int, re.findall(name + r"\.(\d+)", needs)))
                        for name in ("GLIBC_2", "GLIBCXX_3.4"))
    oldest = max(glibc, MANYLINUX_BY_LIBSTDCXX.get(libstdcxx, int(version.split(".")[1])))
    return f"manylinux_2_{oldest}_{platform.machine()}"


def bundle(library: Path, directory: Path) -> Optional[str]:
    """Copies the library and its dependencies. Returns the manylinux tag that they satisfy."""
    directory.mkdir(parents=True, exist_ok=True)
    own = directory / SONAME
    shutil.copyfile(library, own)
    if shutil.which("strip"):
        subprocess.run(["strip", "--strip-unneeded", own], check=True)
    if shutil.which("patchelf") is None:
        print("warning: without patchelf, the wheel needs this machine's gRPC", file=sys.stderr)
        return None
    listing = subprocess.run(["ldd", library], capture_output=True, text=True, check=True).stdout
    copies, renames = [own], []
    for name, path in re.findall(r"(\S+) => (/.*) \(0x", listing):
        if not SYSTEM_LIBRARIES.match(name):
            # A process has only one library of each name.
            copies.append(directory / f"libholdfast-{name.removeprefix('lib')}")
            renames += ["--replace-needed", name, copies[-1].name]
            shutil.copyfile(path, copies[-1])
            copy_license(Path(path), directory)
    for copy in copies:
        make_symbols_private(copy)
        # Unlike a RUNPATH, an RPATH lets the loader find the newer libstdc++ of conda's Python.
        rpath = ["--force-rpath", "--set-rpath", "$ORIGIN"]
        for change in (renames, ["--set-soname", copy.name], rpath):
            subprocess.run(["patchelf", *change, copy], check=True)
    return manylinux_tag(copies)


class BuildWithLibrary(build_py):  # type: ignore[misc]
    def run(self) -> None:
        super().run()
        if getattr(self, "editable_mode", False):
            return
        with tempfile.TemporaryDirectory() as work:
            given = os.environ.get("HOLDFAST_LIBRARY", "")
            library = Path(given) if os.path.isfile(given) else build_library(Path(work))
            if library is None:
                print("warning: the C library cannot be built here, so the module will need the "
                      "package libholdfast0.5", file=sys.stderr)
            elif tag := bundle(library, Path(self.build_lib, "holdfast", "lib")):
                if wheel := self.distribution.get_command_obj("bdist_wheel", create=False):
                    wheel.plat_name = tag


# Builds in a temporary directory, because the checkout's build/ belongs to CMake.
with tempfile.TemporaryDirectory() as build_directory:
    setup(cmdclass={"build_py": BuildWithLibrary},
          options={"build": {"build_base": build_directory},
                   "bdist_wheel": {"plat_name": sysconfig.get_platform()}})
