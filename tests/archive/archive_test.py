"""Runs the portable archive. `./dev archive --try` and `./dev archive arm64 --try` run this.

archive_test.py ARCHIVE SYSTEM TEST...
  SYSTEM supplies glibc and libgcc_s, and nothing else. It is a conda environment with glibc 2.34
  for BareRoot and FirstSteps, and the cross-build's sysroot for Emulated.

It needs root, and runs in namespaces of its own, so its fixed ports are free.
"""

import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

from harness.server import Server
from harness.waiting import PATIENCE, eventually

ARCHIVE, SYSTEM = (Path(path).resolve() for path in sys.argv[1:3])
PLACE = "srv/any where"
GLIBC = "libc.so.6 libdl.so.2 libm.so.6 libpthread.so.0".split()


def run(*command):
    done = subprocess.run(command, text=True, capture_output=True, timeout=PATIENCE)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


class Unpacked(unittest.TestCase):
    """A root that has only the archive, until a test adds glibc."""

    emulator = ()

    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", self.root)
        self.addCleanup(run, "umount", "--lazy", self.root)
        self.top = self.root / PLACE
        for directory in (PLACE, "etc", "proc", "dev", "lib", "lib64", "tmp", "bin"):
            (self.root / directory).mkdir(parents=True)
        run("tar", "-xf", ARCHIVE, "-C", self.top, "--strip-components=1")
        run("mount", "-t", "proc", "proc", self.root / "proc")
        run("cp", "-a", "/dev/null", "/dev/urandom", self.root / "dev")
        (self.root / "current").symlink_to(PLACE)

    def command(self, program, *arguments):
        return [shutil.which("chroot"), self.root, *self.emulator, f"/current/bin/{program}", *arguments]

    def start(self, address, command):
        server = Server(address)
        server.run(command, {})
        self.addCleanup(server.kill)
        return server

    def ctl(self, *arguments):
        return run(*self.command("holdfastctl", *self.login, "--timeout=30s", *arguments))

    def start_member(self, number):
        return self.start(f"127.0.0.{number}:2381",
                          self.command("holdfastd", f"--config-file=/prod/members/m{number}/holdfastd.toml"))

    def start_cluster(self, hosts):
        """Starts the production recipe's members, with TLS and auth, on 127.0.0.1 to .3."""
        run(*self.command("holdfastctl", "certs", "init", "/prod",
                          *(f"m{number}={host}" for number, host in enumerate(hosts, 1))))
        for number in (1, 2, 3):
            file = self.root / f"prod/members/m{number}/holdfastd.toml"
            text = re.sub("/etc/holdfast|/var/lib/holdfast", f"/prod/members/m{number}", file.read_text())
            file.write_text(re.sub(r"(?m)^(listen.*//)[\d.]+", rf"\g<1>127.0.0.{number}", text))
        self.endpoints = [f"https://{host}:2379" for host in hosts]
        self.tls = {f"{kind}_file": f"/prod/clients/root/{file}"
                    for kind, file in (("ca", "ca.crt"), ("cert", "client.crt"), ("key", "client.key"))}
        self.login = ["--endpoints", ",".join(self.endpoints), "--cacert", self.tls["ca_file"],
                      "--cert", self.tls["cert_file"], "--key", self.tls["key_file"]]
        members = [self.start_member(number) for number in (1, 2, 3)]
        for member in members:
            member.await_status("/readyz")
        self.ctl("put", "/config/pool-size", "200")
        self.assertEqual(members[0].metrics()["etcd_server_has_leader"], 1)
        return members

    def configure_agent(self, *ports, **fields):
        (self.root / "agent.json").write_text(json.dumps({
            "endpoints": self.endpoints, "tls": self.tls, "disk_dir": "/cache",
            "listen": [{"address": f"127.0.0.1:{port}", "readers": "anybody"} for port in ports],
            "prefixes": [{"prefix": "/config/", "policy": "latest", **fields}]}))

    def start_agent(self):
        agent = self.start("127.0.0.1:2479", self.command("holdfast-agent", "--config", "/agent.json"))
        agent.await_status("/readyz")
        return agent

    def read(self, port):
        return run(*self.command("holdfastctl", f"--endpoints=127.0.0.1:{port}", "--timeout=30s", "get",
                                 "/config/pool-size", "--print-value-only"))


class Contents(Unpacked):
    def test_units_licenses_and_checksum(self):
        units = "".join(file.read_text() for file in self.top.glob("lib/systemd/system/*"))
        self.assertEqual(set(re.findall(r"=-?(/\S*/bin/holdfast\S*)", units)),
                         {"/opt/holdfast/bin/holdfastd", "/opt/holdfast/bin/holdfast-agent"})
        for package in ("libssl3", "librocksdb7.8", "libbsd0", "libcairo2", "libcli11-dev"):
            self.assertIn("Copyright", (self.top / "licenses" / package).read_text())
            self.assertRegex((self.top / "licenses/bundled-libraries.txt").read_text(), rf"(?m)^{re.escape(package)} \d")
        licenses = (file.read_text(errors="replace") for file in self.top.glob("licenses/*") if file.is_file())
        self.assertTrue(any("GCC RUNTIME LIBRARY EXCEPTION" in text for text in licenses))
        self.assertIn("The etcd Authors", (self.top / "NOTICE").read_text())
        self.assertEqual(Path(f"{ARCHIVE}.sha256").read_text().split(),
                         [hashlib.sha256(ARCHIVE.read_bytes()).hexdigest(), ARCHIVE.name])

    def test_the_scripts_reject_an_unknown_word(self):
        for script in ("install", "cluster", "demo"):
            done = subprocess.run([self.top / script, "sever"], text=True, capture_output=True)
            self.assertEqual((done.returncode, done.stderr[:6]), (2, "usage:"))

    def test_no_library_can_take_the_place_of_a_machines_own(self):
        self.assertEqual({file.name[:11] for file in self.top.glob("lib/*.so*")}, {"libholdfast"})


class OnlyGlibc(Unpacked):
    def setUp(self):
        super().setUp()
        for name in (*GLIBC, "ld-linux-x86-64.so.2"):
            shutil.copy(SYSTEM / "x86_64-conda-linux-gnu/sysroot/lib64" / name, self.root / "lib64")
        shutil.copy(SYSTEM / "lib/libgcc_s.so.1", self.root / "lib64")
        self.assertIn("version 2.34", run("chroot", self.root, "/lib64/libc.so.6"))


class BareRoot(OnlyGlibc):
    def test_every_symbol_resolves_without_a_warning(self):
        for program in ("holdfastd", "holdfastctl", "holdfast-agent"):
            self.assertIn(ARCHIVE.name.split("-")[1], run(*self.command(program, "--version")))
        for file in (*self.top.glob("bin/*"), *self.top.glob("libexec/holdfast/holdfast*"), self.top / "lib/libholdfast.so"):
            # This is what `ldd -r` does.
            done = subprocess.run(["/lib64/ld-linux-x86-64.so.2", f"/current/{file.relative_to(self.top)}"],
                                  env={"LD_BIND_NOW": "1", "LD_WARN": "1", "LD_TRACE_LOADED_OBJECTS": "1"},
                                  preexec_fn=lambda: os.chroot(self.root), text=True, capture_output=True)
            self.assertIn("libc.so.6 => /lib64/libc.so.6", done.stdout)
            self.assertNotIn("not found", done.stdout)
            self.assertEqual((done.returncode, done.stderr), (0, ""), file)

    def test_cluster_and_agent_with_dns_user_names_and_reloads(self):
        (self.root / "etc/resolv.conf").write_text("nameserver 127.0.0.53\n")
        (self.root / "etc/nsswitch.conf").write_text("passwd: files systemd\nhosts: files dns\n")
        (self.root / "etc/passwd").write_text("web:x:1234:1234::/:/bin/false\n")
        (self.root / "etc/group").write_text("readers:x:4321:\n")
        self.start(None, [shutil.which("dnsmasq"), "--no-daemon", "--conf-file=/dev/null", "--no-resolv",
                          "--no-hosts", "--local=/test/", "--bind-interfaces", "--listen-address=127.0.0.53",
                          *(f"--host-record=m{n}.test,127.0.0.{n}" for n in (1, 2, 3))]).await_log("started")
        self.start_cluster(["m1.test", "m2.test", "m3.test"])
        self.ctl("backup", "/backup")
        self.ctl("backup", "verify", "/backup")

        files = {"directory": "/files", "owner": "web", "group": "readers"}
        self.configure_agent(2479, files=files)
        agent = self.start_agent()
        written = eventually(lambda: next(self.root.glob("files/**/pool-size"), None), "the file").stat()
        self.assertEqual((written.st_uid, written.st_gid), (1234, 4321))
        self.assertTrue(any(name.startswith("holdfast_agent_connections") for name in agent.metrics()))

        # An upgrade moves the link to another directory, and reloads.
        shutil.copytree(self.top, self.root / "next")
        run("ln", "-sfn", "next", self.root / "current")
        self.configure_agent(2479, 2480, files=files)
        agent.process.send_signal(signal.SIGHUP)
        agent.client = "127.0.0.1:2480"
        agent.await_status("/readyz")
        self.assertEqual(self.read(2480), "200")
        successor = run("pgrep", "-P", str(agent.process.pid))
        self.assertIn("/next/lib/libholdfast-grpc", Path(f"/proc/{successor}/maps").read_text())
        eventually(lambda: "keeper" in Path(f"/proc/{agent.process.pid}/comm").read_text(), "the old agent to leave")
        agent.stop()

        self.configure_agent(2479, files={**files, "owner": "nobody-here"})
        with self.assertRaisesRegex(AssertionError, "a name that this machine knows"):
            run(*self.command("holdfast-agent", "--config", "/agent.json", "--check-config"))


class FirstSteps(OnlyGlibc):
    """What the manual has a new user do. The root also has busybox, for the scripts."""

    def setUp(self):
        self.begin = time.monotonic()
        super().setUp()
        shutil.copy(shutil.which("busybox"), self.root / "bin")
        shutil.copy(SYSTEM / "x86_64-conda-linux-gnu/sysroot/lib64/libresolv.so.2", self.root / "lib64")
        run("chroot", self.root, "/bin/busybox", "--install", "-s", "/bin")
        (self.root / "tmp").chmod(0o1777)

    def shell(self, line, user="1000:1000"):
        """Returns a command that runs the line in /tmp, with the directories that RHEL's sudo searches."""
        return ["env", "-i", "PATH=/sbin:/bin:/usr/sbin:/usr/bin", shutil.which("chroot"), f"--userspec={user}",
                self.root, "/bin/sh", "-ec", f"cd /tmp; {line}"]

    def test_the_demo_has_a_result_within_a_minute_and_passes(self):
        with subprocess.Popen(self.shell("/current/demo"), text=True, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT) as demo:
            lines = [(time.monotonic() - self.begin, line) for line in demo.stdout]
        output = "".join(line for _, line in lines)
        self.assertEqual(demo.returncode, 0, output)
        first = next(seconds for seconds, line in lines if "members store" in line)
        print(f"first result after {first:.1f} s, all after {lines[-1][0]:.0f} s ... ", end="", flush=True)
        self.assertLess(first, 60)
        self.assertLessEqual(len(lines), 40, output)
        self.assertNotIn("Fontconfig", output)
        # This root has no etcd client for the agent's row, but the new machine needs the agent too.
        for story in ("logins with a password", "logs a customer in", "drills/june-12-summary.svg"):
            self.assertIn(story, output)
        for plot in ("june-12", "june-12-summary"):
            self.assertIn("<svg", (self.root / f"tmp/drills/{plot}.svg").read_text())

    def test_three_members_serve_a_c_program_and_the_bench(self):
        self.assertIn("up: --endpoints 127.0.0.1:2379,", run(*self.shell("/current/cluster up")))
        self.addCleanup(run, *self.shell("/current/cluster down"))
        self.assertEqual(run(*self.shell("/current/cluster up")).count("runs already"), 3)
        with self.assertRaisesRegex(AssertionError, "another program listens on port 2379"):
            run(*self.shell("mkdir other; cd other; /current/cluster up"))
        self.assertIn("put", run(*self.shell("/current/bin/holdfast-bench put --endpoints 127.0.0.1:2379 --duration 1s")))
        run(*self.shell("/current/bin/holdfastctl put /config/edge/pool-size 200"))

        # The manual's program is built on this machine, and runs in the root.
        source = re.search(r"(?s)```c\n(.*?)```", (self.top / "docs/use/c-and-python.md").read_text())[1]
        (self.root / "limits.c").write_text(source)
        flags = run("pkg-config", "--cflags", "--libs", self.root / "current/lib/pkgconfig/holdfast.pc")
        run("cc", self.root / "limits.c", "-o", self.root / "limits", *flags.split())
        (self.root / self.root.relative_to("/")).parent.mkdir(parents=True, exist_ok=True)
        (self.root / self.root.relative_to("/")).symlink_to("/")
        self.assertRegex(run(*self.shell("HOLDFAST_CACHE_DIR=cache /limits")), "^200, at most")

        run(*self.shell("kill -9 $(cat .cluster/node2.pid .cluster/node3.pid)"))
        self.assertEqual(run(*self.shell("/current/bin/holdfastctl get /config/edge/pool-size --print-value-only "
                                         "--consistency stale-if-down")), "200")
        self.assertIn("stopped node1", run(*self.shell("/current/cluster down")))
        self.assertRegex(run(*self.shell("HOLDFAST_CACHE_DIR=cache /limits")), "^200, at most")
        self.assertEqual(run(*self.shell("/current/cluster up >/dev/null; /current/bin/holdfastctl get "
                                         "/config/edge/pool-size --print-value-only")), "200")
        run(*self.shell("/current/cluster down --wipe; test ! -e .cluster"))

    def test_sudo_on_rhel_finds_the_installed_programs(self):
        (self.root / "usr/sbin").mkdir(parents=True)
        # busybox has no `install`, and that of this machine needs some libraries.
        shutil.copy(shutil.which("install"), self.root / "bin")
        for library in re.findall(r"=> (/\S+)", run("ldd", shutil.which("install"))):
            if Path(library).name not in GLIBC:
                shutil.copy(library, self.root / "lib64")
        (self.root / "bin/systemd-sysusers").write_text("#!/bin/sh\necho $1 | grep -o 'holdfast[a-z-]*.conf' | "
                                                        "sed s/.conf/:x:900:/ >>/etc/group\n")
        (self.root / "bin/systemd-sysusers").chmod(0o755)
        install = self.shell("/current/install server agent", "0:0")
        run(*install)
        for program in ("holdfastd", "holdfastctl", "holdfast-agent", "holdfast-bench"):
            self.assertIn(program, run(*self.shell(f"{program} --help", "0:0")))
        self.assertEqual(run(*install), "")


class Emulated(Unpacked):
    emulator = ("/bin/qemu-aarch64", "-cpu", "cortex-a72")  # Plain ARMv8.0.

    def ctl(self, *arguments):
        """Uses this machine's etcdctl. On a busy machine, a holdfastctl whose code qemu is still
        translating misses its fixed time limit for a connection."""
        login = [word.replace("/prod/", f"{self.root}/prod/") for word in self.login]
        return run("etcdctl", *login, "--dial-timeout=30s", "--command-timeout=30s", *arguments)

    def test_cluster_survives_a_killed_member_and_an_agent_reads(self):
        qemu = shutil.which("qemu-aarch64")
        shutil.copy(qemu, self.root / "bin")
        run("cp", "--parents", "-L", *re.findall(r"/\S+", run("ldd", qemu)), self.root)
        for name in (*GLIBC, "ld-linux-aarch64.so.1", "libgcc_s.so.1"):
            shutil.copy(SYSTEM / "usr/lib/aarch64-linux-gnu" / name, self.root / "lib")
        first, *others = self.start_cluster(["127.0.0.1", "127.0.0.2", "127.0.0.3"])
        first.kill()
        for member in others:
            member.await_status("/readyz")
        self.ctl("put", "/config/pool-size", "300")
        self.start_member(1).await_status("/readyz")
        self.login[1] = self.endpoints[0]
        self.assertEqual(self.ctl("get", "/config/pool-size", "--print-value-only"), "300")
        self.configure_agent(2479)
        self.start_agent()
        self.login = ["--endpoints=127.0.0.1:2479"]
        self.assertEqual(self.ctl("get", "/config/pool-size", "--print-value-only"), "300")


if __name__ == "__main__":
    if os.getpid() != 1:
        os.execvp("unshare", ["unshare", "--net", "--pid", "--kill-child", "--mount-proc",
                              sys.executable, "-B", *sys.argv])
    run("ip", "link", "set", "lo", "up")
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[3:]])
