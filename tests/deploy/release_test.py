#!/usr/bin/env python3
"""Tests how deploy/release bundles libraries, and describes the directory of a release.

release_test.py BUILD_DIR SOURCE_DIR
"""

import io
import shutil
import subprocess
import sys
import tarfile
import tempfile
import unittest
import zipfile
from pathlib import Path

RELEASE = Path(sys.argv[2]).resolve() / "deploy/release"
sys.path.insert(0, str(RELEASE))

from bundle import bundle  # noqa: E402


class InFolder(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def run_here(self, *command):
        return subprocess.run(command, cwd=self.folder, capture_output=True, text=True)


@unittest.skipUnless(shutil.which("patchelf"), "patchelf is not installed")
class Bundle(InFolder):
    def compile(self, output, source, *options):
        (self.folder / output).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / "source.c").write_text(source)
        done = self.run_here("cc", "source.c", "-o", output, "-fPIC", *options)
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_a_program_and_a_bundle_each_keep_their_own_copy_of_a_library(self):
        (self.folder / "map").write_text("TLS_1.0 { global: name; };")
        for place, name in (("conda/lib", self.folder / "conda/ssl"), ("machine", "of the machine")):
            self.compile(f"{place}/libtls.so.1", f'const char* name(void) {{ return "{name}"; }}', "-shared",
                         "-Wl,-soname,libtls.so.1,--version-script=map")
        (self.folder / "conda/conda-meta").mkdir()
        self.compile("out/libours.so", "const char* name(void); const char* ours(void) { return name(); }",
                     "-shared", "conda/lib/libtls.so.1")
        originals = bundle([self.folder / "out/libours.so"], self.folder / "out",
                           lambda name: self.folder / "conda/lib" / name)
        self.assertEqual(originals, [self.folder.resolve() / "conda/lib/libtls.so.1"])
        shutil.rmtree(self.folder / "conda")
        self.compile("program", '#include <stdio.h>\nconst char *name(void), *ours(void);'
                     'int main(void) { printf("%s, %s", name(), ours()); }',
                     "machine/libtls.so.1", "out/libours.so", "-Wl,-rpath,machine")
        self.assertRegex(self.run_here("./program").stdout, "^of the machine, /dev/null/+ssl$")


class Manifest(InFolder):
    def write(self, files):
        with zipfile.ZipFile(self.folder / "a.whl", "w") as wheel, tarfile.open(self.folder / "b.tar.gz", "w:gz") as tar:
            for name, text in files.items():
                wheel.writestr(f"holdfast/lib/licenses/{name}", text)
                entry = tarfile.TarInfo(f"holdfast-1/licenses/{name}")
                entry.size = len(text)
                tar.addfile(entry, io.BytesIO(text.encode()))
        (self.folder / "c.deb").write_text("a package")
        return self.run_here(sys.executable, "-B", RELEASE / "manifest.py", ".")

    def test_it_lists_the_libraries_and_sums_every_file(self):
        self.write({"bundled-libraries.txt": "zlib 1.3 Debian\n", "zlib": "a license"})
        self.assertEqual((self.folder / "bundled-libraries.txt").read_text(),
                         "a.whl zlib 1.3 Debian\nb.tar.gz zlib 1.3 Debian\n")
        self.assertEqual(self.run_here("sha256sum", "--check", "SHA256SUMS").stdout,
                         "a.whl: OK\nb.tar.gz: OK\nbundled-libraries.txt: OK\nc.deb: OK\n")

    def test_it_fails_if_the_list_or_a_license_is_missing(self):
        for files, error in (({}, "a.whl does not list its libraries\n"),
                             ({"bundled-libraries.txt": "zlib 1.3 Debian\n"}, "a.whl lacks the licenses of zlib\n")):
            done = self.write(files)
            self.assertEqual((done.returncode, done.stderr), (1, error))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
