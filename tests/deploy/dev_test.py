#!/usr/bin/env python3
"""Tests where ./dev gets the dependencies, and how it and CMake report missing ones.

dev_test.py BUILD_DIR SOURCE_DIR
"""

import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

SOURCE = Path(sys.argv[2]).resolve()
BASIC_PROGRAMS = ("bash", "cat", "cmp", "cp", "dirname", "env", "flock", "ln", "mkdir", "realpath",
                  "rm", "tail")
FAKE_CONDA = """#!/usr/bin/env bash
echo called >>"$CALLS"
[ -z "${REFUSE:-}" ] || { echo "$REFUSE"; exit 1; }
while [ "$1" != --prefix ]; do shift; done
mkdir -p "$2/bin"
"""


class Dev(unittest.TestCase):
    """Runs a copy of ./dev on a machine that has only the basic programs."""

    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.bin = self.folder / "bin"
        self.bin.mkdir()
        for program in BASIC_PROGRAMS:
            (self.bin / program).symlink_to(shutil.which(program))
        shutil.copy(SOURCE / "dev", self.folder)
        shutil.copytree(SOURCE / "deps", self.folder / "deps")
        self.calls = self.folder / "calls"

    def install(self, name, text):
        (self.bin / name).write_text(text)
        (self.bin / name).chmod(0o755)

    def run_here(self, *command, **variables):
        return subprocess.run(command, cwd=self.folder, capture_output=True, text=True, timeout=60,
                              env={"PATH": str(self.bin), "CALLS": str(self.calls), **variables})

    def default_on(self, release):
        (self.folder / "os-release").write_text(release)
        script = "set -euo pipefail; source deps/setup.sh; default_dependencies ./os-release"
        return self.run_here("bash", "-c", script).stdout.strip()

    def test_apt_is_the_default_where_its_packages_are_new_enough(self):
        for release in ('ID=debian\nVERSION_ID="12"', "ID=debian", 'ID=ubuntu\nVERSION_ID="24.04"',
                        'ID=linuxmint\nID_LIKE="ubuntu debian"\nVERSION_ID="22"'):
            self.assertEqual(self.default_on(release), "apt", release)

    def test_elsewhere_conda_is_the_default_if_it_is_installed(self):
        others = ('ID=debian\nVERSION_ID="11"', 'ID=ubuntu\nID_LIKE=debian\nVERSION_ID="22.04"',
                  "ID=fedora\nVERSION_ID=43", "")
        self.assertEqual({self.default_on(release) for release in others}, {"system"})
        self.install("micromamba", FAKE_CONDA)
        self.assertEqual({self.default_on(release) for release in others}, {"conda"})

    def test_only_a_toolchain_that_is_too_old_is_installed(self):
        (self.bin / "sort").symlink_to(shutil.which("sort"))
        script = ("set -euo pipefail; source deps/setup.sh; setup_gcc() { echo gcc; }; "
                  "setup_cmake() { echo cmake; }; setup_toolchain")
        for gcc, cmake, installed in (("12", "3.25.1", ["gcc", "cmake"]), ("16.2.0", "4.3.9", ["cmake"]),
                                      ("9", "4.10.0", ["gcc"]), ("16", "4.4.0", [])):
            self.install("c++", f"#!/usr/bin/env bash\necho {gcc}\n")
            self.install("cmake", f"#!/usr/bin/env bash\necho cmake version {cmake}\n")
            done = self.run_here("bash", "-c", script)
            self.assertEqual((done.stdout.split(), done.stderr), (installed, ""), (gcc, cmake))

    def test_all_missing_programs_are_listed(self):
        done = self.run_here("./dev", "--system", "build")
        self.assertEqual(done.returncode, 1)
        self.assertIn("these programs are missing: cmake ninja cc c++.", done.stderr)

    def test_a_misplaced_option_is_refused_before_anything_is_installed(self):
        for arguments in (("build", "--conda"), ("--conda", "--system", "setup")):
            done = self.run_here("./dev", *arguments)
            self.assertEqual(done.returncode, 2, arguments)
            self.assertIn("put it before the command", done.stderr, arguments)

    def test_system_downloads_nothing(self):
        for program in ("cmake", "ninja", "cc", "c++", "npm", "apt-get"):
            self.install(program, FAKE_CONDA)
        self.assertEqual(self.run_here("./dev", "--system", "setup").returncode, 0)
        self.assertFalse(self.calls.exists())

    def test_conda_is_asked_for_but_not_installed(self):
        done = self.run_here("./dev", "--conda", "build")
        self.assertEqual(done.returncode, 1)
        self.assertIn("there is no micromamba, mamba or conda", done.stderr)

    def test_the_environment_is_created_again_only_after_a_failure_or_a_change(self):
        self.install("micromamba", FAKE_CONDA)
        done = self.run_here("./dev", "--conda", "setup", REFUSE="the channel is unreachable")
        self.assertEqual(done.returncode, 1)
        self.assertIn("the channel is unreachable", done.stderr)

        for _ in range(2):
            self.assertEqual(self.run_here("./dev", "--conda", "setup").returncode, 0)
        self.assertEqual(self.calls.read_text().count("called"), 2)

        environment, = self.folder.glob("build/**/env")
        configured = environment.with_name("build.ninja")
        configured.touch()
        with open(self.folder / "deps/environment.yml", "a") as file:
            file.write("  - another\n")
        self.assertEqual(self.run_here("./dev", "--conda", "setup").returncode, 0)
        self.assertEqual(self.calls.read_text().count("called"), 3)
        self.assertFalse(configured.exists())

    def test_a_release_refuses_an_unknown_part_before_it_builds(self):
        for part in ("weel", "", "wheel chart"):
            done = self.run_here("./dev", "release", "archive", part)
            self.assertEqual(done.returncode, 2, part)
            self.assertIn("is not one of the parts of a release", done.stderr, part)

    def test_a_command_that_needs_apt_refuses_before_it_builds(self):
        for command in ("package", "wheel", "release", "lint", "fuzz", "sanitize", "mutants", "ci"):
            done = self.run_here("./dev", "--conda", command)
            self.assertEqual(done.returncode, 1, command)
            self.assertIn("this command works only with --apt", done.stderr, command)


class CMake(unittest.TestCase):
    def test_all_missing_libraries_are_listed_with_their_packages(self):
        hidden = [f"-DCMAKE_DISABLE_FIND_PACKAGE_{name}=ON" for name in ("spdlog", "RocksDB")]
        with tempfile.TemporaryDirectory() as build:
            done = subprocess.run(["cmake", "-S", SOURCE, "-B", build, "-G", "Ninja", *hidden],
                                  capture_output=True, text=True, timeout=240)
        self.assertEqual(done.returncode, 1)
        self.assertEqual(done.stderr.count("CMake Error"), 1, done.stderr)
        self.assertIn("spdlog (Debian: libspdlog-dev; conda-forge: spdlog)", done.stderr)
        self.assertIn("RocksDB (Debian: librocksdb-dev; conda-forge: rocksdb)", done.stderr)


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1], verbosity=2)
