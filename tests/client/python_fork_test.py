#!/usr/bin/env python3
"""Tests a Python client that is opened before a fork, also under application servers that fork.

python_fork_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast_c)
"""

import http.client
import os
import shutil
import signal
import subprocess
import sys
import unittest
from pathlib import Path

from harness.waiting import PATIENCE, WaitTimeout, eventually
from python_programs import BUILD, Base, needs

# These timeouts keep a child waiting for its client even on a busy machine.
LONG_WAITS = f"""
holdfast._session.CATCH_UP_SECONDS = holdfast._session.FIRST_READ_WAIT_SECONDS = {PATIENCE / 2}
"""


class Forks(Base):
    def test_parent_child_and_grandchild_all_keep_working(self):
        for fields in ("", "memory_only=True"):
            self.assertEqual(self.python(self.preamble(fields) + """
def step(number): write("/c/a", str(number)); print(value.value, flush=True)
in_child(lambda: (step(1), in_child(lambda: step(2)), step(3)))
step(4)"""), ["1", "2", "3", "4"])
            self.assertEqual(self.log, "")
            self.assert_no_crash()

    def test_the_cache_keeps_what_a_child_served_while_its_parent_was_disconnected(self):
        self.python(self.preamble() + """
write("/c/a", "1")
holdfast._session.REOPEN_AFTER_SECONDS = 3600
in_child(lambda: write("/c/a", "2"))
os.kill(os.getpid(), 15)""", status=-signal.SIGTERM)
        self.member.kill()
        self.assertEqual(self.python(self.preamble() + "print(value.value)"), ["2"])

    def test_a_watch_and_a_callback_get_only_what_is_new(self):
        self.assertEqual(self.python(self.preamble() + """
told, watch = queue.SimpleQueue(), client.watch("/c/")
write("/c/b", "same"); next(watch)
value.on_change(told.put); told.get()
def look(): print(told.get(), *[change.key.decode() for change in next(watch).changes], flush=True)
in_child(lambda: (write("/c/a", "1"), look()))
look()"""), ["1", "/c/a"] * 2)

    def test_a_parser_still_rejects_and_a_deleted_key_keeps_its_value(self):
        self.assertEqual(self.python(self.preamble() + """
def child():
    client.put("/c/a", "x")
    while not mirror.status()["refused_revision"]: time.sleep(0.01)
    print(value.value)
    mirror.wait_for(client.delete("/c/a").token, 60)
write("/c/b", ""); write("/c/a", "1"); in_child(child)
in_child(lambda: (print(value.value), write("/c/a", "2"), print(value.value)))"""), ["1", "1", "2"])

    def test_a_child_has_the_default_while_the_key_is_absent(self) -> None:
        self.assertEqual(self.python(self.preamble("memory_only=True") + """
limit = client.live("/c/limit", int, default=7)
def child(): write("/c/b", ""); print(limit.value)
in_child(child); write("/c/limit", "1"); in_child(child)
mirror.wait_for(client.delete("/c/limit").token, 60); in_child(child)"""), ["7", "1", "7"])

    def test_a_child_fails_closed_while_the_key_is_absent(self) -> None:
        self.assertEqual(self.python(self.preamble("policy='fail-closed', max_age='1h'") + LONG_WAITS + """
def child():
    write("/c/b", "")
    try: print(value.value)
    except holdfast.Error: print("denied")
    write("/c/a", "1"); print(value.value)
mirror.wait_for(client.delete("/c/a").token, 60); in_child(child)"""), ["denied", "1"])

    def test_a_fork_in_an_outage_loses_no_data(self):
        for fields in ("", "memory_only=True, startup_wait='100ms'"):
            self.assertEqual(self.python(self.preamble(fields) + f"""
write("/c/a", "1"); os.kill({self.member.process.pid}, 19)
def read(): print(value.value, mirror.get("/c/a").as_int(), flush=True)
in_child(read); read(); in_child(read)"""), ["1"] * 6)
            self.member.signal(signal.SIGCONT)

    def test_a_guard_holds_across_a_fork_without_a_disk_cache(self):
        program = self.preamble("memory_only=True").replace(", hold_if_deletes=1", "")
        self.assertEqual(self.python(program + """
def await_rejection():
    while not mirror.status()["refused_revision"]: time.sleep(0.01)
    print(value.value, len(mirror.scan("/c/").entries), flush=True)
client.delete("/c/a"); await_rejection()
in_child(await_rejection); client.put("/other", ""); await_rejection()"""), ["0", "1"] * 3)

    def test_a_child_without_a_disk_cache_rejects_what_its_parents_parser_rejects(self):
        self.assertEqual(self.python(self.preamble("memory_only=True") + LONG_WAITS + """
def await_rejection():
    while not mirror.status()["refused_revision"]: time.sleep(0.01)
    print(mirror.get("/c/a").value.decode(), flush=True)
client.put("/c/a", "typo"); await_rejection(); in_child(await_rejection)"""), ["0", "0"])

    def test_a_child_has_what_its_parent_had_even_if_the_disk_cache_lags(self):
        self.assertEqual(self.python(self.preamble() + f"""
def worker():
    write("/c/a", "7"); os.kill({self.member.process.pid}, 19)
    in_child(lambda: print(value.value))
import fcntl, glob
in_child(lambda: None); client.put("/other", ""); client._session.retire()
lock = open(glob.glob("cache/*.lock")[0]); fcntl.flock(lock, fcntl.LOCK_EX)  # Another writer.
in_child(worker)"""), ["7"])
        self.member.signal(signal.SIGCONT)

    def test_the_first_read_of_a_child_has_what_its_parent_has_missed(self):
        for fields in ("", "memory_only=True"):
            self.assertEqual(self.python(self.preamble(fields) + LONG_WAITS + f"""
for number in "123":
    client._session.retire(); client._session.stay_retired()
    with holdfast.Client(endpoints=["{self.member.client}"]) as other: other.put("/c/a", number)
    in_child(lambda: print(value.value))"""), ["1", "2", "3"])

    def test_the_parser_of_a_key_that_is_missing_at_the_fork_still_rejects(self):
        self.assertEqual(self.python(self.preamble() + """
def child():
    client.put("/c/a", "typo")
    while not mirror.status()["refused_revision"]: time.sleep(0.01)
    print(mirror.get("/c/a").value)
write("/c/b", ""); mirror.wait_for(client.delete("/c/a").token, 60); in_child(child)"""), ["None"])

    def test_a_job_that_fails_or_execs_is_no_crash(self):
        self.python(self.preamble() + """
write("/c/a", "1"); os.mkdir("elsewhere"); os.chdir("elsewhere")
for end in (lambda: sys.exit(3), lambda: os.execv("/bin/true", ["true"])):
    job = multiprocessing.get_context("fork").Process(target=lambda: (write("/c/a", "2"), end()))
    job.start(); job.join()""")
        self.assert_no_crash()
        self.assertEqual(os.listdir(self.folder / "elsewhere"), [])

    def test_a_daemon_that_closes_its_descriptors_works_or_gets_an_error(self):
        self.assertIn(self.python(self.preamble() + """
watch = client.watch("/c/"); next(watch)
def detach(own_files):
    client._session.note_process(); os.closerange(3, 1024)
    files = [open(f"own-{number}", "w") for number in range(own_files)]
    try: write("/c/a", "1"); print(value.value, next(watch).changes[0].value)
    except holdfast.Error as error: print("detached" in str(error))
    watch.close(); assert all(os.fstat(file.fileno()).st_size == 0 for file in files)
in_child(lambda: detach(0)); in_child(lambda: detach(30))"""),
                      (["1", "b'1'", "True"], ["1", "b'1'"] * 2))  # gRPC 1.51, and a current one.

    def test_a_fork_waits_for_a_slow_shutdown_of_grpc(self):
        # A second user of gRPC stands in for a machine that is too busy to end gRPC's threads.
        # A C timer ends that use, because no Python thread runs during a fork.
        self.assertEqual(self.python(self.preamble() + """
import ctypes, struct
library, timer, SIGEV_THREAD = holdfast._native._lib, ctypes.c_void_p(), 2
library.grpc_init()
shutdown = ctypes.cast(library.grpc_shutdown, ctypes.c_void_p).value
event = struct.pack("PiiPP32x", 0, 0, SIGEV_THREAD, shutdown, 0)
assert library.timer_create(time.CLOCK_MONOTONIC, event, ctypes.byref(timer)) == 0
assert library.timer_settime(timer, 0, struct.pack("4l", 0, 0, 4, 0), None) == 0
in_child(lambda: (write("/c/a", "1"), print(value.value)))"""), ["1"])

    def test_a_signal_during_a_fork_is_not_lost(self):
        self.assertEqual(self.python(self.preamble() + """
import signal
from holdfast import _session
disconnect = _session._Session.disconnect
for handler in (signal.default_int_handler, lambda *_: sys.exit(3), lambda *_: client.put("a", "")):
    def interrupted(self):
        _session._Session.disconnect = disconnect
        signal.raise_signal(signal.SIGINT)
    signal.signal(signal.SIGINT, handler); _session._Session.disconnect = interrupted
    try:
        in_child(lambda: None)
        while True: time.sleep(0.01)
    except KeyboardInterrupt: print("interrupted")
    except SystemExit as end: print(end.code)
    except holdfast.Error as error: print("forking" in str(error))"""), ["interrupted", "3", "True"])

    def test_calls_of_other_threads_survive_forks(self):
        self.assertEqual(self.python(self.preamble() + """
done, failures = threading.Event(), []
def work():
    while not done.is_set():
        try: client.put("/other", "1"); mirror.get("/c/a"); value.value
        except Exception as error: failures.append(error)
threads = [threading.Thread(target=work) for _ in range(3)]
for thread in threads: thread.start()
for number in range(5): in_child(lambda: write("/c/a", str(number)))
done.set()
print(failures)"""), ["[]"])

    def test_a_pool_reads_and_passes_on_errors(self):
        self.assertEqual(self.python(self.preamble() + """
def read(token): mirror.wait_for(token, 60); return value.value
def fail(): client.get("/none", level="local")
with multiprocessing.get_context("fork").Pool(3) as pool:
    print(*pool.map(read, [client.put("/c/a", "7").token] * 3))
    try: pool.apply(fail)
    except holdfast.Error as error: print(error.code)
    pool.close(); pool.join()"""), ["7", "7", "7", "FAILED_PRECONDITION"])
        self.assert_no_crash()

    def check_subprocess(self, patch, run):
        self.assertEqual(self.python(patch + "\n" + self.preamble() + f"""import asyncio, subprocess
holdfast._session._Session.disconnect = lambda self: print("disconnected")
{run}"""), ["ran"])

    def test_a_subprocess_leaves_the_client_alone(self):
        self.check_subprocess("", "subprocess.run('true', preexec_fn=os.setsid)\n"
                                  "os.system('echo ran')")

    @needs("gevent")
    def test_a_subprocess_of_gevent_leaves_the_client_alone(self):
        self.check_subprocess("from gevent import monkey; monkey.patch_all()",
                              "subprocess.run(['echo', 'ran'])")

    @needs("uvloop")
    def test_a_subprocess_of_uvloop_leaves_the_client_alone(self):
        self.check_subprocess("import uvloop; uvloop.install()", """
async def run():
    await asyncio.get_running_loop().subprocess_exec(asyncio.SubprocessProtocol, "true")
    await (await asyncio.create_subprocess_exec("echo", "ran")).wait()
asyncio.run(run())""")

    @needs("uvloop")
    def test_a_fork_under_uvloop_is_followed(self):
        self.assertEqual(self.python("import asyncio, uvloop; uvloop.install()\n" + self.preamble() + """
async def run(): in_child(lambda: (write("/c/a", "1"), print(value.value)))
asyncio.run(run())"""), ["1"])

    def test_a_fork_waits_for_a_callback_or_the_child_repeats_it(self):
        for wait, event in ((PATIENCE, "before"), (0, "after_in_child")):
            self.assertEqual(self.python(self.preamble() + f"""
holdfast._fork.FORK_WAIT_SECONDS = {wait}
begun, done, forks = queue.SimpleQueue(), queue.SimpleQueue(), []
def callback(update):
    begun.put(1)
    while not forks: time.sleep(0.01)
    done.put(os.getpid())
os.register_at_fork({event}=lambda: forks.append(1))
client.on_change("/c/", callback); begun.get()
in_child(lambda: print(done.get() == os.getpid()))"""), [str(wait == 0)])

    def test_an_idle_child_follows_the_store_whichever_module_has_forked_it(self):
        self.python(self.preamble("policy='latest'") + """
def idle():
    while client._session.own_client() is None: time.sleep(0.01)
context = multiprocessing.get_context("fork")
with context.Pool(1) as pool: pool.apply(idle)
(job := context.Process(target=idle)).start(); job.join()
in_child(idle)""")

    def test_with_probation_an_idle_child_follows_the_store_once_its_parent_has_ended(self):
        self.assertEqual(self.python(self.preamble() + """
parent = os.getpid()
ready, tell = os.pipe()
if os.fork() > 0:
    os.read(ready, 1); sys.exit()
while client._session._reopen_at == float("inf"): time.sleep(0.01)
first = client._session._reopen_at
while client._session._reopen_at == first: time.sleep(0.01)  # It has put the opening off.
print(client._session.own_client() is None, flush=True); os.write(tell, b"x")
while client._session.own_client() is None: time.sleep(0.01)
print(os.getppid() != parent)"""), ["True", "True"])

    def test_a_child_without_a_cache_keeps_the_revocations_of_a_rejected_update(self):
        fields = "memory_only=True, policy='fail-closed', max_age='1h'"
        self.assertEqual(self.python(self.preamble(fields) + LONG_WAITS + f"""
write("/c/key", "valid"); client.put("/c/a", "typo"); revoked = client.delete("/c/key").revision
while mirror.status()["refused_revision"] < revoked: time.sleep(0.01)
def look():
    try: print(mirror.get("/c/key").value)
    except holdfast.Error: print("denied")
    print(client._session.own_client() is not None)
os.kill({self.member.process.pid}, 9); in_child(look)"""), ["denied", "True"])

    def test_a_process_without_a_free_descriptor_still_logs_a_revocation(self):
        self.writer.put("/c/key", "valid")
        preamble = self.preamble("policy='fail-closed', max_age='1h', startup_wait='20s'")
        self.python(preamble + f"""
import glob, resource
while not glob.glob("cache/*.good"): time.sleep(0.01)
write("/c/connected", "yes")
resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
mirror.wait_for(client.delete("/c/key").token, {PATIENCE}); os.kill(os.getpid(), 9)""", status=-9)
        self.member.kill()
        started = self.python(preamble.replace("20s", "100ms") + """
print(*(mirror.get(key).value is not None for key in ("/c/connected", "/c/key")))""")
        self.assertEqual(started, ["True", "False"])

    def test_a_child_that_cannot_read_the_password_logs_in(self):
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            subprocess.run(["etcdctl", "--endpoints", self.member.client, *words.split()],
                           check=True, capture_output=True)
        (self.folder / "password").write_text("secret")
        login = "credentials=dict(user='root', password_file='password'),"
        self.assertEqual(self.python(self.preamble(more=login) + """
os.remove("password"); in_child(lambda: (write("/c/a", "1"), print(value.value)))"""), ["1"])

    @unittest.skipUnless(os.geteuid() == 0, "only root can change its user")
    def test_a_child_that_runs_as_another_user_keeps_the_override(self):
        override = [str(BUILD / "bin/holdfastctl"), *"cache override cache --prefix /c/ --note x --put /c/a=7".split()]
        self.assertEqual(self.python(self.preamble() + LONG_WAITS + f"""
import subprocess
subprocess.run({override!r}, check=True, capture_output=True)
while value.value != 7: time.sleep(0.01)
holdfast._session.REOPEN_AFTER_SECONDS = {PATIENCE}
in_child(lambda: (os.setuid(65534), write("/c/b", "new"), print(value.value, mirror.get("/c/b").value)))"""),
                         ["7", "b'new'"])

    def test_no_thread_of_the_module_outlives_the_last_client(self):
        self.python(self.preamble() + """import _thread
client.close()
while _thread._count(): time.sleep(0.01)""")

    def test_a_child_that_gets_no_updates_logs_it(self):
        self.python(self.preamble() + f"""
other = holdfast.Client(endpoints=["{self.member.client}"], follow_forks=False)
in_child(lambda: (value.value, value.value))""")
        self.assertEqual(self.log.count("gets no updates"), 1, self.log)

    def test_a_child_that_gets_no_updates_fails_closed(self):
        ctl = [BUILD / "bin/holdfastctl", "--endpoints", self.member.client, "accounts"]
        subprocess.run([*ctl, "add", "ann", "--no-password"], check=True, capture_output=True)
        key = subprocess.check_output([*ctl, "key", "ann"], text=True).strip()
        self.assertEqual(self.python(self.preamble() + f"""
strict = holdfast.Client(endpoints=["{self.member.client}"], prefixes=[
    dict(prefix=prefix, policy="fail-closed", max_age="24h", memory_only=True)
    for prefix in ("/accounts/", "/c/")])
accounts = holdfast.Accounts(strict, "/accounts/")
other = holdfast.Client(endpoints=["{self.member.client}"], follow_forks=False)
def until_it_fails(read):
    try:
        while True: read(); time.sleep(0.05)
    except holdfast.Error as error: print(error.code, "follow_forks=False" in str(error))
in_child(lambda: (until_it_fails(lambda: accounts.check_api_key("{key}")),
                  until_it_fails(lambda: strict.mirror("/c/").get("/c/a")), print(value.value)))"""),
                         ["FAILED_PRECONDITION", "True"] * 2 + ["0"])

    def test_a_fork_cancels_a_call_that_takes_too_long(self):
        self.assertEqual(self.python(self.preamble() + f"""
holdfast._fork.FORK_WAIT_SECONDS = 0.1
def call():
    try: client.get("/c/a", deadline=3600)
    except holdfast.Error as error: print(error.code, "fork" in str(error), flush=True)
client.get("/c/a"); os.kill({self.member.process.pid}, 19)
tasks = "/proc/{self.member.process.pid}/task"  # The signal takes a moment to stop all threads.
while any("(stopped)" not in open(f"{{tasks}}/{{one}}/status").read() for one in os.listdir(tasks)): time.sleep(0.001)
(thread := threading.Thread(target=call)).start()
while not client._session._opened.calls: time.sleep(0.001)
if (child := os.fork()) == 0:
    os.kill({self.member.process.pid}, 18); write("/c/a", "1"); os._exit(value.value)
thread.join(); print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))"""),
                         ["CANCELLED", "True", "1"])

    def check_green_callbacks(self, patch):
        self.assertEqual(self.python(patch + "\n" + self.preamble() + """
told = queue.Queue()
value.on_change(told.put); print(told.get(), flush=True)
client.put("/c/a", "1"); print(told.get(), flush=True)
in_child(lambda: (client.put("/c/a", "2"), print(told.get())))
print(told.get())"""), ["0", "1", "2", "2"])

    @needs("gevent")
    def test_callbacks_under_gevent(self):
        self.check_green_callbacks("from gevent import monkey; monkey.patch_all()")

    @needs("eventlet")
    def test_callbacks_under_eventlet(self):
        self.check_green_callbacks("import eventlet; eventlet.monkey_patch()")


class Servers(Base):
    def setUp(self):
        super().setUp()
        self.bind = self.address()
        (self.folder / "service.py").write_text(self.preamble() + LONG_WAITS + """
told = []
value.on_change(told.append)
def application(request, respond):
    respond("200 OK", [])
    return [f"{os.getpid()} {value.value} {told[-1] if told else -1}".encode()]
""")

    def start(self, *command):
        with open(self.folder / "log", "ab") as log:
            server = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log,
                                      start_new_session=True)
        self.addCleanup(server.wait)
        self.addCleanup(lambda: server.poll() is None and os.killpg(server.pid, signal.SIGKILL))
        return server

    def await_server(self, condition):
        """Waits for the condition, and shows the server's log if it does not come true."""
        try:
            return eventually(condition)
        except WaitTimeout as timeout:
            self.fail(f"{timeout}. The server's log:\n{(self.folder / 'log').read_text()}")

    def page(self):
        """Returns the worker's pid, the value that it reads, and the one that its callback got."""
        connection = http.client.HTTPConnection(self.bind, timeout=PATIENCE)
        try:
            connection.request("GET", "/")
            return tuple(map(int, connection.getresponse().read().split()))
        except (OSError, http.client.HTTPException):
            return 0, -1, -1
        finally:
            connection.close()

    def await_workers(self, number, others=frozenset()):
        """Returns two workers that serve `number`. No new worker may serve an older value."""
        workers = set()

        def have_it():
            worker, read, notified = self.page()
            if others and worker not in others | {0}:
                self.assertEqual(read, number)
            if read == notified == number and worker not in others:
                workers.add(worker)
            return len(workers) >= 2

        self.await_server(have_it)
        return workers

    def check_gunicorn(self, *more):
        command = [sys.executable, "-m", "gunicorn", "--preload", "--workers=2", "--bind", self.bind,
                   *more, "service:application"]
        server = self.start(*command)
        # Old workers keep serving for a while, and gunicorn loses a signal to a worker that is
        # starting.
        earlier = self.await_workers(0)
        for number in (1, 2):
            self.writer.put("/c/a", str(number))
            self.await_workers(number)
            server.send_signal(signal.SIGHUP)
            earlier |= self.await_workers(number, others=earlier)
        server.terminate()
        self.assertEqual(server.wait(PATIENCE), 0)
        self.assert_no_crash()
        self.member.kill()
        self.start(*command)
        self.await_workers(2)

    @needs("gunicorn")
    def test_gunicorn(self):
        self.check_gunicorn()

    @needs("gunicorn")
    @needs("gevent")
    def test_gunicorn_with_gevent(self):
        self.check_gunicorn("--worker-class=gevent")

    def check_master_tries_nothing(self):
        def ctl(*words):
            return subprocess.run([BUILD / "bin/holdfastctl", "--endpoints", self.member.client, *words],
                                  capture_output=True, text=True, timeout=PATIENCE, check=True).stdout

        self.await_workers(0)
        eventually(lambda: ctl("clients").count("/c/") == 3)
        ctl("rule", "set", "/c/", "--staged", "--steps=all", "--step-time=1h")
        ctl("put", "--staged", "--no-wait", "/c/a", "1")
        self.await_workers(1)
        status = eventually(lambda: "served by 3 of 3" in (text := ctl("rollout", "status"))
                            and text.count("not read yet") <= 1 and text)
        self.assertIn("not read yet", status)

    @needs("gunicorn")
    def test_a_callback_in_the_master_of_gunicorn_is_no_use_of_a_trial(self):
        self.start(sys.executable, "-m", "gunicorn", "--preload", "--workers=2", "--bind", self.bind,
                   "service:application")
        self.check_master_tries_nothing()

    def test_a_callback_in_the_master_of_uwsgi_is_no_use_of_a_trial(self):
        self.uwsgi("--master", "--enable-threads")
        self.check_master_tries_nothing()

    def uwsgi(self, *more):
        # The system's uWSGI cannot load a library that was built in a conda environment.
        uwsgi = shutil.which("uwsgi", path=Path(sys.executable).parent)
        if not uwsgi:
            self.skipTest("uwsgi is not installed for this Python")
        return self.start(uwsgi, "--plugin", "python3", "--http-socket", self.bind,
                          "--processes", "2", "--wsgi-file", "service.py", *more)

    def test_uwsgi(self):
        self.uwsgi("--master", "--enable-threads")
        self.await_workers(0)
        self.writer.put("/c/a", "1")
        workers = self.await_workers(1)
        for worker in workers:
            os.kill(worker, signal.SIGTERM)
        self.await_workers(1, others=workers)

    def test_uwsgi_without_a_master(self):
        self.uwsgi("--enable-threads")
        self.await_workers(0)
        self.writer.put("/c/a", "1")
        self.await_workers(1)

    def test_uwsgi_stops_a_busy_worker_without_a_crash(self):
        with open(self.folder / "service.py", "a") as service:
            service.write("""
def application(request, respond):
    write("/c/a", "1")
    os.kill(os.getpid(), 15)
""")
        self.uwsgi("--master", "--enable-threads")
        eventually(lambda: self.page() and "Respawned" in (self.folder / "log").read_text())
        self.assertEqual(self.python(self.preamble() + """
write("/c/b", ""); print(value.value)"""), ["1"])

    def test_an_application_that_uwsgi_cannot_load_is_a_crash(self):
        with open(self.folder / "service.py", "a") as service:
            service.write('write("/c/a", "1")\nraise ValueError(value.value)\n')
        self.assertEqual(self.uwsgi("--master", "--enable-threads", "--need-app").wait(PATIENCE), 22)
        self.assertEqual(len(list((self.folder / "cache").glob("*.trial-*"))), 1)

    def test_a_reload_of_uwsgi_is_no_crash(self):
        server = self.uwsgi("--master", "--enable-threads")
        self.await_workers(0)
        self.writer.put("/c/a", "1")
        workers = self.await_workers(1)
        # The master has the change in probation too.
        eventually(lambda: len(list((self.folder / "cache").glob("*.trial-*"))) == 3)
        server.send_signal(signal.SIGHUP)
        self.await_workers(1, others=workers)
        self.assertNotIn("crashed", (self.folder / "log").read_text())

    def test_uwsgi_forks_while_another_thread_has_the_interpreter_lock(self):
        with open(self.folder / "service.py", "a") as service:
            service.write("""
def spin():
    while not os.path.exists("enough"): sum(range(100_000))
threading.Thread(target=spin, daemon=True).start()
""")
        self.uwsgi("--master", "--enable-threads")
        self.await_workers(0)
        (self.folder / "enough").touch()

    def test_uwsgi_with_several_interpreters_logs_the_fix(self):
        (self.folder / "other.py").write_text("def application(request, respond): pass")
        self.uwsgi("--master", "--enable-threads", "--mount", "/other=other.py")
        eventually(lambda: "add --lazy-apps" in (self.folder / "log").read_text())

    def test_uwsgi_without_threads_logs_the_fix(self):
        self.uwsgi("--master")
        eventually(lambda: "holdfast: uWSGI runs without threads" in (self.folder / "log").read_text())

    @needs("celery")
    def test_celery(self):
        for name in ("outbox", "queue", "control"):
            (self.folder / name).mkdir()
        application = """import celery
app = celery.Celery("tasks", broker="filesystem://")
app.conf.broker_transport_options = dict(data_folder_in="queue", data_folder_out="outbox",
                                         control_folder="control", polling_interval=0.05)
"""
        (self.folder / "tasks.py").write_text(self.preamble() + application + """
@app.task(name="note")
def note(token):
    mirror.wait_for(token, 60)
    with open("notes", "a") as notes: notes.write(str(value.value))
""")
        worker = self.start(sys.executable, "-m", "celery", "-A", "tasks", "worker", "-c", "2",
                            "--max-tasks-per-child=1", "--without-mingle", "--without-gossip")
        notes = self.folder / "notes"
        notes.touch()
        for number in "123":
            token = self.writer.put("/c/a", number).token
            self.python(application + f"app.send_task('note', ['{token}'])")
            # This broker does not write atomically, and the worker exits at a partial message.
            [message] = (self.folder / "outbox").iterdir()
            message.rename(self.folder / "queue" / message.name)
            self.await_server(lambda: notes.read_text().endswith(number))
        worker.terminate()
        worker.wait(PATIENCE)
        self.assert_no_crash()


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
