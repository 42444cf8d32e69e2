#!/usr/bin/env python3
"""Tests what differs between Python's versions: start methods, finalizers and the interpreter lock.

python_interpreter_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfast_c)
"""

import sys
import unittest

from python_programs import Base


class StartMethods(Base):
    def test_a_callback_runs_in_every_worker(self) -> None:
        for method in ("fork", "spawn", "forkserver"):
            with self.subTest(method):
                self.writer.put("/c/a", "0")
                self.assertEqual(self.python(self.preamble() + f"""import concurrent.futures
settings = dict()
value.on_change(lambda number: settings.update(a=number))
def await_setting(number):  # It does not use the client.
    while settings.get("a") != number: time.sleep(0.01)
    return number
if __name__ == "__main__":
    context = multiprocessing.get_context("{method}")
    with concurrent.futures.ProcessPoolExecutor(1, context) as pool:
        print(pool.submit(await_setting, 0).result())
        write("/c/a", "1"); print(pool.submit(await_setting, 1).result())
    with context.Pool(1) as pool:
        write("/c/a", "2"); print(pool.apply(await_setting, [2]))
        pool.close(); pool.join()""", as_file=True), ["0", "1", "2"])
                self.assertNotIn("holdfast", self.log)
                self.assert_no_crash()

    def test_the_exit_code_of_a_job_is_no_crash(self) -> None:
        for method in ("fork", "spawn", "forkserver"):
            with self.subTest(method):
                self.assertEqual(self.python(self.preamble() + f"""
def work(): write("/c/a", str(os.getpid())); sys.exit(3)
if __name__ == "__main__":
    (job := multiprocessing.get_context("{method}").Process(target=work)).start()
    job.join(); print(job.exitcode)""", as_file=True), ["3"])
                self.assert_no_crash()

    def test_in_pools_is_valid_only_if_it_is_true(self) -> None:
        self.assertEqual(self.python(self.preamble() + """
for subscribe in (value.on_change, lambda *given, **named: client.on_change("/c/", *given, **named)):
    subscribe(id, in_pools=True)
    try: subscribe(id, in_pools=False)
    except ValueError as error: print("remove in_pools=False" in str(error))"""), ["True"] * 2)


class UnclosedClients(Base):
    def test_a_program_ends_with_an_open_client(self) -> None:
        self.python(self.preamble() + 'watch = client.watch("/c/"); write("/c/a", "1")')
        self.assertEqual(self.log, "")
        self.assert_no_crash()

    def test_a_cycle_is_collected_whatever_the_order_of_its_finalizers(self) -> None:
        # A collection while the client is being opened puts its parts into different generations.
        self.python(f"""import gc, holdfast, os
class App:
    def __init__(self): self.client, self.cycle = holdfast.Client(endpoints=["{self.member.client}"]), self
def descriptors(): return len(os.listdir("/proc/self/fd"))
kept = App(); before = descriptors()
for distance in range(120):
    gc.collect(); others = [[] for _ in range(gc.get_threshold()[0] - distance)]
    App(); gc.collect(); del others
assert descriptors() < before + 60""")
        self.assertEqual(self.log, "")

    def test_a_finalizer_of_the_program_cannot_use_a_freed_client(self) -> None:
        self.assertEqual(self.python(f"""import gc, holdfast
client = holdfast.Client(endpoints=["{self.member.client}"], prefixes=[dict(prefix="/c/", memory_only=True)])
mirror = client.mirror("/c/"); mirror.get("/c/a")
client._session._opened.__del__()  # Python may choose to run this one first.
for use in (lambda: mirror.get("/c/a"), lambda: client.get("/c/a"), lambda: client.mirror("/c/")):
    try: use()
    except ValueError: print("closed")
client.close()"""), ["closed"] * 3)


class TimeLimit(Base):
    def verdict_on(self, work: str) -> str:
        """Returns whether an update is served if its parser first runs `work`."""
        return " ".join(self.python(self.preamble(more="on_rejected=lambda *why: verdicts.put(why[2]),") + f"""
import ctypes
verdicts, parsing = queue.SimpleQueue(), queue.SimpleQueue()
def parse(data):
    if data == b"1": parsing.put(1); {work}
    return int(data)
def hold_the_lock(): parsing.get(); ctypes.PyDLL(None).sleep(1); done.set()
done = threading.Event(); threading.Thread(target=hold_the_lock, daemon=True).start()
client.live("/c/a", parse).on_change(lambda number: number and verdicts.put("served"))
client.put("/c/a", "1"); print(verdicts.get(), flush=True); os._exit(0)"""))

    def test_the_wait_for_another_thread_does_not_count(self) -> None:
        self.assertEqual(self.verdict_on("done.wait()"), "served")

    def test_a_parser_that_computes_for_too_long_is_rejected(self) -> None:
        self.assertIn("longer than their budget", self.verdict_on("[0 for _ in iter(int, 1) if False]"))

    def test_a_parser_that_waits_for_ever_is_rejected(self) -> None:
        self.assertIn("longer than their budget", self.verdict_on("threading.Event().wait()"))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
