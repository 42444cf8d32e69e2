"""Bundles the C library into the Python package (docs/use/c-and-python.md).

It uses the file that $HOLDFAST_LIBRARY names, or builds the library from this checkout. If the
build tools are missing, the module is installed alone, and needs the package libholdfast0.5.
"""

import os
import re
import shutil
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
# These are not bundled. Every system with Python has them, and OpenSSL should get that system's
# security updates.
SYSTEM_LIBRARIES = re.compile(r"lib(c|m|dl|rt|pthread|gcc_s|stdc\+\+|z|crypt|ssl|crypto)\.so")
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


def bundle(library: Path, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    own = directory / SONAME
    shutil.copyfile(library, own)
    if shutil.which("strip"):
        subprocess.run(["strip", "--strip-unneeded", own], check=True)
    if shutil.which("patchelf") is None:
        print("warning: without patchelf, the wheel needs this machine's gRPC", file=sys.stderr)
        return
    listing = subprocess.run(["ldd", library], capture_output=True, text=True, check=True).stdout
    for name, path in re.findall(r"(\S+) => (/.*) \(0x", listing):
        if not SYSTEM_LIBRARIES.match(name):
            shutil.copyfile(path, directory / name)
            copy_license(Path(path), directory)
    # Unlike a RUNPATH, an RPATH also applies to the libraries that this one loads.
    subprocess.run(["patchelf", "--force-rpath", "--set-rpath", "$ORIGIN", own], check=True)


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
            else:
                bundle(library, Path(self.build_lib, "holdfast", "lib"))


# Builds in a temporary directory, because the checkout's build/ belongs to CMake.
with tempfile.TemporaryDirectory() as build_directory:
    setup(cmdclass={"build_py": BuildWithLibrary},
          options={"build": {"build_base": build_directory},
                   "bdist_wheel": {"plat_name": sysconfig.get_platform()}})
