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

from bundle import bundle, patchelf, private_name
from elf import Elf, newest_needed
from origins import LIST, conda_prefix, packages_of, write_licenses

SOURCE = Path(__file__).resolve().parents[2]
# The files of the build, by their directory in the archive.
BUILT = {
    "bin": ("bin/holdfastd", "bin/holdfastctl", "bin/holdfast-agent", "bin/holdfast-bench",
            "bin/libholdfast_wall_clock.so"),
    "libexec/holdfast": ("bin/holdfast-demo", "bin/holdfast_example_config_service",
                         "bin/holdfast_example_login_service"),
    "lib": ("client/libholdfast.so.0.5",),
}
# The files of the source tree, in the same way.
COPIED = {
    "": ("LICENSE", "NOTICE", "CHANGELOG.md", "deploy/archive/install", "deploy/archive/cluster",
         "deploy/archive/demo"),
    "libexec/holdfast": ("deps/members.sh", "deploy/archive/fonts.conf"),
    "include/holdfast": ("client/include/holdfast/holdfast.h",),
}
# These libraries are compiled in.
HEADERS = ("boost/version.hpp", "CLI/CLI.hpp", "nlohmann/json.hpp", "valijson/validator.hpp")
CXX_LIBRARY = "libstdc++.so.6"
OLDEST = {"GLIBC": (2, 34), "GCC": (11, 0, 0)}  # These are RHEL 9's.
# The functions that Debian's libraries take from a later glibc, and where RHEL 9 can find them.
OLDER = {"arc4random": "libbsd.so.0", "arc4random_buf": "libbsd.so.0", "hypot": "libm.so.6"}


def run(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True, env={**os.environ, "LC_ALL": "C"})


def cached(build: Path, name: str) -> str:
    """Returns a variable of CMake's cache."""
    cache = (build / "CMakeCache.txt").read_text("utf-8")
    return str(re.findall(rf"(?m)^{name}:\w+=(.*)", cache)[0])


def use_older_functions(file: Path, version: str) -> None:
    """Removes the file's need for that version of glibc, if OLDER has all its functions."""
    symbols = re.findall(rf"UND (\w+)@{re.escape(version)}\b",
                         run("readelf", "-W", "--dyn-syms", file))
    if not symbols or not set(symbols) <= OLDER.keys():
        return
    for name in symbols:
        patchelf("--clear-symbol-version", name, file)
        if OLDER[name] not in patchelf("--print-needed", file).split():
            patchelf("--add-needed", OLDER[name], file)
    # patchelf leaves the unused version among those that the loader demands, so another version of
    # the same library takes its place.
    elf = Elf(file)
    for needed in elf.needed_versions():
        for unused in (one for one in needed if one.name == version):
            elf.replace_version(unused, next(other for other in needed if other != unused))
    elf.save()


def prepare_for_rhel_9(file: Path) -> None:
    for version in ("GLIBC_2.35", "GLIBC_2.36"):
        use_older_functions(file, version)
    for library, oldest in OLDEST.items():
        if newest_needed([file], library) > oldest:
            sys.exit(f"{file.name} needs a later {library} than RHEL 9 has. "
                     "The archive must be built from Debian 12's libraries.")


def add_programs(top: Path, build: Path, sysroot: Path, triplet: str) -> list[Path]:
    """Returns the originals of the libraries that it has added."""
    files = []
    for directory, names in BUILT.items():
        (top / directory).mkdir(parents=True)
        for name in names:
            files.append(top / directory / Path(name).name)
            run(f"{triplet}-strip", "-o", files[-1], build / name)

    def find(name: str) -> Path:
        if name == CXX_LIBRARY:  # The compiler's is newer than Debian's.
            compiler = cached(build, "CMAKE_CXX_COMPILER")
            linked = Path(run(compiler, f"-print-file-name={name}").strip()).resolve()
            # conda's native compiler has it again in the package that has its license.
            prefix = conda_prefix(linked)
            return prefix / "lib" / name if prefix and sysroot == Path("/") else linked
        return sysroot / "usr/lib" / triplet / name

    def prepare(file: Path) -> None:
        if file.name == private_name(CXX_LIBRARY):
            run(f"{triplet}-strip", "--strip-unneeded", file)
        prepare_for_rhel_9(file)

    return bundle(files, top / "lib", find, prepare)


def add_link_files(top: Path, build: Path) -> None:
    """Lets a C program be linked with the library, and find it at run time."""
    (top / "lib/libholdfast.so").symlink_to("libholdfast.so.0.5")
    fields = re.findall(r"(?m)^(?:Name|Description|Version):.*\n",
                        (build / "client/holdfast.pc").read_text("utf-8"))
    (top / "lib/pkgconfig").mkdir()
    (top / "lib/pkgconfig/holdfast.pc").write_text(
        "prefix=${pcfiledir}/../..\nlibdir=${prefix}/lib\n\n" + "".join(fields)
        + "Cflags: -I${prefix}/include\nLibs: -L${libdir} -Wl,-rpath,${libdir} -lholdfast\n",
        "utf-8")


def add_demo_input(top: Path) -> None:
    """The rules of the time zones are in the public domain, and the same for every processor."""
    (top / "libexec/holdfast/zoneinfo").mkdir()
    shutil.copy("/usr/share/zoneinfo/tzdata.zi", top / "libexec/holdfast/zoneinfo")


def add_licenses(top: Path, sysroot: Path, libraries: list[Path]) -> None:
    headers = [sysroot / "usr/include" / name for name in HEADERS]
    licenses = top / "licenses"
    write_licenses(packages_of(libraries + headers, sysroot), licenses)
    shutil.copytree(sysroot / "usr/share/common-licenses", licenses / "common-licenses")
    (licenses / "README").write_text(
        f"The libraries come from the packages in {LIST}. Only their ELF linking\n"
        "information was changed. `apt-get source PACKAGE` fetches the source code of those from\n"
        "Debian 12. That of libstdc++ is a part of GCC: https://gcc.gnu.org/releases.html.\n",
        "utf-8")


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
    version = cached(args.build, "CMAKE_PROJECT_VERSION")
    name = f"holdfast-{version}-linux-{args.machine}"
    archive = args.out / f"{name}.tar.gz"
    args.out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=args.out) as scratch:
        top, draft = Path(scratch, name), Path(scratch, archive.name)
        libraries = add_programs(top, args.build, args.sysroot, f"{args.machine}-linux-gnu")
        add_licenses(top, args.sysroot, libraries)
        add_link_files(top, args.build)
        add_demo_input(top)
        add_units(top)
        for directory in ("deploy/ansible", "docs"):
            shutil.copytree(SOURCE / directory, top / Path(directory).name)
        for directory, files in COPIED.items():
            (top / directory).mkdir(parents=True, exist_ok=True)
            for file in files:
                shutil.copy(SOURCE / file, top / directory)
        run("tar", "--sort=name", f"--mtime=@{args.time}", "--owner=0", "--group=0",
            "--mode=u+w,go-w,a+rX", "-czf", draft, "-C", scratch, name)
        draft.replace(archive)
    digest = hashlib.sha256(archive.read_bytes()).hexdigest()
    Path(f"{archive}.sha256").write_text(f"{digest}  {archive.name}\n", "utf-8")
    print(archive)


if __name__ == "__main__":
    main()
