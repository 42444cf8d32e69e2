"""Installs the Python module as a new user would, and reads through an outage with it.

wheel_test.py BUILD_DIR WHEEL SYSTEM [TEST...]
  SYSTEM is a conda environment with glibc 2.28 and Python. It needs root, and `./dev wheel --try`
  runs it.
"""

import email
import json
import os
import re
import shutil
import subprocess
import sys
import time
import unittest
import zipfile
from pathlib import Path

from harness.members import Cluster

WHEEL, SYSTEM = (Path(path).resolve() for path in sys.argv[2:4])
SOURCE = Path(__file__).resolve().parents[2]
GLIBC = ("ld-linux-x86-64.so.2 libc.so.6 libm.so.6 libpthread.so.0 libdl.so.2 librt.so.1 libutil.so.1 "
         "libresolv.so.2").split()


def run(*command, **options):
    done = subprocess.run(command, text=True, capture_output=True, **options)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


class Contents(unittest.TestCase):
    def setUp(self):
        self.wheel = self.enterContext(zipfile.ZipFile(WHEEL))

    def read(self, name):
        [path] = (path for path in self.wheel.namelist() if path.endswith(name))
        return self.wheel.read(path).decode()

    def test_the_metadata_has_the_license_and_the_description(self):
        metadata = email.message_from_string(self.read("/METADATA"))
        self.assertEqual((metadata["License"], metadata["Description-Content-Type"]), ("Apache-2.0", "text/markdown"))
        self.assertIn("import holdfast", metadata.get_payload())
        for name in ("LICENSE", "NOTICE"):
            self.assertEqual(self.read(f"/{name}"), (SOURCE / name).read_text())

    def test_the_libraries_are_those_that_the_tests_run_with(self):
        versions = dict(line.split()[:2] for line in self.read("/bundled-libraries.txt").splitlines())
        tested = dict(re.findall(r"- (\S+)=(\S+)", (SOURCE / "deps/environment.yml").read_text()))
        for name in ("libgrpc", "libprotobuf", "libabseil", "openssl"):
            self.assertTrue(versions[name].startswith(f"{tested[name]}."), (name, versions[name]))

    def test_no_file_names_a_directory_of_the_build(self):
        for directory in (SOURCE, WHEEL.parent):
            self.assertEqual([name for name in self.wheel.namelist() if bytes(directory) in self.wheel.read(name)], [])


class Outage(Cluster):
    def read_through_an_outage(self, python, folder, its_name):
        """`python` is a command. It sees `folder` as `its_name`."""
        key, certificate = self.folder / "key.pem", folder / "ca.pem"
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=member", "-keyout", key,
            "-out", certificate, "-addext", "subjectAltName=" + ",".join(
                {f"IP:{member.client.partition(':')[0]}" for member in self.new_cluster("abc")}))
        for member in self.members:
            member.scheme = "https"
            member.flags += [f"--cert-file={certificate}", f"--key-file={key}"]
        self.start_members()
        shutil.copy(SOURCE / "tests/wheel/service.py", folder)
        command = [*python, f"{its_name}/service.py", ",".join(member.url for member in self.members),
                   f"{its_name}/ca.pem", f"{its_name}/cache"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env={}) as service:
            print("200", file=service.stdin, flush=True)
            self.assertRegex(service.stdout.readline(), "^200 .*from mirror")
            for member in self.members:
                member.kill()
            self.assertRegex(service.communicate("\n")[0], "^200 <age")
        self.assertEqual(service.returncode, 0)
        self.assertRegex(run(*command, input="\n", env={}), "^200 .*from disk")


class OldGlibc(Outage):
    """Runs in a root that has only glibc 2.28 and Python."""

    def setUp(self):
        super().setUp()
        self.root = self.folder / "root"
        for directory in ("lib64", "proc", "dev", "tmp", "python"):
            (self.root / directory).mkdir(parents=True)
        for name in GLIBC:
            shutil.copy(SYSTEM / "x86_64-conda-linux-gnu/sysroot/lib64" / name, self.root / "lib64")
        shutil.copy(SYSTEM / "lib/libgcc_s.so.1", self.root / "lib64")
        shutil.copy(WHEEL, self.root)
        # The mounts last only as long as the command.
        enter = [shutil.which("unshare"), "--mount", "/bin/sh", "-c",
                 'mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && mount -r --bind "$1" "$0/python" && '
                 'shift && exec chroot "$0" "$@"', self.root, SYSTEM]
        self.assertIn("version 2.28", run(*enter, "/lib64/libc.so.6"))
        begin = time.monotonic()
        run(*enter, "/python/bin/python3", "-m", "venv", "/venv", env={})
        self.python = [*enter, "/venv/bin/python3"]
        run(*self.python, "-m", "pip", "install", "--no-index", f"/{WHEEL.name}", env={})
        print(f"installed in {time.monotonic() - begin:.0f} s ... ", end="", flush=True)

    def test_a_service_reads_through_an_outage(self):
        self.read_through_an_outage(self.python, self.root, "")

    def test_every_symbol_resolves_and_a_timeout_does_not_use_the_wall_clock(self):
        # Nothing listens at the address, so the call times out. It bypasses the module, because this
        # Python's own locks use the wall clock.
        config = json.dumps({"endpoints": [self.address()], "disk_dir": "/cache",
                             "prefixes": [{"prefix": "/config/", "policy": "latest"}]})
        program = ("import ctypes, sys; client = ctypes.c_void_p(); "
                   "ctypes.CDLL(sys.argv[1]).hf_open(sys.argv[2].encode(), None, ctypes.byref(client), None)")
        [library] = self.root.glob("venv/lib/*/site-packages/holdfast/lib/libholdfast.so.0.5")
        trace = self.folder / "trace"
        run(shutil.which("strace"), "-e", "futex", "-o", trace, *self.python, "-c", program,
            f"/{library.relative_to(self.root)}", config, env={"LD_BIND_NOW": "1"})
        first_wait = next(line for line in trace.read_text().splitlines() if "tv_sec" in line)
        self.assertIn("FUTEX_WAIT_PRIVATE", first_wait)


class GitUrl(Outage):
    def test_the_last_commit_builds_and_reads_through_an_outage(self):
        run(sys.executable, "-m", "venv", "--system-site-packages", "--without-pip", self.folder / "venv")
        python = self.folder / "venv/bin/python3"
        begin = time.monotonic()
        run(python, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--no-cache-dir",
            "--ignore-installed", f"git+{SOURCE.as_uri()}", env=os.environ | {"HOLDFAST_LIBRARY": ""})
        print(f"installed in {time.monotonic() - begin:.0f} s ... ", end="", flush=True)
        self.read_through_an_outage([python], self.folder, self.folder)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[4:]])
