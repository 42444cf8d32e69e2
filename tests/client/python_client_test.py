#!/usr/bin/env python3
"""Tests watches, live values, typed reads, transactions and asyncio in Python, on a real member.

python_client_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast_c)
"""

import asyncio
import base64
import gc
import json
import os
import queue
import re
import shutil
import subprocess
import sys
import threading
import unittest
import weakref
from pathlib import Path

BUILD, SOURCE = (Path(argument).resolve() for argument in sys.argv[1:3])
os.environ.update(HOLDFAST_LIBRARY=str(BUILD / "client/libholdfast.so"),
                  PYTHONPATH=str(SOURCE / "client/python"))
sys.path.insert(0, os.environ["PYTHONPATH"])

import holdfast  # noqa: E402
from holdfast import Compare, Op  # noqa: E402
from holdfast.aio import AsyncClient  # noqa: E402
from harness.members import Cluster  # noqa: E402
from harness.programs import NEW  # noqa: E402
from harness.waiting import PATIENCE, eventually  # noqa: E402


def changes(update):
    return [(one.key.decode(), one.before and one.before.value, one.value) for one in update.changes]


class Base(Cluster):
    def setUp(self):
        super().setUp()
        [self.member] = self.found(NEW)
        self.config = {"endpoints": [self.member.client], "disk_dir": self.folder / "cache",
                       "prefixes": [{"prefix": "/c/"}]}
        self.rejections = queue.SimpleQueue()
        self.client = self.enterContext(holdfast.Client(
            on_rejected=lambda prefix, revision, why: self.rejections.put(why), **self.config))
        self.mirror = self.client.mirror("/c/")

    def write(self, *ops):
        self.mirror.wait_for(self.client.txn(then=ops).token, PATIENCE)


class Watches(Base):
    def test_the_first_update_has_all_keys_and_later_ones_whole_revisions(self):
        self.write(Op.put("/c/a/1", "1"), Op.put("/c/b", "1"))
        watch, empty = self.client.watch("/c/a/"), self.client.watch("/c/none/")
        self.assertEqual(changes(watch.next(PATIENCE)), [("/c/a/1", None, b"1")])
        self.assertEqual(changes(empty.next(PATIENCE)), [])
        self.write(Op.put("/c/b", "2"))
        written = self.client.txn(then=[Op.put("/c/a/2", ""), Op.delete("/c/a/1")])
        update = watch.next(PATIENCE)
        self.assertEqual(changes(update), [("/c/a/1", b"1", None), ("/c/a/2", None, b"")])
        self.assertEqual(update.revision, written.revision)
        self.assertIsNone(empty.next(0))

    def test_unconsumed_changes_are_merged(self):
        self.write(Op.put("/c/a", "0"))
        slow, marker = self.client.watch("/c/"), self.client.watch("/c/last")
        slow.next(PATIENCE), marker.next(PATIENCE)
        for number in range(1, 50):
            self.write(Op.put("/c/a", str(number)), Op.put(f"/c/t{number}", ""),
                       Op.delete(f"/c/t{number - 1}"))
        self.write(Op.delete("/c/t49"), Op.put("/c/last", ""))
        marker.next(PATIENCE)
        self.assertEqual(changes(slow.next(PATIENCE)), [("/c/a", b"0", b"49"), ("/c/last", None, b"")])

    def test_a_callback_may_use_the_client_and_may_fail(self):
        seen = queue.SimpleQueue()

        def copy(update):
            for one in update.changes:
                seen.put(self.client.put("/copy", one.value).applied)
                raise RuntimeError("a bug")

        with self.assertLogs("holdfast") as logs:
            subscription = self.client.on_change("/c/", copy)
            for value in "12":
                self.client.put("/c/a", value)
                self.assertTrue(seen.get(timeout=PATIENCE))
            subscription.close()
            eventually(lambda: len(logs.output) == 2)
        self.assertIn("a bug", logs.output[0])
        self.assertEqual(self.client.get("/copy").value, b"2")

    def test_closing_the_client_ends_its_watches_and_frees_their_descriptors(self):
        watch = self.client.watch("/c/")
        before = len(os.listdir("/proc/self/fd"))
        for _ in range(200):
            self.client.watch("/c/")
        self.assertLess(len(os.listdir("/proc/self/fd")), before + 20)
        reader = threading.Thread(target=list, args=[watch])
        reader.start()
        self.client.close()
        reader.join(PATIENCE)
        self.assertFalse(reader.is_alive())
        with self.assertRaisesRegex(ValueError, "closed"):
            self.client.watch("/c/")

    def test_an_exit_with_a_subscription_is_no_crash(self):
        program = f"""import holdfast
client = holdfast.Client(endpoints=["{self.member.client}"], disk_dir="own", prefixes=[{{"prefix": "/c/", "policy": "fail-static"}}])
client.on_change("/c/", lambda update: client)
client.mirror("/c/").wait_for(client.put("/c/a", "1").token, {PATIENCE})"""
        subprocess.run([sys.executable, "-B", "-c", program], cwd=self.folder, check=True)
        self.assertEqual([one.name for one in (self.folder / "own").rglob("*") if "trial" in one.name], [])

    def test_only_a_failed_exit_with_an_open_client_is_a_crash(self):
        service = f"""import atexit, multiprocessing, os, signal, sys, threading, time
atexit.register(lambda: "again" in sys.argv and os.kill(os.getpid(), signal.SIGKILL))
import holdfast
def serve():
    global client
    client = holdfast.Client(endpoints=["{self.member.client}"], disk_dir=sys.argv[1], prefixes=[{{"prefix": "/c/", "policy": "fail-static"}}])
    threading.Thread(target=lambda kept=client: threading.Event().wait(), daemon=True).start()
"""
        in_worker = "worker = multiprocessing.get_context('fork').Process(target={}); worker.start(); worker.join()"
        for name, ending, crashes in [("thread", "serve()", 0), ("again", "serve()", 0),
                                      ("immediate", "serve(); os._exit(0)", 0),
                                      ("worker", in_worker.format("serve"), 0),
                                      ("exception", "serve(); 1 / 0", 1),
                                      ("failed", "serve(); os._exit(1)", 1),
                                      ("failed-worker", in_worker.format("lambda: (serve(), 1 / 0)"), 1)]:
            with self.subTest(name):
                subprocess.run([sys.executable, "-B", "-c", service + ending, name], cwd=self.folder,
                               capture_output=True, check=False)
                self.assertTrue((self.folder / name).is_dir())
                self.assertEqual(len(list((self.folder / name).glob("*.trial-*"))), crashes)

    def test_only_a_mirror_can_be_watched(self):
        with self.assertRaisesRegex(holdfast.Error, "not under a mirrored prefix"):
            self.client.watch("/other/")


class Values(Base):
    def test_a_live_value_is_parsed_once_and_an_invalid_one_is_rejected(self):
        parsed, received = [], queue.SimpleQueue()

        def parse(data):
            parsed.append(data)
            return json.loads(data)

        self.write(Op.put("/c/limits", "[1]"))
        limits = self.client.live("/c/limits", parse)
        limits.on_change(received.put)
        self.assertEqual(received.get(timeout=PATIENCE), [1])
        self.assertIs(limits.value, limits.get())
        self.write(Op.put("/c/limits-other", "x"), Op.put("/c/limits", "[2]"))
        self.assertEqual(received.get(timeout=PATIENCE), [2])
        self.assertEqual(parsed, [b"[1]", b"[2]"])
        self.client.put("/c/limits", "[")
        self.assertIn("Expecting value", self.rejections.get(timeout=PATIENCE))
        self.assertEqual(limits.value, [2])
        self.write(Op.delete("/c/limits"))
        self.assertEqual((limits.value, limits.freshness().max_age), ([2], None))
        self.assertEqual(limits.get(), [2])
        self.client.close()
        self.assertRaises(ValueError, getattr, limits, "value")

    def test_a_live_value_needs_a_valid_key_and_does_not_keep_its_client(self):
        self.write(Op.put("/c/a", "x"))
        for key, cause in (("/c/none", "NOT_FOUND"), ("/c/a", "INVALID_ARGUMENT")):
            with self.assertRaises(holdfast.Error) as caught:
                self.client.live(key, int)
            self.assertEqual(caught.exception.code, cause)
        other = holdfast.Client(**self.config)
        other.mirror("/c/").wait_for(other.put("/c/a", "y").token, PATIENCE)
        other.live("/c/a", bytes)
        other = weakref.ref(other)
        gc.collect()
        self.assertIsNone(other())

    def test_a_live_value_with_a_default_always_opens(self) -> None:
        received: queue.SimpleQueue[object] = queue.SimpleQueue()
        self.write(Op.put("/c/other", "x"))
        limit, optional = (self.client.live("/c/a", int, default=one) for one in (7, None))
        limit.on_change(received.put)
        self.assertEqual((limit.value, limit.get(), optional.value), (7, 7, None))
        self.assertEqual((limit.freshness().source, received.get(timeout=PATIENCE)), ("default", 7))
        self.assertRaises(holdfast.Error, self.client.live, "/c/a", int)
        self.write(Op.put("/c/a", "1"))
        self.assertEqual((limit.value, optional.value, received.get(timeout=PATIENCE)), (1, 1, 1))
        self.write(Op.delete("/c/a"))
        self.assertEqual((limit.value, optional.value, received.get(timeout=PATIENCE)), (7, None, 7))
        self.client.close()
        with holdfast.Client(**self.config) as restarted:
            self.assertEqual(restarted.live("/c/a", int, default=7).value, 7)
            self.assertEqual(restarted.live("/c/other", int, default=7).value, 7)

    def test_repeated_calls_share_a_live_value_or_cause_a_warning(self):
        parsed = []

        def parse(data):
            parsed.append(data)
            return int(data)

        self.write(Op.put("/c/a", "1"))
        values = [self.client.live("/c/a", parse) for _ in range(100)]
        self.write(Op.put("/c/a", "2"))
        self.assertEqual(({one.value for one in values}, parsed), ({2}, [b"1", b"2"]))
        with self.assertLogs("holdfast") as logs:
            for _ in range(100):
                self.client.live("/c/a", lambda data: int(data))
        self.assertEqual(sum("call it once" in line for line in logs.output), 1)

    def test_under_fail_closed_a_live_value_fails_when_it_is_deleted_or_too_old(self):
        def fails(live):
            try:
                live.value
            except holdfast.Error:
                return True
            return False

        self.write(Op.put("/c/a", "1"), Op.put("/c/b", "2"))
        strict = self.enterContext(holdfast.Client(endpoints=[self.member.client], prefixes=[
            {"prefix": "/c/", "policy": "fail-closed", "max_age": "5s", "memory_only": True}]))
        deleted, aging = strict.live("/c/a", int), strict.live("/c/b", int)
        self.assertEqual((deleted.value, aging.value), (1, 2))
        strict.mirror("/c/").wait_for(self.client.delete("/c/a").token, PATIENCE)
        self.assertTrue(fails(deleted))
        self.member.kill()
        eventually(lambda: fails(aging))

    def test_a_client_has_up_to_256_prefixes_and_the_cluster_sees_them_all(self):
        prefixes = [{"prefix": f"/team{number}/", "memory_only": True} for number in range(257)]
        with self.assertRaisesRegex(holdfast.Error, "257 entries, and the limit is 256"):
            holdfast.Client(endpoints=[self.member.client], prefixes=prefixes)
        self.enterContext(holdfast.Client(endpoints=[self.member.client], prefixes=prefixes[:256]))
        clients = [BUILD / "bin/holdfastctl", "--endpoints", self.member.client, "clients"]
        eventually(lambda: subprocess.check_output(clients, text=True).count("/team") == 256)

    def test_a_new_client_finds_a_key_that_was_just_written(self):
        self.client.put("/c/new", "1")
        with holdfast.Client(endpoints=[self.member.client],
                             prefixes=[{"prefix": "/c/", "memory_only": True}]) as other:
            self.assertEqual(other.live("/c/new", int).value, 1)

    def test_what_would_silently_do_the_wrong_thing_is_refused(self):
        self.assertRaises(TypeError, self.client.live, "/c/a", bool)
        self.assertRaises(TypeError, self.client.on_change, "/c/", asyncio.sleep)
        self.assertFalse(self.client.txn([Compare.version("/c/a", ">", 0)], [Op.delete("/c/a")]))

    def test_typed_reads_take_the_default_only_for_a_missing_key(self):
        def read(value):
            self.write(Op.put("/c/k", value))
            return self.mirror.get("/c/k")

        missing = self.mirror.get("/c/none")
        self.assertEqual((missing.as_int(7), missing.as_str(), missing.as_json([])), (7, None, []))
        self.assertEqual(read("\ufeff010\r\n").as_int(7), 10)
        self.assertEqual(read("0.5").as_float(1), 0.5)
        self.assertEqual(read(" é\n").as_str(""), " é\n")
        self.assertEqual([read(word).as_bool(True) for word in ("No", "off\n", "0", "TRUE")],
                         [False, False, False, True])
        for value, typed in (("", "as_int"), ("nan", "as_float"), ("maybe", "as_bool"),
                             (b"\xff", "as_str"), ("{", "as_json")):
            with self.assertRaisesRegex(ValueError, "the value of '/c/k' is not"):
                getattr(read(value), typed)(1)

    def test_a_mirror_returns_a_value_of_any_size_and_keeps_it(self):
        # A value of up to 2,032 bytes comes with the read, and a larger one is fetched later.
        values = [bytes(size) + b"end"[:size] for size in (2030, 2029, 1, 0)]
        reads = []
        for value in values:
            self.write(Op.put(b"/c/\0k", value))
            reads.append(self.client.mirror("/c/any key").get(bytearray(b"/c/\0k")))
        self.client.close()
        self.assertEqual([read.value for read in reads], values)
        self.assertEqual([(one.key, one.value) for read in reads for one in read.entries],
                         [(b"/c/\0k", value) for value in values])
        self.assertEqual((reads[0].trial, reads[0].freshness().source), (False, "mirror"))

    def test_in_an_outage_the_error_names_the_read_that_works(self):
        self.write(Op.put("/c/a", "1"))
        self.member.kill()
        for key, names_it in (("/c/a", True), ("/other", False)):
            with self.assertRaises(holdfast.Error) as caught:
                self.client.get(key, deadline=0.2)
            self.assertEqual("client.mirror(key).get(key)" in str(caught.exception), names_it)
        self.assertEqual(self.mirror.get("/c/a").as_int(), 1)


class Transactions(Base):
    def test_each_compare_and_operation(self):
        revision = self.client.put("/k/a", "1").revision
        holds = [Compare.value("/k/a", "==", "1"), Compare.value("/k/a", "<", b"2"),
                 Compare.version("/k/none", "==", 0), Compare.create_revision("/k/a", ">", 0),
                 Compare.mod_revision("/k/a", "==", revision), Compare.lease("/k/a", "!=", 5)]
        done = self.client.txn(holds, [Op.put("/k/b", "2", ttl=3600, metadata="m"), Op.scan("/k/"),
                                       Op.delete("/k/a"), Op.delete_prefix("/x/")], [Op.get("/k/a")])
        self.assertTrue(done.applied)
        self.assertEqual([(one.key, one.metadata) for one in done.results[1].read.entries],
                         [(b"/k/a", b""), (b"/k/b", b"m")])
        self.assertEqual([one.deleted for one in done.results], [0, 0, 1, 0])
        failed = self.client.txn(holds, [Op.delete("/k/b")], [Op.get("/k/b")])
        self.assertEqual((failed.applied, failed.results[0].read.value), (False, b"2"))
        self.assertRaises(TypeError, Compare.value, "/k/a", "==", 1)
        self.assertRaises(ValueError, Compare.version, "/k/a", "=", 1)

    def test_every_write_takes_a_reason(self):
        self.client.put("/k/a", "1", why="put é")
        self.assertFalse(self.client.put_if("/k/a", "2", 1, why="not applied").applied)
        self.client.put_if("/k/b", "2", 0, why="put_if")
        self.assertEqual(self.client.delete("/k/a", why="delete").deleted, 1)
        self.client.delete_prefix("/k/", why="delete_prefix")
        self.client.txn(then=[Op.put("/k/a", "")], why="txn")
        history = self.member.call("holdfast/change/history", prefix=base64.b64encode(b"/k/").decode())
        self.assertEqual([one["note"]["why"] for one in history["revisions"]],
                         ["txn", "delete_prefix", "delete", "put_if", "put é"])
        self.assertRaises(ValueError, self.client.put, "/k/a", "1", why="cut\0off")


class Asyncio(Base):
    def test_calls_and_watches_do_not_block_the_loop(self):
        async def run():
            async with await AsyncClient.open(**self.config) as client:
                watch = client.watch("/c/")
                self.assertEqual(changes(await anext(watch)), [])
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(anext(watch), 0.01)
                update, _ = await asyncio.gather(anext(watch), client.put("/c/a", "1", why="w"))
                self.assertEqual(changes(update), [("/c/a", None, b"1")])
                reads = await asyncio.gather(*(client.get("/c/a") for _ in range(200)))
                self.assertEqual({one.as_int() for one in reads}, {1})
                self.assertEqual((await client.live("/c/a", int)).value, 1)
                self.assertEqual((await client.live("/c/none", int, default=7)).value, 7)
                ended = asyncio.ensure_future(anext(watch, "ended"))
            self.assertEqual(await ended, "ended")
            with self.assertRaisesRegex(ValueError, "closed"):
                await client.get("/c/a")

        asyncio.run(asyncio.wait_for(run(), PATIENCE))

    def test_the_example(self):
        self.client.put("/e/limits", '{"rps": 200}')
        example = self.enterContext(subprocess.Popen(
            [sys.executable, "-B", SOURCE / "client/examples/rate_limiter.py", self.member.client,
             "/e/limits"], env=os.environ | {"HOLDFAST_CACHE_DIR": str(self.folder / "example")},
            stdout=subprocess.PIPE, text=True))
        self.addCleanup(example.kill)
        for printed, following in (("200 requests", 0), ("must be positive", 5), ("5 requests", 6)):
            self.assertIn(printed, example.stdout.readline())
            self.client.put("/e/limits", json.dumps({"rps": following}))


class Installing(Cluster):
    def python(self, *words, **variables):
        return subprocess.run([sys.executable, "-B", *words], cwd=self.folder, capture_output=True,
                              text=True, env=os.environ | variables, check=False)

    def pip_install(self, **variables):
        if self.python("-c", "import setuptools, wheel, pip").returncode != 0:
            self.skipTest("this Python lacks pip, setuptools or wheel")
        for name in ("client/python", "deploy/release", "deploy/wheel"):
            shutil.copytree(SOURCE / name, self.folder / "checkout" / name, dirs_exist_ok=True)
        for name in ("pyproject.toml", "setup.py", "LICENSE", "NOTICE"):
            shutil.copy(SOURCE / name, self.folder / "checkout")
        return self.python("-m", "pip", "install", "--no-index", "--no-build-isolation",
                           "--target", "site", "./checkout", PYTHONPATH="", **variables)

    def test_without_cmake_pip_fails_unless_the_library_is_installed(self):
        if self.python("-c", "import holdfast", HOLDFAST_LIBRARY="").returncode == 0:
            self.skipTest("this machine has the package libholdfast0.5")
        without_tools = {"PATH": str(self.folder), "HOLDFAST_LIBRARY": ""}
        done = self.pip_install(**without_tools)
        self.assertEqual(done.returncode, 1)
        self.assertIn("Install the wheel of a release instead", done.stderr)
        self.assertFalse((self.folder / "site/holdfast").exists())
        for library in ({"LD_LIBRARY_PATH": str(BUILD / "client")}, {"HOLDFAST_LIBRARY": "libholdfast.so.0.5"}):
            done = self.pip_install(**without_tools | library)
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertFalse((self.folder / "site/holdfast/lib").exists())
            shutil.rmtree(self.folder / "site/holdfast")

    def test_pip_installs_a_working_module(self):
        done = self.pip_install()
        self.assertEqual(done.returncode, 0, done.stderr)
        done = self.python("-c", "import holdfast.aio; print(holdfast.version())", PYTHONPATH="site",
                           HOLDFAST_LIBRARY="")
        self.assertIn(f'version = "{done.stdout.strip()}"', (SOURCE / "pyproject.toml").read_text())
        self.assertTrue((self.folder / "site/holdfast/py.typed").exists())
        if shutil.which("patchelf"):
            loaded = self.python("-c", "import holdfast; print(open('/proc/self/maps').read())",
                                 PYTHONPATH="site", HOLDFAST_LIBRARY="").stdout
            self.assertEqual({Path(line.split()[-1]).parent.name for line in loaded.splitlines()
                              if re.search("libgrpc|libabsl|libprotobuf|libholdfast", line)}, {"lib"})
            self.assertRegex(next(self.folder.glob("site/*/WHEEL")).read_text(), "manylinux_2_")
            libraries = list(self.folder.glob("site/holdfast/lib/*.so*"))
            self.assertEqual({one.name[:11] for one in libraries}, {"libholdfast"})
            self.assertNotIn(b" u ", subprocess.check_output(["nm", "-D", *libraries]))

    @unittest.skipUnless(shutil.which("mypy"), "mypy is not installed")
    def test_the_examples_of_the_manual_pass_mypy(self):
        blocks = re.findall(r"(?s)```python\n(.*?)```", (SOURCE / "docs/use/c-and-python.md").read_text())
        self.assertGreaterEqual(len(blocks), 4)
        for number, block in enumerate(blocks):
            (self.folder / f"example_{number}.py").write_text(block)
        done = subprocess.run(["mypy", "--strict", "."], cwd=self.folder, capture_output=True, text=True,
                              env=os.environ | {"MYPYPATH": os.environ["PYTHONPATH"]}, check=False)
        self.assertEqual(done.returncode, 0, done.stdout)

    def test_a_missing_or_older_library_is_named(self):
        for library in ("/no/such/libholdfast.so", "libc.so.6"):
            printed = self.python("-c", "import holdfast", HOLDFAST_LIBRARY=library).stderr
            self.assertRegex(printed.splitlines()[-1],
                             f"^OSError: .*{re.escape(library)}.* the package libholdfast0.5")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
