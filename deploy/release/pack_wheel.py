"""Puts the C library and what it needs into the Python package. setup.py calls this."""

import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Optional

from bundle import bundle
from elf import newest_needed
from origins import conda_prefix, packages_of, write_licenses

SOURCE = Path(__file__).resolve().parents[2]
SONAME = "libholdfast.so.0.5"
# The oldest system that a wheel claims is RHEL 8, which has these versions.
OLDEST_GLIBC, ITS_LIBGCC = (2, 28), (7, 0, 0)
# These libraries are compiled in.
HEADERS = ("include/nlohmann/json.hpp", "include/xxhash.h")


def build_library(work: Path) -> Optional[Path]:
    """Returns None if this machine lacks the tools or the libraries."""
    generator = ["-G", "Ninja"] if shutil.which("ninja") else []
    configure = ["cmake", "-S", str(SOURCE / "deploy/wheel"), "-B", str(work), *generator]
    if shutil.which("cmake") is None or subprocess.run(configure, check=False).returncode != 0:
        return None
    jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL") or str(len(os.sched_getaffinity(0)))
    subprocess.run(["cmake", "--build", work, "--target", "holdfast_c", "-j", jobs], check=True)
    return work / "holdfast/client" / SONAME


def require_installed_library(package: Path) -> None:
    module = subprocess.run([sys.executable, "-B", "-c", "import holdfast"], cwd=package.parent,
                            env={**os.environ, "PYTHONPATH": "."}, capture_output=True, check=False)
    if module.returncode != 0:
        raise SystemExit(
            "error: the module needs Holdfast's C library, which cannot be built here, because "
            "CMake, a compiler or a library is missing. Install the wheel of a release instead, "
            "or the tools in docs/run/build.md, or the package libholdfast0.5 of this release. To "
            f"install the module now and that package later, set HOLDFAST_LIBRARY={SONAME}.")


def manylinux_tag(libraries: list[Path]) -> Optional[str]:
    system, version = platform.libc_ver()
    if system != "glibc":
        return None
    here = tuple(map(int, version.split(".")))
    oldest = min(here, max(OLDEST_GLIBC, newest_needed(libraries, "GLIBC")))
    if newest_needed(libraries, "GCC") > ITS_LIBGCC:
        oldest = here
    return f"manylinux_2_{oldest[1]}_{platform.machine()}"


def strip(library: Path) -> None:
    if shutil.which("strip"):
        subprocess.run(["strip", "--strip-unneeded", library], check=True)


def strip_libstdcxx(library: Path) -> None:
    """conda's has 20 MB of debug information. The other libraries have none."""
    if "stdc++" in library.name:
        strip(library)


def copy_library(library: Path, directory: Path) -> Optional[str]:
    directory.mkdir(parents=True, exist_ok=True)
    own = shutil.copyfile(library, directory / SONAME)
    strip(own)
    if shutil.which("patchelf") is None:
        print("warning: without patchelf, the wheel needs this machine's gRPC", file=sys.stderr)
        return None
    listing = subprocess.check_output(["ldd", library], text=True)
    paths = dict(re.findall(r"(\S+) => (/.*) \(0x", listing))
    originals = bundle([own], directory, lambda name: Path(paths[name]), strip_libstdcxx)
    prefix = next(filter(None, map(conda_prefix, originals)), Path("/usr"))
    write_licenses(packages_of([*originals, *(prefix / name for name in HEADERS)]),
                   directory / "licenses")
    return manylinux_tag(list(directory.glob("*.so*")))


def add_library(package: Path) -> Optional[str]:
    """Returns the manylinux tag that the package then satisfies, if there is one.

    The library is the file that $HOLDFAST_LIBRARY names, or else it is built. The module is left
    alone if the variable is the soname, or if the library cannot be built but is installed.
    """
    given = os.environ.get("HOLDFAST_LIBRARY", "")
    if given == SONAME:
        return None
    with tempfile.TemporaryDirectory() as work:
        if library := Path(given) if os.path.isfile(given) else build_library(Path(work)):
            return copy_library(library, package / "lib")
    require_installed_library(package)
    return None
