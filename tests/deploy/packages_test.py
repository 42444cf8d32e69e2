#!/usr/bin/env python3
"""Tests the Debian packages on clean machines, which are copies of a minimal Debian root.

The first machine goes from the first install to the purge. Its members are started with the unit's
ExecStart and a NOTIFY_SOCKET, and its cluster of three uses the settings file's example for three
machines. The second machine builds C++, C and Python programs against the packages. The third is
set up by the steps of the Containerfile. The fourth has the agent, first alone and then with a
member.

packages_test.py PACKAGES_DIR SOURCE_DIR [OLD_HOLDFASTD] [TEST...]
  It needs root and debootstrap. `./dev package --try` runs it.
  OLD_HOLDFASTD is the binary that the members run before the upgrade (default: the same binary).
"""

import configparser
import glob
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import unittest

from deploy import service_manager
from deploy.agent_calls import probe, read
from harness.ports import own_host as address, reserved_address
from harness.server import Server, await_all_ready
from harness.waiting import PATIENCE

PACKAGES, SOURCE = sys.argv[1], sys.argv[2]
OLD_PROGRAM = sys.argv.pop(3) if sys.argv[3:] and os.path.isfile(sys.argv[3]) else None
OLD_VERSION = "0.0.1"
FIRST_RESPONSE = 60  # Seconds from `apt install` to the first response, as the README promises.
DATA = "/var/lib/holdfast"
CACHES = "/var/lib/holdfast-agent"
AGENT_FILE = "/etc/holdfast/agent.json"
# Users build their programs with these packages, and with the GCC and CMake that ./dev has installed.
TOOLS = ["binutils", "libc6-dev", "make", "pkg-config"]
TOOLCHAIN = [os.path.realpath(f"{PACKAGES}/../tools/{name}") for name in ("gcc", "cmake")]


def say(text: str) -> None:
    print(f"packages_test: {text}", flush=True)


def make_bare_debian(root: str) -> None:
    suite, archive = subprocess.check_output(
        ["apt-get", "indextargets", "--format", "$(CODENAME) $(REPO_URI)", "Created-By: Packages"],
        text=True).split()[:2]
    subprocess.run(["debootstrap", "--variant=minbase", suite, root, archive], check=True, stdout=subprocess.DEVNULL)
    with open(f"{root}/etc/hosts", "w", encoding="ascii") as hosts:
        hosts.write("127.0.0.1 localhost\n")
    Machine(root).run("apt-get", "update", "-qq")


class Machine:
    """A separate Debian installation in a directory."""

    def __init__(self, root: str) -> None:
        self.root = root

    def path(self, inside: str) -> str:
        return self.root + inside

    def command(self, *words: str) -> list[str]:
        """Returns a command line that runs `words` on this machine.

        It keeps the process id, so that signals arrive, and mounts /proc for this command only.
        """
        return ["unshare", "--mount", "sh", "-c", 'mount -t proc proc "$0/proc" && exec chroot "$0" "$@"', self.root, *words]

    def run(self, *words: str) -> str:
        done = subprocess.run(self.command(*words), text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              env={"PATH": os.environ["PATH"], "DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C.UTF-8"})
        if done.returncode != 0:
            raise AssertionError(f"{shlex.join(words)}: exit code {done.returncode}\n{done.stdout[-4000:]}")
        return done.stdout

    def install(self, *packages: str) -> str:
        files = []
        for package in packages:
            found = glob.glob(f"{PACKAGES}/{package}_*.deb")
            files += [f"/root/{os.path.basename(shutil.copy(file, self.path('/root')))}" for file in found]
            files += [] if found else [package]
        return self.run("apt-get", "install", "-y", *files)


class Member(Server):
    """One service, started as systemd would start it."""

    def __init__(self, machine: Machine, name: str, settings: str | None = None, **environment: str) -> None:
        super().__init__()
        unit = configparser.ConfigParser(strict=False, interpolation=None)
        unit.optionxform = str  # type: ignore[assignment, method-assign]
        unit.read(machine.path("/lib/systemd/system/holdfastd.service"))
        service = unit["Service"]
        words = shlex.split(service["ExecStart"])
        if settings is not None:
            words = [word.replace("/etc/holdfast/holdfastd.toml", settings) for word in words]
        notify = f"/run/{name}.notify"
        self._ready = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._ready.settimeout(PATIENCE)
        self._ready.bind(machine.path(notify))
        os.chmod(machine.path(notify), 0o666)
        self.run(machine.command(*as_user(service["User"]), *words),
                 {"PATH": os.environ["PATH"], "NOTIFY_SOCKET": notify, **environment})
        self._notify = machine.path(notify)

    def wait_until_ready(self) -> None:
        try:
            while b"READY=1" not in self._ready.recv(4096):
                pass
        except TimeoutError:
            raise AssertionError(f"it is never ready:\n{self.log[-4000:]}") from None

    def close(self) -> None:
        self.kill()
        self._ready.close()
        if os.path.exists(self._notify):
            os.unlink(self._notify)


class Agent(service_manager.Service):
    """The agent and its socket, set up from their units as systemd would do it."""

    def __init__(self, machine: Machine) -> None:
        super().__init__(machine.path("/run/agent.notify"), machine.path("/root/agent.log"))
        self._machine = machine
        self._unit = service_manager.unit(machine.path("/lib/systemd/system/holdfast-agent.service"))
        unit = service_manager.unit(machine.path("/lib/systemd/system/holdfast-agent.socket"))
        [self.path] = unit["ListenStream"]
        self.address = f"unix:{machine.path(self.path)}"
        machine.run("install", "-d", "-m", *unit["DirectoryMode"], os.path.dirname(self.path))
        # The agent identifies a socket by its path, so the socket is bound inside the chroot.
        outside = os.open("/", os.O_RDONLY)
        here = os.getcwd()
        os.chroot(machine.root)
        try:
            self._socket = service_manager.listen_at(self.path)
        finally:
            os.fchdir(outside)
            os.chroot(".")
            os.chdir(here)
            os.close(outside)
        machine.run("chgrp", *unit["SocketGroup"], self.path)
        machine.run("chmod", *unit["SocketMode"], self.path)

    def _words(self, line: str) -> list[str]:
        return [*as_user(*self._unit["User"]), *shlex.split(line.replace("$MAINPID", str(self.main)))]

    def start_unit(self) -> None:
        self.start(self._machine.command(*self._words(*self._unit["ExecStart"])), {"NOTIFY_SOCKET": "/run/agent.notify"}, self._socket)
        self.wait_for("READY")

    def reload_unit(self) -> int:
        """Returns the process that serves afterwards."""
        for line in self._unit["ExecReload"]:
            self._machine.run(*self._words(line))
        return self.wait_for("READY").sender

    def close(self) -> None:
        super().close()
        self._socket.close()


def as_user(name: str) -> list[str]:
    return ["setpriv", f"--reuid={name}", f"--regid={name}", "--init-groups", "--bounding-set=-all", "--no-new-privs"]


def old_package(folder: str, name: str = "holdfast-server") -> str:
    """Repackages a package with an earlier version number, and returns the path of the result."""
    [package] = glob.glob(f"{PACKAGES}/{name}_*.deb")
    shutil.rmtree(f"{folder}/old", ignore_errors=True)
    subprocess.run(["dpkg-deb", "-R", package, f"{folder}/old"], check=True)
    control = f"{folder}/old/DEBIAN/control"
    with open(control, encoding="utf-8") as file:
        text = re.sub(r"^Version: .*", f"Version: {OLD_VERSION}", file.read(), flags=re.MULTILINE)
    with open(control, "w", encoding="utf-8") as file:
        file.write(text)
    if OLD_PROGRAM is not None and name == "holdfast-server":
        shutil.copy(OLD_PROGRAM, f"{folder}/old/usr/bin/holdfastd")
    subprocess.run(["dpkg-deb", "--root-owner-group", "-Znone", "-b", f"{folder}/old", f"{folder}/old.deb"], check=True,
                   stdout=subprocess.DEVNULL)
    return f"{folder}/old.deb"


class Packages(unittest.TestCase):
    folder: str
    machine: Machine

    @classmethod
    def setUpClass(cls) -> None:
        # The path must be short, because a socket's path is limited to 107 bytes.
        cls.folder = tempfile.mkdtemp(prefix="holdfast-root.")
        cls.addClassCleanup(subprocess.run, ["rm", "-rf", "--one-file-system", cls.folder], check=True)
        say("making a bare Debian")
        make_bare_debian(f"{cls.folder}/bare")

    def setUp(self) -> None:
        self.machine = Machine(f"{self.folder}/root")
        subprocess.run(["cp", "-a", f"{self.folder}/bare", self.machine.root], check=True)
        self.addCleanup(subprocess.run, ["rm", "-rf", "--one-file-system", self.machine.root], check=True)

    def start(self, name: str, settings: str | None = None, **environment: str) -> Member:
        member = Member(self.machine, name, settings, **environment)
        self.addCleanup(member.close)
        return member

    def start_three(self) -> tuple[list[Member], str]:
        """Starts three members from the settings file's example, replacing only the addresses."""
        with open(self.machine.path("/etc/holdfast/holdfastd.toml"), encoding="utf-8") as file:
            shipped = file.read()
        members = []
        for number, name in enumerate("abc", 1):
            mine = re.sub(r'^#(name|[a-z-]+-urls|initial-cluster[a-z-]*) = ', r"\1 = ", shipped, flags=re.MULTILINE)
            mine = mine.replace(f"{DATA}/data", f"{DATA}/{name}").replace('name = "a"', f'name = "{name}"')
            mine = re.sub(r"^((?:listen|advertise)-.*)10\.0\.0\.1", rf"\g<1>10.0.0.{number}", mine, flags=re.MULTILINE)
            # The members cannot share the one loopback address.
            mine = mine.replace(",http://127.0.0.1:2379", "")
            mine = re.sub(r"10\.0\.0\.([123])", lambda found: address(int(found[1])), mine)
            self.assertEqual(mine.count(address(number)), 4, mine)
            with open(self.machine.path(f"/etc/holdfast/{name}.toml"), "w", encoding="utf-8") as file:
                file.write(mine)
            members.append(self.start(name, f"/etc/holdfast/{name}.toml"))
            members[-1].client = f"{address(number)}:2379"
        await_all_ready(members)
        return members, ",".join(member.client for member in members)

    def test_a_machine_from_install_to_purge(self) -> None:
        machine = self.machine
        url = f"http://{address(0)}:2379"
        begin = time.monotonic()
        machine.install("holdfast-server", "holdfast-client")
        self.assertEqual(os.listdir(machine.path(DATA)), [], "installing starts a member")
        alone = self.start("alone", HOLDFAST_LISTEN_CLIENT_URLS=url, HOLDFAST_LISTEN_PEER_URLS=f"http://{address(0)}:2380")
        alone.wait_until_ready()
        self.assertEqual(machine.run("holdfastctl", "--endpoints", f"{address(0)}:2379", "put", "greeting", "hello"), "OK\n")
        took = time.monotonic() - begin
        say(f"from `apt install` to the first answer: {took:.0f} s")
        self.assertLess(took, FIRST_RESPONSE)
        alone.stop()
        machine.install("man-db")  # systemd-analyze looks for the man page that the unit names.
        self.assertEqual(machine.run("systemd-analyze", "verify", "holdfastd.service"), "")
        self.assertEqual(machine.run("systemd-analyze", "verify", "holdfast-backup@root.service", "holdfast-backup@root.timer"), "")

        machine.run("apt-get", "purge", "-y", "holdfast-server")
        shutil.copy(old_package(self.folder), machine.path("/root/old.deb"))
        machine.run("apt-get", "install", "-y", "/root/old.deb")
        members, endpoints = self.start_three()
        try:
            machine.run("holdfastctl", "--timeout", f"{PATIENCE}s", "--endpoints", endpoints, "put", "greeting", "before")
        except AssertionError as error:
            raise AssertionError("\n".join([str(error), *(member.log[-1000:] for member in members)])) from None
        machine.install("holdfast-server")
        for number, name in enumerate("abc"):  # This upgrades one machine after the other.
            members[number].stop()
            members[number].close()
            members[number] = self.start(name, f"/etc/holdfast/{name}.toml")
            members[number].wait_until_ready()
            self.assertEqual(machine.run("holdfastctl", "--timeout", f"{PATIENCE}s", "--endpoints", endpoints,
                                         "get", "greeting", "--print-value-only"), "before\n")
        for member in members:
            member.stop()

        self.assertIn(f"the data stays in {DATA}", machine.run("apt-get", "remove", "-y", "holdfast-server"))
        self.assertEqual(sorted(os.listdir(machine.path(DATA))), ["a", "b", "c"])
        machine.run("touch", "/etc/holdfast/root.password")
        output = machine.run("apt-get", "purge", "-y", "holdfast-server")
        self.assertIn(f"deleting this member's data: {DATA}/", output)
        self.assertIn("other files stay in /etc/holdfast", output)
        self.assertTrue(os.path.exists(machine.path("/etc/holdfast/root.password")))
        self.assertFalse(os.path.exists(machine.path(DATA)))

    def point_agent_at(self, endpoint: str) -> None:
        """Sets the endpoint in the packaged settings file, which keeps its owner and mode."""
        with open(self.machine.path(AGENT_FILE), encoding="utf-8") as file:
            text, found = re.subn(r'"endpoints": \[.*?\]', f'"endpoints": ["{endpoint}"]', file.read())
        self.assertEqual(found, 1)
        with open(self.machine.path(AGENT_FILE), "w", encoding="utf-8") as file:
            file.write(text)

    def systemctl_calls(self, *words: str, active: bool) -> tuple[list[str], str]:
        """Runs a command while systemd appears to be running.

        Returns the command's systemctl calls that concern the agent, and its output.
        """
        machine = self.machine
        program, calls = machine.path("/bin/systemctl"), machine.path("/root/told")
        os.rename(program, f"{program}.real")
        with open(program, "w", encoding="ascii") as file:
            file.write(f'#!/bin/sh\ncase "$*" in *is-active*) exit {0 if active else 3} ;; *list-units*) exit ;; esac\necho "$*" >>/root/told\n')
        os.chmod(program, 0o755)
        os.makedirs(machine.path("/run/systemd/system"))
        with open(calls, "w+", encoding="utf-8") as file:
            output = machine.run(*words)
            lines = [line.strip() for line in file if "holdfast-agent" in line]
        os.rmdir(machine.path("/run/systemd/system"))
        os.rename(f"{program}.real", program)
        return lines, output

    def test_an_agent_from_install_to_purge(self) -> None:
        machine = self.machine
        machine.install("systemd", "man-db")
        shutil.copy(old_package(self.folder, "holdfast-agent"), machine.path("/root/old.deb"))
        calls, _ = self.systemctl_calls("apt-get", "install", "-y", "/root/old.deb", active=False)
        self.assertEqual((calls, glob.glob(machine.path("/etc/systemd/system/*/holdfast-agent.*"))), ([], []), "installing starts it")
        self.assertFalse(os.path.exists(machine.path("/usr/bin/holdfastd")))
        self.assertEqual(machine.run("systemd-analyze", "verify", "holdfast-agent.service", "holdfast-agent.socket",
                                     "holdfast-agent@web.service", "holdfast-site-agent.service"), "")
        self.assertEqual(machine.run("stat", "-c", "%U:%G %a", AGENT_FILE, CACHES),
                         "root:holdfast-agent 640\nholdfast-agent:holdfast-agent 700\n")

        machine.install("holdfast-server", "holdfast-client", "curl")
        endpoint, peer = (self.enterContext(reserved_address()) for _ in range(2))
        member = self.start("alone", HOLDFAST_LISTEN_CLIENT_URLS=f"http://{endpoint}",
                            HOLDFAST_LISTEN_PEER_URLS=f"http://{peer}")
        member.wait_until_ready()
        machine.run("holdfastctl", "--timeout", f"{PATIENCE}s", "--endpoints", endpoint, "put", "/config/pool-size", "200")
        self.point_agent_at(endpoint)
        agent = Agent(machine)
        self.addCleanup(agent.close)
        agent.start_unit()
        probe(agent.address, "/readyz")
        member.stop()
        self.assertEqual(agent.stop(), 0)
        agent.start_unit()
        response = read(agent.address, "/config/pool-size")
        self.assertEqual((response.value(), response.source), ("200", "disk"))

        machine.run("useradd", "--user-group", "service")
        ask = [*as_user("service"), "curl", "-fsS", "--unix-socket", agent.path, "http://localhost/v3/kv/range",
               "-d", '{"key": "L2NvbmZpZy9wb29sLXNpemU="}']
        self.assertRaisesRegex(AssertionError, "exit code 7", machine.run, *ask)
        machine.run("usermod", "-aG", "holdfast-readers", "service")
        self.assertIn('"MjAw"', machine.run(*ask))
        self.assertRaisesRegex(AssertionError, "Permission denied", machine.run, *as_user("service"), "cat", AGENT_FILE)

        [package] = glob.glob(f"{PACKAGES}/holdfast-agent_*.deb")
        shutil.copy(package, machine.path("/root/new.deb"))
        upgrade = ("apt-get", "install", "-y", "--reinstall", "/root/new.deb")
        self.assertEqual(self.systemctl_calls(*upgrade, active=False)[0], [])
        self.assertEqual(self.systemctl_calls(*upgrade, active=True)[0],
                         ["reload holdfast-agent.service", "reload holdfast-site-agent.service"])
        old = agent.main
        self.assertTrue(os.readlink(f"/proc/{old}/exe").endswith(" (deleted)"))
        new = agent.reload_unit()
        self.assertTrue(os.path.samefile(f"/proc/{new}/exe", machine.path("/usr/bin/holdfast-agent")), agent.log())
        self.assertEqual(agent.main, old)
        self.assertEqual(read(agent.address, "/config/pool-size").value(), "200")
        self.assertEqual(agent.stop(), 0)

        calls, output = self.systemctl_calls("apt-get", "remove", "-y", "holdfast-agent", active=True)
        self.assertEqual(calls, ["stop holdfast-agent.socket holdfast-agent.service holdfast-agent@*.service holdfast-site-agent.service"])
        self.assertIn(f"the disk caches stay in {CACHES}", output)
        self.assertTrue(os.listdir(machine.path(f"{CACHES}/copies")))
        machine.run("mkdir", "-p", f"{CACHES}-web/copies")
        output = machine.run("apt-get", "purge", "-y", "holdfast-agent")
        self.assertIn(f"deleting the disk caches: {CACHES}/", output)
        self.assertIn(f"disk cache stays in {CACHES}-web", output)
        self.assertTrue(os.path.exists(machine.path(f"{CACHES}-web/copies")))
        self.assertEqual([os.path.exists(machine.path(path)) for path in (CACHES, AGENT_FILE, f"{DATA}/data", "/etc/holdfast/holdfastd.toml")],
                         [False, False, True, True])

    def test_programs_are_built_against_the_packages(self) -> None:
        machine = self.machine
        machine.install("libholdfast-dev", "libholdfast0.5", "python3-holdfast", *TOOLS)
        for folder in ("client/examples", "tests/client"):
            shutil.copytree(f"{SOURCE}/{folder}", machine.path(f"/src/{folder}"))
        for folder in TOOLCHAIN:
            shutil.copytree(folder, machine.path(folder), symlinks=True)
        # CMake would prefer a compiler under /usr, which a recommended package may have brought.
        compilers = (f"CC={TOOLCHAIN[0]}/drivers/cc", f"CXX={TOOLCHAIN[0]}/drivers/c++")
        machine.run("env", *compilers, "/src/tests/client/installed_library_test.sh", "/src", "/usr")
        version = machine.run("pkg-config", "--modversion", "holdfast")
        self.assertEqual(machine.run("python3", "-c", "import holdfast; print(holdfast.version())"), version)

    def test_a_container_of_the_packages_serves_requests(self) -> None:
        machine = self.machine
        environment = {"PATH": os.environ["PATH"]}
        user, command = "0:0", [""]
        with open(f"{SOURCE}/deploy/Containerfile", encoding="utf-8") as file:
            text = re.sub(r"^#.*\n", "", file.read(), flags=re.MULTILINE).replace("\\\n", "")
        for word, rest in re.findall(r"^([A-Z]+) (.*)$", text, flags=re.MULTILINE):
            if word == "COPY":
                *patterns, there = rest.split()
                for pattern in patterns:
                    [package] = glob.glob(f"{PACKAGES}/{pattern}")
                    shutil.copy(package, machine.path(there))
            elif word == "RUN":
                machine.run("sh", "-c", rest)
            elif word == "ENV":
                environment |= dict(setting.split("=", 1) for setting in shlex.split(rest))
            elif word == "USER":
                user = rest
            elif word == "CMD":
                command = json.loads(rest)
            else:
                self.assertIn(word, ("FROM", "VOLUME", "EXPOSE"))
        self.assertTrue(os.path.getsize(machine.path("/etc/ssl/certs/ca-certificates.crt")))
        uid, gid = user.split(":")
        self.assertEqual(machine.run("getent", "group", "holdfast").split(":")[2], gid)
        environment = {name: value.replace("0.0.0.0", address(0)) for name, value in environment.items()}
        environment["HOLDFAST_LISTEN_PEER_URLS"] = f"http://{address(0)}:2380"
        member = Server(f"{address(0)}:2379")
        self.addCleanup(member.kill)
        member.run(machine.command("setpriv", f"--reuid={uid}", f"--regid={gid}", "--clear-groups", *command), environment)
        member.await_ready()
        self.assertEqual(machine.run("holdfastctl", "--timeout", f"{PATIENCE}s", "--endpoints", f"{address(0)}:2379",
                                     "put", "greeting", "hello"), "OK\n")
        # The same image can run an agent, as the user that the top of the Containerfile names.
        self.point_agent_at(f"{address(0)}:2379")
        machine.run("install", "-d", "-o", "2479", "/run/holdfast-agent")
        agent = service_manager.Service(machine.path("/run/agent.notify"), machine.path("/root/agent.log"))
        self.addCleanup(agent.close)
        agent.start(machine.command("setpriv", "--reuid=2479", "--regid=2479", "--clear-groups", "holdfast-agent"),
                    {**environment, "NOTIFY_SOCKET": "/run/agent.notify"})
        agent.wait_for("READY")
        there = f"unix:{machine.path('/run/holdfast-agent/agent.sock')}"
        probe(there, "/readyz")
        self.assertEqual((read(there, "greeting").value(), agent.stop()), ("hello", 0))
        self.assertTrue(glob.glob(machine.path(f"{CACHES}/copies/*.good")))
        member.stop()


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]], verbosity=2)
