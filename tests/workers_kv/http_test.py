#!/usr/bin/python3
"""Tests the Workers KV interface of a real member over plain HTTP.

http_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent)
"""

import base64
import json
import select
import socket
import time
from urllib.parse import quote

from workers_kv.kv import MIB, REST, KvTest, Space, request

from agent.agents import Loops, eventually, holdfastctl, main, output, run
from agent.calls import span

ODD_KEYS = ["a/../b", "a%2F..%2Fb", "a//b", "/x", "a+b", "a b", "?#&=", "metrics", "health", "bulk/get",
            "v3/watch", "...", "ä🤓\0\n", "%", "k" * 512]


class OneMember(KvTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()
        self.kv = self.namespace()


class Keys(OneMember):
    def test_every_protocol_and_the_etcd_api_name_a_key_alike(self):
        letters = [chr(code) for code in (*range(128), 0x80, 0x7FF, 0x800, 0xFFFF, 0x10000, 0x10FFFF)]
        keys = {*ODD_KEYS, *("".join(self.random.choices(letters, k=8)) for _ in range(100))}
        for key in keys:
            target, value = quote(key, safe=""), self.random.randbytes(20)
            ways = [lambda *how: self.kv.binding(how[0], target, *how[1:]),
                    lambda *how: self.kv.plain(how[0], target, *how[1:]),
                    lambda *how: self.kv.rest(how[0], f"/values/{target}", *how[1:])]
            self.assertEqual(self.random.choice(ways)("PUT", value).status, 200, key)
            self.assertEqual([way("GET").body for way in ways], [value] * 3, key)
            self.assertEqual(self.store.ask("Range", key=(self.kv.prefix + key).encode()).body.kvs[0].value, value)
        self.assertEqual(self.kv.names("key_count_limit=7"), sorted(keys, key=str.encode))
        self.assertEqual(self.kv.names("prefix=a+b"), ["a b"])
        self.assertEqual(self.kv.plain("GET", "a+b").body, self.kv.get("a+b").body)
        self.assertEqual(self.kv.plain("GET", "a//b").body, self.kv.get("a//b").body)

    def test_bad_input_is_named_and_writes_nothing(self):
        revision = self.store.get("k").revision
        for method, target, body, headers, status, words in [
                ("PUT", "k" * 513, "v", {}, 414, "limit of 512"),
                ("PUT", "", "v", {}, 400, "empty"),
                ("PUT", "%2E%2E", "v", {}, 400, "Illegal key name"),
                ("PUT", "%FF", "v", {}, 400, "UTF-8"),
                ("PUT", "k?expiration_ttl=5", "v", {}, 400, "Expiration TTL must be at least 60"),
                ("PUT", "k?expirationTtl=60", "v", {}, 400, "expiration_ttl"),
                ("GET", "?limit=1", None, {}, 400, "key_count_limit"),
                ("PUT", "k?expiration_ttl=", "v", {}, 400, "empty"),
                ("PUT", "k?expiration_ttl=soon", "v", {}, 400, "Please specify integer"),
                ("PUT", f"k?expiration={int(time.time()) + 5}", "v", {}, 400, "at least 60 seconds"),
                ("PUT", f"k?expiration={int(time.time()) * 1000}", "v", {}, 400, "at most"),
                ("PUT", "k", "v", {"CF-KV-Metadata": json.dumps("m" * 1023)}, 413, "limit of 1024"),
                ("PUT", "k", "v", {"CF-KV-Metadata": "{"}, 400, "not JSON"),
                ("PUT", "k", bytes(25 * MIB + 1), {}, 413, "limit of 26214400"),
                ("POST", "k", "v", {}, 405, "PUT"),
                ("GET", "k?cache_ttl=29", None, {}, 400, "at least 30"),
                ("GET", "?key_count_limit=5000", None, {}, 400, "at most 1000"),
                ("GET", "?cursor=YSti", None, {}, 400, "cursor"),
                ("POST", "bulk/get", {"keys": list(map(str, range(101)))}, {}, 400, "at most 100"),
                ("POST", "bulk/get", {"keys": ["k" * 513]}, {}, 414, "limit of 512")]:
            response = self.kv.plain(method, target, body, headers)
            self.assertEqual(response.status, status, (target, response))
            self.assertIn(words, response.reason)
        self.assertEqual(self.store.get("k").revision, revision)

    def test_what_javascript_writes_is_accepted(self):
        halves = {"title\udc00": ["party \ud83c", "\0d83c", "\U0001f389"]}
        text = json.dumps(halves)
        self.assertEqual(self.kv.plain("PUT", "a?expiration=0&expiration_ttl=3600.0", text,
                                       {"CF-KV-Metadata": text}).status, 200)
        pair = {"key": "b", "value": "\ud83c", "metadata": halves, "expiration_ttl": 3600.5, "expiration": 0}
        self.assertEqual(self.kv.rest("PUT", "/bulk", [pair]).status, 200)
        self.assertEqual(self.kv.get("b").body, "\ufffd".encode())
        self.assertEqual([json.loads(self.kv.get(key).headers["CF-KV-Metadata"]) for key in "ab"], [halves] * 2)
        self.assertEqual([key["metadata"] for key in self.kv.rest("GET", "/keys").result], [halves] * 2)
        self.assertEqual(self.kv.plain("POST", "bulk/get", {"keys": ["a"], "type": "json"}).json, {"a": halves})

    def test_an_import_takes_keys_that_have_expired_since_the_export(self):
        now = int(time.time())
        pairs = [{"key": name, "value": "v", "expiration": now + seconds}
                 for name, seconds in (("gone", -7200), ("soon", 55), ("stays", 7200))]
        self.assertEqual(self.kv.rest("PUT", "/bulk", pairs).status, 200)
        self.assertEqual(self.kv.names(), ["soon", "stays"])
        self.assertEqual(self.kv.rest("PUT", "/bulk", [{**pairs[0], "expiration": 3600}]).status, 400)

    def test_a_page_does_not_visit_the_keys_after_it(self):
        self.store.put_all({f"/config/{number}": "v" for number in range(100)})
        for client in self.store, self.agent().client():
            page = client.get("/config/", limit=3, holdfast_uncounted=True).body
            self.assertEqual((len(page.kvs), page.more), (3, True))
            self.assertLessEqual(page.count, 4)
            self.assertEqual(client.get("/config/", limit=3).body.count, 100)

    def test_a_cursor_works_only_in_its_namespace(self):
        for key in "ab":
            self.kv.put(key, "v")
        cursor = self.kv.rest("GET", "/keys?limit=1").json["result_info"]["cursor"]
        self.assertEqual(self.kv.rest("GET", f"/keys?cursor={cursor}").result, [{"name": "b"}])
        self.assertEqual(self.kv.rest("GET", f"/keys?cursor={cursor}&prefix=a").result, [])
        self.assertEqual(self.namespace("other").rest("GET", f"/keys?cursor={cursor}").code, (400, 90400))

    def test_metadata_of_other_clients_cannot_break_a_response(self):
        self.store.put(self.kv.prefix + "k", "v", holdfast_metadata=b"a\r\nSet-Cookie: x\xff")
        wanted = "a\r\nSet-Cookie: x\ufffd"
        self.assertEqual(json.loads(self.kv.get("k").headers["CF-KV-Metadata"]), wanted)
        self.assertEqual(self.kv.rest("GET", "/keys").result, [{"name": "k", "metadata": wanted}])

    def test_a_browser_runs_no_value_and_a_foreign_page_reads_none(self):
        self.kv.plain("PUT", "page.html", "<script>alert(1)</script>", {"Content-Type": "text/html"})
        for response in self.kv.plain("GET", "page.html"), self.kv.rest("GET", "/values/page.html"):
            self.assertEqual([response.headers[name] for name in
                              ("Content-Type", "Content-Disposition", "X-Content-Type-Options")],
                             ["application/octet-stream", "attachment", "nosniff"])
            self.assertIn("sandbox", response.headers["Content-Security-Policy"])
        self.kv.put("metrics", "secret")
        for address in self.member.client, self.agent().address:
            for target, headers in [(f"/kv/{self.kv.id}/metrics", {"Host": "rebound.example"}),
                                    (f"/kv/{self.kv.id}/metrics", {"Origin": "https://other.example"}),
                                    (f"/kv/{self.kv.id}/metrics", {"Host": "fake-host"}),
                                    ("/metrics", {"Origin": "https://other.example",
                                                  "Holdfast-Namespace": "test"}),
                                    ("/metrics", {"Host": "rebound.example", "Holdfast-Namespace": "test"})]:
                self.assertEqual(request(address, "GET", target, None, headers).status, 403, headers)


class Bulk(OneMember):
    def test_ten_thousand_pairs_are_written_listed_and_deleted(self):
        pairs = [{"key": f"{number:05}", "value": "v" * 300, "metadata": [number]} for number in range(10_000)]
        self.assertEqual(self.kv.rest("PUT", "/bulk", pairs).result,
                         {"successful_key_count": 10_000, "unsuccessful_keys": []})
        keys = [pair["key"] for pair in pairs]
        self.assertEqual(self.kv.names(), keys)
        self.assertEqual(self.kv.rest("PUT", "/bulk", [*pairs, pairs[0]]).status, 400)
        self.assertEqual(self.kv.rest("POST", "/bulk/delete", keys[1:]).status, 200)
        self.assertEqual(self.kv.rest("POST", "/bulk/get", {"keys": keys[:2], "withMetadata": True}).result,
                         {"values": {"00000": {"value": "v" * 300, "metadata": [0]}, "00001": None}})

    def test_the_last_pair_of_a_key_wins(self):
        self.kv.rest("PUT", "/bulk", [{"key": "k", "value": "first"}, {"key": "k", "value": "/w==", "base64": True}])
        self.assertEqual(self.kv.get("k").body, b"\xff")

    def test_a_bad_or_cut_off_upload_writes_nothing(self):
        good = [{"key": str(number), "value": "v"} for number in range(200)]
        for bad in ({"key": "k"}, {"key": "k", "value": "!", "base64": True}, {"key": "", "value": ""}, 7,
                    {"key": "k", "value": "", "expiration_ttl": 5}, {"key": "k", "value": "", "expiration": 5},
                    {"key": "k", "value": "", "expirationTtl": 60}):
            self.assertEqual(self.kv.rest("PUT", "/bulk", [*good, bad]).code, (400, 90400), bad)
        text = json.dumps(good)
        self.assertEqual(self.kv.rest("PUT", "/bulk", text[:-1]).status, 400)
        host, port = self.member.client.split(":")
        with socket.create_connection((host, port)) as connection:
            connection.sendall(f"PUT {REST}/test/bulk HTTP/1.1\r\nHost: {host}\r\n"
                               f"Content-Length: {len(text) + 1}\r\n\r\n{text}".encode())
            connection.shutdown(socket.SHUT_WR)
            self.assertNotIn(b" 200 ", connection.makefile("rb").read())
        self.assertEqual(self.stored(self.kv.prefix), [])


class LargeValues(OneMember):
    def test_parts_are_created_and_deleted_with_their_value(self):
        for size, records in (25 * MIB, 26), (MIB + 1, 3), (MIB, 1), (2 * MIB, 3):
            value = self.random.randbytes(size)
            self.kv.put("k", value)
            self.assertTrue(self.kv.get("k").body == value, size)
            self.assertEqual([record.holdfast_expires for record in self.stored(self.kv.prefix)], [0] * records)
        self.assertEqual(self.kv.names(), ["k"])
        self.kv.binding("DELETE", "k")
        self.assertEqual(self.stored(self.kv.prefix), [])

    def test_http2_takes_a_large_value_and_an_odd_path(self):
        value = self.random.randbytes(5 * MIB)
        (self.folder / "in").write_bytes(value)
        curl = ["curl", "-fsS", "--http2-prior-knowledge", f"{self.member.client}/kv/test/a//b%2F"]
        output(*curl, "-X", "PUT", "--data-binary", "@in", cwd=self.folder)
        output(*curl, "-o", "out", cwd=self.folder)
        self.assertTrue((self.folder / "out").read_bytes() == value == self.kv.get("a//b/").body)

    def ctl(self, *words: str) -> str:
        return holdfastctl("--endpoints", self.member.client, *words)

    def test_parts_are_deleted_when_an_etcd_client_replaces_or_deletes_their_value(self):
        for name in "ab":
            self.kv.put(name, bytes(2 * MIB))
        self.store.put(self.kv.prefix + "a", "small")
        self.ctl("del", self.kv.prefix + "b")
        eventually(lambda: len(self.stored(self.kv.prefix)) == 1)

    def test_a_renewal_keeps_the_whole_value_also_if_its_parts_had_an_expiry(self):
        value = self.random.randbytes(2 * MIB)
        self.kv.put("k", value, "expiration_ttl=3600")
        # Release 0.13.0 stores the parts with an expiry.
        for record in self.stored(self.kv.prefix):
            self.store.ask("Put", key=record.key, ignore_value=True, holdfast_expires=int(time.time()) + 3600)
        self.store.ask("Put", key=(self.kv.prefix + "k").encode(), ignore_value=True, holdfast_ttl=86400)
        eventually(lambda: [record.holdfast_expires for record in self.stored(self.kv.prefix)][1:] == [0, 0])
        self.assertTrue(self.kv.get("k").body == value)

    def test_a_rollback_or_an_undo_of_one_key_takes_its_parts_along(self):
        good, bad, key = self.random.randbytes(20 * MIB), self.random.randbytes(2 * MIB), self.kv.prefix + "k"
        self.kv.put("k", good)
        revision = self.store.get("k").revision
        self.kv.put("k", bad)
        self.assertIn("1 to change", self.ctl("rollback", key, "--one-key", "--to", str(revision), "--yes"))
        self.assertTrue(self.kv.get("k").body == good)
        eventually(lambda: len(self.stored(self.kv.prefix)) == 21)
        deleted = json.loads(self.ctl("-w", "json", "del", key))["header"]["revision"]
        eventually(lambda: not self.stored(self.kv.prefix))
        self.assertIn("Skipped: 1 key", self.ctl("rollback", self.kv.prefix, "--to", str(deleted - 1), "--yes"))
        self.assertFalse(self.stored(self.kv.prefix))
        undo = run("holdfastctl", "--endpoints", self.member.client, "undo", str(deleted), "--yes")
        self.assertIn("a key of Workers KV comes back", undo.stderr)
        self.assertTrue(self.kv.get("k").body == good)

    def test_a_rollout_does_not_replace_a_value_that_it_could_not_bring_back(self):
        self.kv.put("k", bytes(2 * MIB))
        self.ctl("rule", "set", self.kv.prefix, "--staged")
        self.ctl("put", "--staged", "--no-wait", self.kv.prefix + "k", "small")
        eventually(lambda: "is stored in parts" in self.ctl("rollout", "status"))

    def test_a_body_that_is_too_large_is_refused_only_after_its_end(self):
        host, port = self.member.client.split(":")
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(f"PUT /kv/test/k HTTP/1.1\r\nHost: {host}\r\n"
                               f"Content-Length: {60 * MIB}\r\n\r\n".encode() + bytes(60 * MIB - 1))
            self.assertEqual(select.select([connection], [], [], 0)[0], [])
            connection.sendall(b"x")
            self.assertIn(b" 413 ", connection.makefile("rb").readline())

    def test_parts_expire_with_their_value(self):
        self.kv.put("k", bytes(2 * MIB), "expiration_ttl=7200")
        self.member.clock.set_ahead(7300)
        eventually(lambda: not self.stored(self.kv.prefix))

    def test_a_deletion_guard_does_not_count_the_parts_of_an_expired_value(self):
        for number in range(8):
            self.kv.put(f"session{number}", "valid")
        self.kv.put("restored", bytes(9 * MIB), "expiration_ttl=7200")
        self.kv.binding("DELETE", "restored")
        self.ctl("undo", str(self.store.get("k").revision), "--yes")
        self.kv.put("relative", bytes(9 * MIB), "expiration_ttl=7200")
        self.kv.put("absolute", bytes(9 * MIB), f"expiration={int(time.time()) + 7200}")
        guarded = self.agent({"prefix": "/kv/", "hold_if_deletes": 0.1}).client()
        self.member.clock.set_ahead(7300)
        eventually(lambda: len(guarded.local(self.kv.prefix, keys_only=True).body.kvs) == 8)

    def test_parts_with_and_without_an_expiry_last_as_long_as_their_renewed_value(self):
        value = self.random.randbytes(2 * MIB)
        self.kv.put("with", value, "expiration_ttl=3600")
        # Once this key has an expiry, it is stored as by release 0.14.0.
        self.kv.put("without", value)
        parts = self.stored(self.kv.prefix)[2:]
        for name in "with", "without":
            key = (self.kv.prefix + name).encode()
            self.store.ask("Put", key=key, ignore_value=True, holdfast_ttl=86400)
        self.kv.put("witness", value, "expiration_ttl=3600")
        self.member.clock.set_ahead(7200)
        eventually(lambda: len(self.stored(self.kv.prefix)) <= 6)
        self.assertEqual(self.stored(self.kv.prefix)[2:], parts, "no part is written again")
        self.assertTrue(self.kv.get("with").body == self.kv.get("without").body == value)
        self.member.clock.set_ahead(90000)
        eventually(lambda: not self.stored(self.kv.prefix))

    def test_a_value_that_looks_like_a_manifest_is_a_value(self):
        self.kv.put("large", bytes(2 * MIB))
        manifest = self.store.get(self.kv.prefix + "large").body.kvs[0].value
        self.kv.put("copy", manifest)
        self.assertEqual(self.kv.get("copy").body, manifest)

    def test_a_rollback_restores_a_large_value(self):
        self.kv.put("k", b"a" * 2 * MIB)
        revision = self.store.get("k").revision
        self.kv.put("k", "small")
        holdfastctl("--endpoints", self.member.client, "rollback", self.kv.prefix, "--to", str(revision), "--yes")
        self.assertTrue(self.kv.get("k").body == b"a" * 2 * MIB)

    def test_undo_and_rollback_remove_a_large_value_whose_old_version_has_expired(self):
        for hours, command in enumerate(["undo", "rollback"], 1):
            self.kv.put("k", b"a" * 2 * MIB, "expiration_ttl=60")
            before = self.store.get("k").revision
            self.kv.put("k", b"b" * 3 * MIB)
            words = ["--to", str(before)] if command == "rollback" else []
            words += [str(self.store.get("k").revision)] if command == "undo" else []
            self.member.clock.set_ahead(hours * 7200)
            wanted_ms = (time.time() + hours * 7200 - 60) * 1000
            eventually(lambda: int(self.store.ask("Status").trailers["holdfast-time-ms"]) > wanted_ms)
            holdfastctl("--endpoints", self.member.client, command, *words, self.kv.prefix, "--yes")
            eventually(lambda: not self.stored(self.kv.prefix))

    def test_concurrent_writers_never_mix_their_parts(self):
        values = [letter * (2 * MIB + 1) for letter in (b"a", b"b")] + [b"small"]
        self.kv.put("k", values[0])

        def read():
            response = self.kv.get("k")
            assert response.status == 429 or response.body in values, (response.status, response.reason)

        with Loops(read, *(lambda value=value: self.kv.put("k", value) for value in values), pace=0.05) as loops:
            loops.await_progress(10)
        self.assertIn(self.kv.get("k").body, values)
        self.assertIn(len(self.stored(self.kv.prefix)), (1, 4))


class Namespaces(OneMember):
    def test_titles_are_unique_and_can_change(self):
        self.assertEqual(request(self.member.client, "POST", REST, {"title": "test"}).code, (400, 10014))
        other = self.namespace("f" * 32)
        other.put("k", "v")
        self.assertEqual(Space(other.address, "f" * 32).get("k").body, b"v")
        regional = {"title": "regional", "jurisdiction": "eu"}
        self.assertEqual(request(self.member.client, "POST", REST, regional).status, 400)
        self.assertEqual(other.rest("PUT", "", {"title": "test"}).code, (400, 10014))
        self.assertEqual(other.rest("PUT", "", {"title": "a/b"}).status, 200)
        self.assertEqual(Space(other.address, "a%2Fb").plain("GET", "k").body, b"v")
        self.assertEqual(Space(other.address, "f" * 32).rest("GET", "/keys").code, (404, 10013))
        pages = [request(other.address, "GET", f"{REST}?order=title&per_page=1&page={page}").result
                 for page in (1, 2, 3)]
        self.assertEqual([[space["title"] for space in page] for page in pages], [["a/b"], ["test"], []])

    def test_a_worker_does_not_take_a_missing_namespace_for_an_empty_one(self):
        response = Space(self.member.client, "tset").get("k")
        self.assertEqual((response.status, response.reason), (400, "namespace not found: 'tset'"))
        for address in self.member.client, self.agent().address:
            self.assertIn("Holdfast-Namespace", request(address, "GET", "/k", None, {"Host": "fake-host",
                                                        "CF-KV-FLPROD-405": "https://fake-host/k"}).reason)

    def test_a_path_with_a_missing_key_does_not_delete_the_namespace(self):
        self.assertEqual([self.kv.rest("DELETE", rest).status for rest in ("/", "/values/", "/values/..")], [400] * 3)
        self.assertEqual(self.kv.rest("GET", "").status, 200)

    def test_a_write_by_title_never_goes_to_the_namespace_that_had_the_title(self):
        by_title, successor = Space(self.agent().address, "test"), self.namespace("next")
        by_title.put("k", "old")
        self.kv.rest("PUT", "", {"title": "old"})
        successor.rest("PUT", "", {"title": "test"})
        eventually(lambda: by_title.binding("PUT", "k", "new").status == 200)
        self.assertEqual([self.kv.get("k").body, successor.get("k").body], [b"old", b"new"])

    def test_deleting_a_namespace_leaves_nothing(self):
        for first in 0, 6000:
            self.kv.rest("PUT", "/bulk", [{"key": str(first + number), "value": ""} for number in range(6000)])
        self.kv.put("large", bytes(2 * MIB))
        self.assertEqual(self.kv.rest("DELETE", "").status, 200)
        self.assertEqual(self.kv.plain("PUT", "k", "v").status, 404)
        self.assertEqual(self.stored("/kv/"), [])

    def test_a_namespace_can_show_a_prefix_that_it_does_not_own(self):
        self.store.put("/config/limit", "7")
        self.store.ask("Put", key=b"/config/\xc3", value=b"not UTF-8")
        config = self.namespace("config", prefix="/config/")
        self.assertEqual((config.get("limit").body, config.names()), (b"7", ["limit"]))
        self.assertEqual(config.plain("PUT", "large", bytes(MIB + 1)).status, 413)
        config.rest("DELETE", "")
        self.assertEqual(len(self.stored("/config/")), 2)
        for prefix in "", "/", "/kv/ns/":
            self.assertEqual(request(config.address, "POST", REST, {"title": "x", "prefix": prefix}).status, 400)


class Permissions(KvTest):
    def test_roles_and_the_audit_log_apply(self):
        (self.folder / "root").write_text("secret")
        self.start_store(1, f"--root-password-file={self.folder}/root", f"--audit-log={self.folder}/audit")
        self.store.token = self.store.ask("Authenticate", name="root", password="secret").body.token
        own = self.namespace("own", {"Authorization": f"Bearer {self.store.token}"})
        other = self.namespace("other", own.headers)
        self.store.ask("UserAdd", name="ann", password="pass:word")
        self.store.ask("RoleAdd", name="ann")
        self.store.ask("UserGrantRole", user="ann", role="ann")
        for kind, keys in ("READ", "/kv/ns/"), ("READ", "/kv/title/"), ("READWRITE", own.prefix):
            self.store.ask("RoleGrantPermission", name="ann", perm={"permType": kind, **span(keys)})
        basic = "Basic " + base64.b64encode(b"ann:pass:word").decode()
        ann = own.at(own.address, Authorization=basic, Holdfast_Why="ticket 7")
        ann.put("k", bytes(2 * MIB))
        self.assertEqual(own.at(own.address, X_Auth_Email="ann", X_Auth_Key="pass:word").get("k").status, 200)
        self.assertEqual(other.at(own.address, Authorization=basic).rest("PUT", "/values/k", "v").code, (403, 10000))
        ann.rest("PUT", "/bulk", [{"key": str(number), "value": ""} for number in range(10_000)])
        self.assertEqual(ann.rest("DELETE", "").code, (403, 10000))
        self.assertEqual(len(ann.names()), 10_001)
        for headers in {}, {"Authorization": "Bearer wrong"}, {"X_Auth_Email": "ann", "X_Auth_Key": "wrong"}:
            self.assertEqual(own.at(own.address, **headers).rest("GET", "/values/k").code, (401, 10001), headers)
        history = holdfastctl("--endpoints", own.address, "--user", "root:secret", "history", own.prefix + "k")
        self.assertRegex(history, r"(?s)ann.*ticket 7")
        eventually(lambda: any(other.id in line and '"ann"' in line and "127.0.0.1" in line
                               for line in (self.folder / "audit").read_text().splitlines()))
        self.store.ask("UserChangePassword", name="ann", password="new")
        self.assertEqual(ann.get("k").status, 401)


if __name__ == "__main__":
    main()
