#!/usr/bin/env python3
"""Tests Kubernetes with Holdfast as its store. `./dev kubernetes` runs this.

kubernetes_test.py BUILD_DIR KUBERNETES_BIN_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import itertools
import shutil
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness.scratch import scratch_folder
from harness.waiting import eventually
from kubernetes.control_plane import ETCD, ApiError, ApiServer, Store, kubeadm

MAPS = "/api/v1/namespaces/test/configmaps"
PODS = "/api/v1/namespaces/test/pods"
MAP_KEYS = "/registry/configmaps/test/"
OBJECTS = 1500
REPLICAS = 100
PAUSE_SECONDS = 10
GONE, CONFLICT = 410, 409


def version_of(thing: dict) -> int:
    return int(thing["metadata"]["resourceVersion"])


def config_map(number: int, text: str = "first") -> dict:
    return {"metadata": {"name": f"map-{number:05}", "labels": {"of": "test"}}, "data": {"text": text * 200}}


class Kubernetes(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = scratch_folder(self)
        kubeadm(self.folder, "certs all")

    def begin(self, etcd: bool = False) -> None:
        self.store = Store(self, self.folder, etcd)
        self.store.start()
        self.api = ApiServer(self, self.folder)
        self.api.start(self.store)
        self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": "test"}})

    def in_parallel(self, work, items) -> list:
        with ThreadPoolExecutor(8) as pool:
            return list(pool.map(work, items))

    def create(self, numbers: range) -> list[dict]:
        return self.in_parallel(lambda number: self.api.call("POST", MAPS, config_map(number)), numbers)

    def stored(self) -> dict[str, tuple]:
        pages = list(self.api.pages(MAPS))
        self.assertEqual(len({version_of(page) for page in pages}), 1)
        return {one["metadata"]["name"]: (one["metadata"]["uid"], one["data"])
                for page in pages for one in page["items"] if one["metadata"]["name"].startswith("map-")}

    def newest(self) -> int:
        return version_of(self.api.call("GET", MAPS + "?limit=1"))

    def assert_is_followed_by_new_writes(self, version: int) -> None:
        """Checks that a client that still has `version` gets an error, which makes it list again.

        Its watch must not just wait without events.
        """
        self.assertGreater(version_of(self.api.call("POST", MAPS, config_map(99999))), version)
        event = next(self.api.watch(MAPS, version))
        self.assertEqual((event["type"], event["object"].get("code")), ("ERROR", GONE))

    def workload(self) -> None:
        events = self.api.watch(MAPS, self.newest())
        with ThreadPoolExecutor(1) as reader:
            seen = reader.submit(list, itertools.islice(events, 2 * OBJECTS))
            created = self.create(range(OBJECTS))
            updated = self.in_parallel(
                lambda one: self.api.call("PUT", f"{MAPS}/{one['metadata']['name']}", one | {"data": {"text": "2"}}),
                created)
            self.assertEqual([version_of(event["object"]) for event in seen.result()],
                             sorted(map(version_of, created + updated)))
        with self.assertRaisesRegex(ApiError, str(CONFLICT)):
            self.api.call("PUT", MAPS + "/map-00000", created[0])
        for _ in range(5):
            self.assertEqual([data for _, data in self.stored().values()],
                             [{"text": "2"}] * OBJECTS)

        self.api.start_controllers()
        labels = {"app": "web"}
        self.api.call("POST", "/apis/apps/v1/namespaces/test/deployments", {
            "metadata": {"name": "web"},
            "spec": {"replicas": REPLICAS, "selector": {"matchLabels": labels},
                     "template": {"metadata": {"labels": labels},
                                  "spec": {"containers": [{"name": "web", "image": "web"}]}}}})
        pods = self.api.watch(PODS, 0)
        self.assertEqual({event["type"] for event in itertools.islice(pods, REPLICAS)}, {"ADDED"})
        namespaces = self.api.watch("/api/v1/namespaces", self.newest())
        self.api.call("DELETE", "/api/v1/namespaces/test")
        next(event for event in namespaces if event["type"] == "DELETED")
        self.assertEqual((self.stored(), self.api.call("GET", PODS)["items"]), ({}, []))

    def test_objects_lists_watches_and_controllers(self) -> None:
        seconds = {}
        for name in ("Holdfast", "etcd") if ETCD else ("Holdfast",):
            self.begin(etcd=name == "etcd")
            before = self.store.cpu_seconds()
            self.workload()
            seconds[name] = self.store.cpu_seconds() - before
            if name == "Holdfast":
                self.api.stop()
                for metrics in self.store.metrics():
                    self.assertEqual(metrics['holdfast_wire_refusals_total{reason="protocol"}'], 0)
            self.doCleanups()
            self.setUp()
        print("\nCPU time of three members: " + ", ".join(f"{name} {time:.1f} s" for name, time in seconds.items())
              + (f"; ratio {seconds['Holdfast'] / seconds['etcd']:.2f}" if ETCD else ""))

    def test_a_killed_leader_loses_no_write_and_no_event(self) -> None:
        self.begin()
        events, leader = self.api.watch(MAPS, self.newest()), self.store.leader()

        def create(number: int) -> str | None:
            if number == 200:
                leader.kill()
            try:
                return self.api.call("POST", MAPS, config_map(number))["metadata"]["name"]
            except ApiError as error:  # The outcome of the write is unknown.
                self.assertGreaterEqual(error.args[0], 500, error)
                return None

        acknowledged = set(self.in_parallel(create, range(600))) - {None}
        self.assertGreater(len(acknowledged), 550)
        stored = self.stored()
        self.assertLessEqual(acknowledged, set(stored))
        self.assertEqual(sorted(event["object"]["metadata"]["name"] for event in itertools.islice(events, len(stored))),
                         sorted(stored))

    def test_no_create_fails_while_a_member_is_paused(self) -> None:
        self.begin()
        index = (self.store.members.index(self.store.leader()) + 1) % len(self.store.members)
        paused = self.store.members[index]
        paused.stop()
        paused.run([*self.store.commands[index], "--disk-reserve-bytes=1000T"])
        paused.await_log("turning clients away")
        paused.await_status("/livez")
        # The API server tries to connect again after pauses that grow from a second.
        created, until = [], time.monotonic() + PAUSE_SECONDS
        while time.monotonic() < until:
            created += self.create(range(len(created), len(created) + 30))
        self.assertEqual(paused.metrics()["holdfast_paused_for_space"], 1)
        events = self.api.watch(MAPS, max(map(version_of, created)))
        last = self.api.call("POST", MAPS, config_map(len(created)))
        self.assertEqual(version_of(next(events)["object"]), version_of(last))

    def test_a_restore(self) -> None:
        self.begin()
        self.create(range(300))
        saved = self.stored()
        self.store.ctl("snapshot", "save", "backup.hfb")
        lost = max(map(version_of, self.create(range(300, 400))))
        self.api.kill()
        for member, settings in zip(self.store.members, self.store.settings):
            member.kill()
            shutil.rmtree(settings["data-dir"])
        for settings in self.store.settings:
            self.store.ctl("snapshot", "restore", "--replace-source", "backup.hfb", "--initial-cluster-token=restored",
                           *(f"--{name}={settings[name]}"
                             for name in ("name", "data-dir", "initial-cluster", "initial-advertise-peer-urls")))
        self.store.start()
        self.api.start(self.store)
        self.assertEqual(self.stored(), saved)
        self.assert_is_followed_by_new_writes(lost)

    @unittest.skipUnless(ETCD, "etcd is not installed")
    def test_a_migration_from_etcd(self) -> None:
        self.begin(etcd=True)
        target = Store(self, self.folder)
        target.start()
        migrate = ("migrate", "--from", ",".join(self.store.urls), *self.store.tls_options("--from-"),
                   "--until-caught-up")
        self.create(range(300))
        target.ctl(*migrate)
        last = max(map(version_of, self.create(range(300, 400))))
        stored = self.stored()
        self.api.kill()
        target.ctl(*migrate, "--verify", "--finish")
        self.api.start(target)
        self.assertEqual(self.stored(), stored)
        self.assert_is_followed_by_new_writes(last)

    def test_after_a_rollback_each_version_has_one_list(self) -> None:
        self.begin()
        good = max(map(version_of, self.create(range(OBJECTS))))
        stored = self.stored()
        self.api.call("DELETE", MAPS)
        empty = self.newest()
        events = self.api.watch(MAPS, empty)
        lists = {}
        with ThreadPoolExecutor(2) as pool:
            seen = pool.submit(list, itertools.islice(events, OBJECTS))
            rollback = pool.submit(self.store.ctl, "rollback", MAP_KEYS, f"--to={good}", "--yes")
            while not rollback.done():
                listed = self.api.call("GET", MAPS + "?resourceVersion=0")
                lists.setdefault(version_of(listed), set()).add(len(listed["items"]))
            rollback.result()
            versions = [version_of(event["object"]) for event in seen.result()]
        self.assertEqual(len(set(versions)), OBJECTS)
        self.assertEqual(lists, {at: {sum(version <= at for version in versions)} for at in lists})
        eventually(lambda: self.stored() == stored)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[3:]])
