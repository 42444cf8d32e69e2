#!/usr/bin/env python3
"""Tests the files and the overview that real members serve for the web UI (docs/reference/http.md).

process_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd)
"""

import base64
import concurrent.futures
import contextlib
import dataclasses
import signal
import subprocess
import sys
import time
import unittest
from pathlib import Path

import grpc

from auth.judge_doors import load_api, request_of
from harness.members import ROOT, Cluster, Member, Refusal
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually

SOURCE = Path(sys.argv[2]).resolve()
PAGE = SOURCE / "server/ui/page"
TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript"}
FILES = {"/ui/" + path.name.removesuffix("index.html"): (path.name, TYPES[path.suffix]) for path in PAGE.iterdir()}
VERSIONS = ("--http1.1", "--http2-prior-knowledge")
POLICY = ("default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; base-uri 'none'; "
          "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'")
TOO_LATE = "no answer within 1 s"


@dataclasses.dataclass
class Response:
    status: int
    headers: dict[str, str]
    body: bytes


def curl(address: str, path: str, *options: str) -> Response:
    """Makes a request, and checks that the response forbids a browser to guess its content type."""
    command = ["curl", "-sSi", "--noproxy", "*", *options, f"http://{address}{path}"]
    head, body = subprocess.run(command, capture_output=True, check=True, timeout=PATIENCE).stdout.split(b"\r\n\r\n", 1)
    first, *lines = head.decode().split("\r\n")
    fields = [(name.lower(), value) for name, value in (line.split(": ", 1) for line in lines)]
    assert [value for name, value in fields if name == "x-content-type-options"] == ["nosniff"], head
    return Response(int(first.split()[1]), dict(fields), body)


def turn_auth_on(member: Member) -> tuple[str, str]:
    """Enables auth, and returns the tokens of root and of a user without a role."""
    for user in (ROOT, {"name": "ann", "password": "hush"}):
        member.call("auth/user/add", **user)
    member.call("auth/user/grant", user="root", role="root")
    member.call("auth/enable")
    return member.login(), member.call("auth/authenticate", name="ann", password="hush")["token"]


class Files(Cluster):
    def alone(self, *flags: str) -> Member:
        return self.start_cluster("a", *flags)[0]

    def assert_page_at(self, address: str) -> None:
        for version in VERSIONS:
            for path, (name, kind) in FILES.items():
                content = (PAGE / name).read_bytes()
                for options, body in (((), content), (("--head",), b"")):
                    response = curl(address, path, version, *options)
                    self.assertEqual((response.status, response.body), (200, body), path)
                    wanted = {"content-type": f"{kind}; charset=utf-8", "content-length": str(len(content)),
                              "content-security-policy": POLICY, "x-frame-options": "DENY",
                              "referrer-policy": "same-origin", "cache-control": "no-store"}
                    self.assertEqual({name: response.headers.get(name) for name in wanted}, wanted)

    def test_the_files_are_served_unchanged_without_a_login(self) -> None:
        member = self.alone()
        turn_auth_on(member)
        self.assert_page_at(member.client)

    def test_other_paths_and_methods(self) -> None:
        address = self.alone().client
        for version in VERSIONS:
            moved = curl(address, "/ui", version)
            self.assertEqual((moved.status, moved.headers["location"]), (301, "/ui/"))
            self.assertEqual(curl(address, "/ui/?v=1", version).status, 200)
            for path in ("/", "/uix", "/ui/ui.js/", "/ui/none", "/ui/../ui/ui.js", "/ui/ui.js%00"):
                self.assertEqual(curl(address, path, version, "--path-as-is").status, 404, path)
            for method in ("POST", "PUT", "DELETE"):
                refused = curl(address, "/ui/", version, "-X", method)
                self.assertEqual((refused.status, refused.headers["allow"]), (405, "GET, HEAD"))

    def test_every_response_forbids_content_sniffing(self) -> None:
        member = self.alone()
        for version in VERSIONS:
            for request in (["/metrics"], ["/health"], ["/version"], ["/", "-X", "OPTIONS"], ["/v3/kv/range", "-d", "{"],
                            ["/v3/maintenance/status", "-d", "{}"], ["/v3/maintenance/snapshot", "-d", "{}"]):
                curl(member.client, *request, version)

    def test_the_ui_is_served_only_where_the_gateway_is(self) -> None:
        http, metrics = self.address(), self.address()
        member = self.new_member("a")  # Its client port will serve no health check.
        member.start(NEW, f"--listen-client-http-urls=http://{http}", f"--listen-metrics-urls=http://{metrics}")
        self.assert_page_at(http)
        for address in (member.client, metrics):
            self.assertEqual([curl(address, path).status for path in ("/ui", *FILES)], [404] * (1 + len(FILES)))

    def test_it_can_be_turned_off(self) -> None:
        member = self.alone("--ui=false")
        self.assertEqual([curl(member.client, path).status for path in ("/ui", *FILES)], [404] * (1 + len(FILES)))


def overview(member: Member, token: str = "", **fields) -> dict:
    return member.call("holdfast/overview", token, **fields)


def unreachable(response: dict) -> dict[str, str]:
    return {member["name"]: member["silent_why"] for member in response["members"] if "state" not in member}


def overview_without(member: Member, *names: str, token: str = "", **fields) -> dict:
    """Repeats the overview until exactly the members `names` are unreachable, and returns it.

    On a busy machine, a healthy member may miss the deadline of one overview.
    """
    responses = []
    eventually(lambda: responses.append(overview(member, token, **fields)) or set(unreachable(responses[-1])) == set(names))
    return responses[-1]


def report(member: Member, client_id: str, name: str, token: str = "", **mirror) -> None:
    request = request_of("Report", client_id=client_id, name=name, prefixes=[{"prefix": b"/c/", "link": "live", **mirror}])
    with grpc.insecure_channel(member.client, [("grpc.enable_http_proxy", 0)]) as channel:
        channel.unary_unary("/holdfast.v1.Mirror/Report")(request.SerializeToString(), PATIENCE, [("token", token)][:len(token)])


class Overview(Cluster):
    def three(self) -> list[Member]:
        return self.found(NEW, NEW, NEW)

    def test_each_member_reports_its_own_state(self) -> None:
        a, b, c = self.three()
        b.call("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", memberID=c.id())
        response = overview_without(b)
        self.assertEqual([(one["id"], one["name"], one["client_urls"]) for one in response["members"]],
                         [(member.id(), member.name, [f"http://{member.client}"]) for member in (a, b, c)])
        self.assertEqual((response["header"]["member_id"], response["header"]["revision"]), (b.id(), "2"))
        self.assertEqual(response["alarms"], [{"memberID": c.id(), "alarm": "NOSPACE"}])
        for state in (one["state"] for one in response["members"]):
            self.assertEqual(state["revision"], "2")
            self.assertRegex(state["version"], r"^\d+\.\d+\.\d+$")
            self.assertLessEqual({"term", "age_ms", "store_bytes"}, set(state))
            self.assertLess(int(state["disk_free_bytes"]), int(state["disk_total_bytes"]))
            self.assertAlmostEqual(int(state["clock_ms"]) / 1000, time.time(), delta=PATIENCE)

    def test_a_member_that_was_added_and_never_started(self) -> None:
        [a] = self.found(NEW)
        self.add(learner=True)
        late, first = overview(a)["members"]
        self.assertEqual((late["role"], "name" in late, "state" in late, first["name"]), ("LEARNER", False, False, "a"))

    def test_survivors_report_dead_members_without_waiting_for_them(self) -> None:
        a, b, c = self.three()
        c.kill()
        overview_without(a, "c")
        b.kill()
        eventually(lambda: "leader" not in a.status())
        response = overview(a, with_clients=True)
        self.assertEqual(list(unreachable(response)), ["b", "c"])
        for why in unreachable(response).values():
            self.assertIn("refused", why)
        self.assertEqual(response["members"][0]["state"]["revision"], "2")
        self.assertNotIn("leader", response["members"][0]["state"])
        b.start()
        overview_without(a, "c")

    def test_a_hung_member_blocks_neither_many_callers_nor_a_shutdown(self) -> None:
        a, _, c = self.three()
        c.signal(signal.SIGSTOP)
        eventually(lambda: unreachable(overview(a)).get("c") == TOO_LATE)
        with concurrent.futures.ThreadPoolExecutor(100) as pages:
            responses = list(pages.map(lambda page: overview(a, with_clients=page % 2 == 0), range(100)))
            self.assertTrue(all("c" in unreachable(response) for response in responses))
            self.assertLess(len({response["members"][0]["state"]["clock_ms"] for response in responses}), 50, "they share rounds")

            def ask_until_it_ends() -> None:
                with contextlib.suppress(Refusal, OSError):
                    while True:
                        overview(a)

            pages.submit(ask_until_it_ends)
            overview(a)
            a.stop()

    def test_the_clients_of_all_members(self) -> None:
        a, b, c = self.three()
        report(a, "1", "edge", revision=1)
        report(b, "2", "edge", revision=2)
        report(c, "3", "edge", revision=1, refused_revision=2, refused_why="x" + "é" * 200)
        self.assertNotIn("clients", overview(a))
        refusing, serving = overview_without(a, with_clients=True)["clients"]
        self.assertEqual((refusing["count"], refusing["refused_revision"], refusing["refused_why"]),
                         ("1", "2", "x" + "é" * 127))
        self.assertEqual([serving[field] for field in ("name", "prefix", "count", "lowest_revision", "highest_revision")],
                         ["edge", base64.b64encode(b"/c/").decode(), "2", "1", "2"])
        self.assertEqual(len(serving["peers"]), 2)

    def test_users_see_the_members_and_root_the_clients_too(self) -> None:
        [a] = self.found(NEW)
        root, ann = turn_auth_on(a)
        report(a, "1", "edge", ann)
        with self.assertRaisesRegex(Refusal, "user name is empty"):
            overview(a)
        self.assertEqual(set(overview(a, ann)), {"header", "members"})
        self.assertEqual(set(overview(a, ann, with_clients=True)), {"header", "members", "clients_denied"})
        self.assertEqual(set(overview(a, root, with_clients=True)), {"header", "members", "clients"})
        self.assertEqual(a.call("holdfast/whoami", ann)["user"], "ann")


if __name__ == "__main__":
    load_api(SOURCE / "api")
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
