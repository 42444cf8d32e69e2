#!/usr/bin/env python3
"""Tests that signals belong to the service, and not to the threads or handlers of its client.

python_signals_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfast_c)
"""

import signal
import sys
import unittest

from python_programs import Base

# It makes the client start every kind of thread that it has.
BUSY_CLIENT = """
told = queue.SimpleQueue(); value.on_change(told.put); told.get()
write("/c/a", str(os.getpid())); told.get()
"""
# It prints each other thread as NAME:True if that blocks the usual signals and no faults.
LIST_THREADS = """
import signal
def threads():
    for thread in set(os.listdir("/proc/self/task")) - {str(os.getpid())}:
        try: status = dict(line.split(":\\t", 1) for line in open(f"/proc/self/task/{thread}/status"))
        except OSError: continue
        blocks = lambda name: bool(int(status["SigBlk"], 16) >> (getattr(signal, "SIG" + name) - 1) & 1)
        if status["State"][0] in "RS" and int(status["SigBlk"], 16) >> 31 & 1 == 0:
            yield status["Name"].strip(), not blocks("SEGV") and all(
                map(blocks, "HUP INT TERM USR1 ALRM CHLD WINCH RTMAX".split()))
def list_threads():
    while ("hf-py-callback", True) not in (found := list(threads())): time.sleep(0.01)
    print(*(f"{name}:{is_blocked}" for name, is_blocked in found))
"""


class Signals(Base):
    def test_every_thread_blocks_signals_and_ours_have_names(self):
        for where in ("list_threads()",
                      "in_child(lambda: (write('/c/a', '2'), told.get(), list_threads()))",
                      "in_child(lambda: None); write('/c/a', '3'); told.get(); list_threads()"):
            threads = self.python(self.preamble() + BUSY_CLIENT + LIST_THREADS + where)
            self.assertEqual([one for one in threads if not one.endswith(":True")], [])
            for name in "calls timers feed disk validation py-call py-log py-callback".split():
                self.assertIn(f"hf-{name}:True", threads)

    def test_a_signal_that_is_blocked_after_the_open_waits_for_the_service(self):
        self.assertEqual(self.python(self.preamble() + BUSY_CLIENT + LIST_THREADS + """
while not all(is_blocked for _, is_blocked in threads()): time.sleep(0.01)  # A callback is ending.
for number in (signal.SIGHUP, signal.SIGTERM, signal.SIGUSR1):
    signal.pthread_sigmask(signal.SIG_BLOCK, [number])
    # The callback is running when the signal is sent.
    sent = queue.SimpleQueue()
    sender = value.on_change(lambda _: (os.kill(os.getpid(), number), sent.put(None)))
    sent.get(); sender.close()
    print(signal.sigwait([number]).name)"""), ["SIGHUP", "SIGTERM", "SIGUSR1"])

    def test_a_program_that_a_callback_starts_gets_signals(self):
        self.assertEqual(self.python(self.preamble() + """
import subprocess
def mask(*unused): return subprocess.check_output(["grep", "SigBlk", "/proc/self/status"]).split()[1]
told = queue.SimpleQueue()
value.on_change(lambda _: told.put(mask()))
parsed = client.live("/c/a", mask)
write("/c/a", "1"); print(int(told.get(), 16), int(parsed.value, 16))"""), ["0", "0"])

    def test_a_callback_ignores_the_mask_of_a_main_thread_that_is_starting_a_program(self):
        self.assertEqual(self.python(self.preamble() + """
import signal
told = queue.SimpleQueue()
value.on_change(lambda _: told.put(signal.pthread_sigmask(signal.SIG_BLOCK, []))); told.get()
signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # As subprocess does for vfork().
write("/c/a", "1"); print(len(told.get()))"""), ["0"])

    def test_our_handler_ends_the_process_only_while_it_is_installed(self):
        program = self.preamble() + """
import ctypes, signal
libc = ctypes.CDLL(None); libc.signal.restype = ctypes.c_void_p
ours = libc.signal(signal.SIGTERM, ctypes.c_void_p(1))
signal.signal(signal.SIGTERM, lambda number, _: ctypes.CFUNCTYPE(None, ctypes.c_int)(ours)(number))
signal.raise_signal(signal.SIGTERM); print("drained", flush=True)
libc.signal(signal.SIGTERM, ctypes.c_void_p(ours)); signal.raise_signal(signal.SIGTERM)"""
        self.assertEqual(self.python(program, status=-signal.SIGTERM), ["drained"])
        self.assert_no_crash()

    def test_a_handshake_that_times_out_does_not_wait_for_a_full_standard_error(self):
        self.assertEqual(self.python(f"""import fcntl, holdfast, os, socket
silent = socket.create_server(("127.0.0.1", 0)); address = "https://127.0.0.1:%d" % silent.getsockname()[1]
stuck = os.pipe()[1]; os.write(stuck, bytes(fcntl.fcntl(stuck, fcntl.F_SETPIPE_SZ, 4096))); os.dup2(stuck, 2)
with holdfast.Client(endpoints=[address], tls=dict(insecure_skip_verify=True)) as client:
    try: client.get("/c/a", deadline=3)
    except holdfast.Error: print("failed")
with holdfast.Client(endpoints=["{self.member.client}"]) as client: print(client.get("/c/a").value.decode())"""),
                         ["failed", "0"])


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
