"""Implements as much of ssh, scp, sudo and systemd as the manual's examples need.

stand_ins.py PROGRAM ARGS
"""

import glob
import itertools
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.path.append(str(Path(__file__).parent.parent / "deploy"))
import service_manager  # noqa: E402

STATE = Path("/run/units")


def namespace_of(host):
    host = host.rpartition("@")[2]
    name = {f"10.0.0.{number}": name for number, name in enumerate("abcd", 1)}.get(host, host)
    return Path("/run/lab/pids", name).read_text()


def as_user(user):
    return ["setpriv", "--reuid", user, "--regid", user, "--init-groups"]


def ssh(*args):
    host, *words = itertools.dropwhile(lambda arg: arg.startswith("-"), args)
    os.execvpe("nsenter", ["nsenter", "--target", namespace_of(host), "--net", "--mount", "--uts",
                           "bash", "-c", "umask 022; cd; " + " ".join(words)],
               {name: os.environ[name] for name in ("PATH", "HOME")})


def scp(*args):
    def local(path):
        host, colon, rest = path.partition(":")
        return f"/proc/{namespace_of(host)}/root{os.path.join('/root', rest)}" if colon else path
    os.execvp("cp", ["cp", *(local(arg) for arg in args if arg != "-q")])


def sudo(*args):
    """Runs a command as another user. Like the real sudo, it drops the caller's environment."""
    user, words = (args[1], args[2:]) if args[0] == "-u" else ("root", args)
    os.execvpe("setpriv", [*as_user(user), "env", *words], {"PATH": os.environ["PATH"]})


def journal(name):
    return Path("/run/lab/journal", f"{socket.gethostname()}-{name}")


def journalctl(*args):
    name = args[args.index("-u") + 1].removesuffix(".service")
    lines = journal(name).read_text().splitlines(keepends=True)
    sys.stdout.writelines(lines[-int(args[args.index("-n") + 1]):] if "-n" in args else lines)


def settings_of(name):
    settings = {}
    instance = name.partition("@")[2].rpartition(".")[0]
    template = name.replace(f"@{instance}", "@")
    for path in (f"/usr/lib/systemd/system/{template}", f"/etc/systemd/system/{name}",
                 *sorted(glob.glob(f"/etc/systemd/system/{name}.d/*.conf"))):
        if os.path.exists(path):
            for key, values in service_manager.unit(path).items():
                for value in values:  # An empty value clears the list.
                    value = value.replace("%i", instance or "%i")
                    settings[key] = [*settings.get(key, []), value] if value else []
    return settings


def sockets_of(name):
    settings = settings_of(f"{name}.socket")
    for path in settings.get("ListenStream", []):
        Path(path).parent.mkdir(exist_ok=True)
        Path(path).unlink(missing_ok=True)
        yield service_manager.listen_at(path)
        shutil.chown(path, group=settings["SocketGroup"][-1])
        os.chmod(path, int(settings["SocketMode"][-1], 8))


def supervise(name, settings, report):
    """Runs a service and restarts it as its unit specifies. Reports how the first start went."""
    user = settings.get("User", ["root"])[-1]
    notify = STATE / f"{name}.notify"
    notify.unlink(missing_ok=True)
    service = service_manager.Service(str(notify), str(journal(name)))
    sockets = list(sockets_of(name))
    variables = [word for line in settings.get("Environment", []) for word in shlex.split(line)]
    for state in settings.get("StateDirectory", []):
        if not os.path.exists(f"/var/lib/{state}"):
            os.mkdir(f"/var/lib/{state}", 0o700)
            shutil.chown(f"/var/lib/{state}", user, user)
        variables.append(f"STATE_DIRECTORY=/var/lib/{state}")
    os.umask(int(settings.get("UMask", ["022"])[-1], 8))
    stopping = threading.Event()

    def stop(*_):
        stopping.set()
        if os.path.exists(f"/proc/{service.main}"):
            os.kill(service.main, signal.SIGTERM)

    def listen():
        while True:
            try:
                service.wait_for("READY")
            except AssertionError:  # It is normal that no notification arrives for a while.
                continue
            (STATE / f"{name}.main").write_text(str(service.main))
            report(b"ready")

    signal.signal(signal.SIGTERM, stop)
    threading.Thread(target=listen, daemon=True).start()
    while True:
        service.start([*as_user(user), *shlex.split(settings["ExecStart"][-1])],
                      dict(word.split("=", 1) for word in variables), *sockets)
        (STATE / f"{name}.main").write_text(str(service.main))
        if settings.get("Type", ["simple"])[-1] in ("simple", "exec"):
            report(b"ready")
        while True:  # After a reload, the new process is still running when the first one exits.
            try:
                code = os.waitstatus_to_exitcode(os.wait()[1])
            except ChildProcessError:
                break
        (STATE / f"{name}.main").unlink(missing_ok=True)
        report(b"failed" if code else b"ready")
        restart = settings.get("Restart", ["no"])[-1]
        wanted = restart == "always" or (restart == "on-failure" and code != 0)
        if not wanted or str(code) in settings.get("RestartPreventExitStatus", []):
            return
        if stopping.wait(float(settings.get("RestartSec", ["0.1"])[-1])):
            return


def pid_of(name, role):
    try:
        pid = int((STATE / f"{name}.{role}").read_text())
        os.kill(pid, 0)
        return pid
    except (OSError, ValueError):
        return None


def start_instance(name):
    """Runs an instance of a one-shot template to its end. A timer must exist, but never elapses."""
    template, instance = name.split("@")
    kind = "timer" if instance.endswith(".timer") else "service"
    settings = settings_of(f"{template}@.{kind}")
    if not settings:
        sys.exit(f"Unit {name} not found.")
    if kind == "service":
        user = settings["User"][-1].replace("%i", instance)
        home = os.path.expanduser(f"~{user}")
        subprocess.run([*as_user(user), *shlex.split(settings["ExecStart"][-1])], check=True,
                       cwd=settings["WorkingDirectory"][-1].replace("~", home),
                       env={"HOME": home, "PATH": os.environ["PATH"]})


def start(name):
    if "@" in name and settings_of(f"{name}.service").get("Type") != ["notify"]:
        return start_instance(name)
    if pid_of(name, "supervisor"):
        return
    settings = settings_of(f"{name}.service")
    if not settings:
        sys.exit(f"Unit {name}.service not found.")
    STATE.mkdir(exist_ok=True)
    ours, theirs = socket.socketpair(type=socket.SOCK_DGRAM)
    theirs.setblocking(False)
    if supervisor := os.fork():
        (STATE / f"{name}.supervisor").write_text(str(supervisor))
        if ours.recv(16) != b"ready":
            sys.exit(f"Job for {name}.service failed because the control process exited with "
                     "error code.")
        return
    os.setsid()
    os.chdir("/")
    ours.close()
    for descriptor in range(3):
        os.dup2(os.open(journal(name), os.O_RDWR | os.O_APPEND | os.O_CREAT), descriptor)

    def report(outcome):
        try:
            theirs.send(outcome)
        except OSError:  # Only the first report has a listener.
            pass

    supervise(name, settings, report)
    os._exit(0)


def stop(name):
    if supervisor := pid_of(name, "supervisor"):
        os.kill(supervisor, signal.SIGTERM)
        while pid_of(name, "supervisor"):
            time.sleep(0.02)


def systemctl(*args):
    verb, *units = [arg for arg in args if not arg.startswith("-")]
    for name in (unit.removesuffix(".service").removesuffix(".socket") for unit in units):
        main = pid_of(name, "main")
        if verb == "start" or (verb == "enable" and "--now" in args):
            start(name)
        elif verb == "stop" or (verb == "disable" and "--now" in args):
            stop(name)
        elif verb == "restart":
            stop(name)
            start(name)
        elif verb == "reload" and main:
            settings = settings_of(f"{name}.service")
            for line in settings["ExecReload"]:
                line = line.replace("$MAINPID", str(main))
                with journal(name).open("a") as log:
                    if subprocess.call([*as_user(settings["User"][-1]), *shlex.split(line)],
                                       env={"MAINPID": str(main), "PATH": os.environ["PATH"]},
                                       stdout=log, stderr=log):
                        sys.exit(f"Job for {name}.service failed.")
        elif verb == "is-active":
            if "--quiet" not in args:
                print("active" if main else "inactive")
            if not main:
                sys.exit(3)
        elif verb not in ("enable", "disable"):
            sys.exit(f"the lab's systemctl cannot {verb} {name}")


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL if sys.argv[1] != "systemctl" else signal.SIG_IGN)
    {"ssh": ssh, "scp": scp, "sudo": sudo, "journalctl": journalctl,
     "systemctl": systemctl}[sys.argv[1]](*sys.argv[2:])
