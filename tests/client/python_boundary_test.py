#!/usr/bin/env python3
"""Tests that misuse of the Python module is safe.

Whatever a program passes, returns or does with the module's objects, it gets a result or an
ordinary exception, and no bad data is served.

python_boundary_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfast_c)
"""

import copy
import inspect
import os
import pickle
import queue
import random
import signal
import subprocess
import sys
import unittest
from pathlib import Path

BUILD, SOURCE = (Path(argument).resolve() for argument in sys.argv[1:3])
os.environ.update(HOLDFAST_LIBRARY=str(BUILD / "client/libholdfast.so"),
                  PYTHONPATH=str(SOURCE / "client/python"))
sys.path.insert(0, os.environ["PYTHONPATH"])

import holdfast  # noqa: E402
from holdfast import Compare, Op, _records  # noqa: E402
from harness.members import Cluster  # noqa: E402
from harness.programs import NEW  # noqa: E402
from harness.seed import SEED  # noqa: E402
from harness.waiting import PATIENCE  # noqa: E402

ORDINARY = (TypeError, ValueError, holdfast.Error)


class Base(Cluster):
    def setUp(self):
        super().setUp()
        [self.member] = self.found(NEW)
        self.rejections = queue.SimpleQueue()

    def open(self, validators=None, **fields):
        return self.enterContext(holdfast.Client(
            endpoints=[self.member.client], validators=validators,
            on_rejected=lambda prefix, revision, why: self.rejections.put(why),
            prefixes=[{"prefix": prefix, "memory_only": True, **fields}
                      for prefix in ("/c/", "/accounts/")]))


class WrongValues(Base):
    def setUp(self):
        super().setUp()
        self.client = client = self.open()
        mirror = client.mirror("/c/")
        written = client.put("/c/a", "1")
        mirror.wait_for(written.token, PATIENCE)
        read, watch = client.get("/c/a"), client.watch("/c/")
        with self.assertRaises(holdfast.Error) as caught:
            client.get("/other", level="local")
        self.objects = [client, mirror, read, read.entries[0], read.freshness(), written, watch,
                        watch.next(PATIENCE), client.live("/c/a", int), caught.exception,
                        client.on_change("/c/", id), holdfast.Accounts(client, "/accounts/"),
                        client.txn(then=[Op.get("/c/a")]), Op.get("k"), Compare.version("k", "==", 0)]
        # A valid argument for each parameter name. None of these makes a call wait.
        self.valid = {
            "in_pools": True,
            "key": "/c/a", "prefix": "/c/x/", "key_or_prefix": "/c/", "value": "1", "metadata": "",
            "replace": "/c/x/", "password": "p", "name": "n", "token": written.token, "why": "w",
            "failure": "f", "level": "local", "relation": "==", "max_age": 1, "or_stale": 0,
            "deadline": 5, "timeout": 0, "ttl": 60, "expires": 2**32, "life": 1, "next_within": 60,
            "max_entries": 1, "mod_revision": 1, "revision": 1, "version": 1, "lease": 1, "cost": 4,
            "compares": [], "then": [], "otherwise": [], "changes": {"/c/b": "1"}, "accept": False,
            "retry": False, "error": caught.exception, "callback": id, "parse": int, "who": None,
            "default": None, "scopes": [], "fresh_scopes": [], "fields": {"a": "1"}, "note": "n",
            "no_password": False, "old_password": "p", "new_password": "p"}

    def functions(self):
        yield holdfast.hash_password
        for one in self.objects:
            for name, function in inspect.getmembers(one, inspect.ismethod):
                if not name.startswith("_") and name != "close":
                    yield function

    def test_an_argument_of_the_wrong_type_is_a_type_error(self):
        tried = 0
        for function in self.functions():
            valid = {name: self.valid[name] for name in inspect.signature(function).parameters}
            for name, value in valid.items():
                if name == "default":
                    continue
                is_text = isinstance(value, str)
                wrong = ["1"] if isinstance(value, bool) else [object(), 7 if is_text else "1"]
                for bad in wrong + ([True, 0, [1, 2], 1.5] if is_text else []):
                    with self.subTest(function=function.__qualname__, name=name, bad=bad):
                        self.assertRaises(TypeError, function, **valid | {name: bad})
                        tried += 1
        self.assertGreater(tried, 300)
        self.assertEqual(self.client.get("/c/a").value, b"1")

    def test_odd_values_raise_only_ordinary_exceptions(self):
        odd = [None, True, -1, 0, 2**31, 2**63, 2**64, 10**400, -10**400, 1e300, float("nan"),
               float("inf"), 1j, "", "\0", "\ud800", "x" * 5000, b"\xff\0", bytearray(b"/c/a"),
               memoryview(b"/c/a")[::2], [], [None], {}, {1: 2}, (), int, object()]
        # A watch is an endless iterable, so a call that takes it for a list would wait for ever.
        odd += [one for one in self.objects if not isinstance(one, holdfast.Watch)]
        functions = list(self.functions()) + [
            kind for name in holdfast.__all__ if isinstance(kind := getattr(holdfast, name), type)
            and kind not in (holdfast.Error, holdfast.Client)]
        rng = random.Random(SEED)
        for is_closed in (False, True):
            for _ in range(2500):
                function = rng.choice(functions)
                given = {name: rng.choice(odd) if name not in self.valid or rng.random() < 0.3
                         else self.valid[name] for name in inspect.signature(function).parameters}
                for name in {"timeout", "cost"} & given.keys():
                    given[name] = self.valid[name]  # A valid but large value would take too long.
                with self.subTest(function=function, given=given, is_closed=is_closed):
                    try:
                        result = function(**given)
                    except ORDINARY:
                        continue
                    if isinstance(result, (holdfast.Subscription, holdfast.Watch)):
                        result.close()
            self.client.close()

    def test_a_copy_works_or_is_refused(self):
        for one in self.objects:
            for duplicate in (copy.copy, copy.deepcopy, lambda x: pickle.loads(pickle.dumps(x))):
                is_data = not isinstance(one, (
                    holdfast.Client, holdfast.Mirror, holdfast.Read, holdfast.Watch, holdfast.Live,
                    holdfast.Subscription, holdfast.Accounts, holdfast.TxnResult))
                if is_data:
                    self.assertIs(type(duplicate(one)), type(one))
                elif duplicate is not copy.copy or not isinstance(one, holdfast.TxnResult):
                    self.assertRaises(TypeError, duplicate, one)

    def test_an_error_is_an_ordinary_exception(self):
        own, caught = holdfast.Error("down", code="UNAVAILABLE"), self.valid["error"]
        for error in (own, caught):
            again = pickle.loads(pickle.dumps(error))
            self.assertEqual((str(again), again.code, again.maybe_committed, again.best_available()),
                             (str(error), error.code, False, None))
            self.assertRaisesRegex(holdfast.Error, "cannot resolve", self.client.resolve, again)

    def test_a_failed_conditional_write_is_falsy(self):
        for why in ("", "claim"):
            self.assertFalse(self.client.put_if("/c/a", "2", 0, why=why))
            self.assertTrue(self.client.put_if("/c/new" + why, "2", 0, why=why))

    def test_the_configuration_takes_bytes_and_names_a_wrong_type(self):
        with holdfast.Client(endpoints=[self.member.client],
                             prefixes=[{"prefix": b"/c/", "memory_only": True}]) as client:
            client.mirror("/c/").wait_for(self.valid["token"], PATIENCE)
            self.assertEqual(client.mirror("/c/").get("/c/a").value, b"1")
        self.assertRaisesRegex(TypeError, "not set", holdfast.Client, endpoints={"a:1"})


class Validators(Base):
    def test_a_validator_that_does_not_clearly_succeed_rejects(self):
        async def later():
            pass

        class Unprintable(Exception):
            def __str__(self):
                raise RuntimeError

        def fail(error):
            raise error

        ways = {b"False": lambda: False, b"coroutine": later, b"generator": lambda: (x for x in ()),
                b"SystemExit": lambda: sys.exit(0), b"forgot to raise": lambda: OSError("forgot to raise"),
                b"Unprintable": lambda: fail(Unprintable()),
                b"KeyboardInterrupt": lambda: fail(KeyboardInterrupt())}
        client = self.open({"/c/": lambda records: ways.get(records.get(b"/c/a"), int)()},
                           validator_timeout="1m")
        client.mirror("/c/").wait_for(client.put("/c/a", "good").token, PATIENCE)
        for way in ways:
            client.put("/c/a", way)
            self.assertIn(way.decode(), self.rejections.get(timeout=PATIENCE))
            self.assertEqual(client.mirror("/c/").get("/c/a").value, b"good")
        self.assertRaises(TypeError, self.open, {"/c/": later})
        self.assertRaises(TypeError, client.live, "/c/a", later)

    def test_the_time_limit_can_be_set(self):
        release = queue.SimpleQueue()
        client = self.open({"/c/": lambda records: not records or release.get()},
                           validator_timeout="1234ms")
        client.put("/c/a", "1")
        self.assertIn("1.234s", self.rejections.get(timeout=PATIENCE))
        client.close()
        release.put(True)  # The validator returns after its client has closed.

    def test_a_large_prefix_is_read_on_demand_and_behaves_like_a_dict(self):
        self.addCleanup(setattr, _records, "COPIED_KEYS_MAX", _records.COPIED_KEYS_MAX)
        _records.COPIED_KEYS_MAX = 10
        expected = {b"/c/%05d" % number: b"\0" * (number % 3) for number in range(9000)}
        writer, keys = self.open(), list(expected)
        for begin in range(0, len(keys), 100):
            written = writer.txn(then=[Op.put(key, expected[key]) for key in keys[begin:begin + 100]])
        seen = []
        client = self.open({"/c/": seen.append}, validator_timeout="1m")
        client.mirror("/c/").wait_for(written.token, PATIENCE)
        client.close()
        records = seen[-1]
        self.assertEqual((len(records), records[keys[4]], b"/c/x" in records, records.get("/c/00001")),
                         (9000, b"\0", False, None))
        self.assertEqual((list(records), list(records.values())), (keys, list(expected.values())))
        self.assertEqual((dict(records), {**records}, copy.deepcopy(records)), (expected,) * 3)
        self.assertLess(sys.getsizeof(records), 1000, "none of that has copied it")
        self.assertEqual(expected, records)
        self.assertEqual((records.pop(keys[0]), len(records)), (b"", 8999))


class Interrupts(Base):
    def test_ctrl_c_ends_every_call_that_waits(self):
        self.open().put("/c/a", "1")
        program = f"""import holdfast, signal, sys
config = dict(endpoints=["{self.member.client}"], prefixes=[dict(prefix="/c/", memory_only=True, startup_wait="1h")])
client = holdfast.Client(**config)
mirror, watch = client.mirror("/c/"), client.watch("/c/none")
next(watch); print(flush=True); input()
signal.signal(signal.SIGALRM, signal.default_int_handler)
for call in (lambda: client.get("a", deadline=3600), lambda: client.put("a", "1", 3600),
             lambda: client.txn(then=[holdfast.Op.delete("a")], deadline=3600), watch.next,
             lambda: mirror.wait_fresh(0, 3600), lambda: holdfast.Client(**config)):
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.2); call()
    except KeyboardInterrupt:
        print("interrupted")
"""
        script = self.enterContext(subprocess.Popen([sys.executable, "-B", "-c", program], text=True,
                                                    stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.addCleanup(script.kill)
        script.stdout.readline()
        self.member.signal(signal.SIGSTOP)
        self.addCleanup(self.member.kill)
        output, _ = script.communicate("\n", PATIENCE)
        self.assertEqual((output, script.returncode), ("interrupted\n" * 6, 0))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
