"""Fixtures with real members and a browser tab that shows their web UI.

The first argument of the program must be the build directory.
"""

import base64
import json
import os
import subprocess
from contextlib import closing
from urllib.parse import quote

from harness.members import Cluster, Member
from harness.programs import NEW
from harness.waiting import PATIENCE
from ui.chromium import Chromium, Tab

Text = str | bytes


def raw(text: Text) -> bytes:
    return text.encode() if isinstance(text, str) else text


def b64(text: Text) -> str:
    return base64.b64encode(raw(text)).decode()


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def message(*fields: Text | int) -> bytes:
    """Encodes a Protobuf message whose fields have the numbers 1, 2 and so on."""
    return b"".join(varint(number << 3) + varint(value) if isinstance(value, int) else
                    varint(number << 3 | 2) + varint(len(raw(value))) + raw(value)
                    for number, value in enumerate(fields, 1))


class UiMember(Member):
    def write(self, changes: dict[Text, Text | None], why: str = "", token: str = "", **more) -> int:
        """Writes the changes in one revision, and returns it. A value of None deletes the key."""
        steps = [{"request_delete_range": {"key": b64(key)}} if value is None else
                 {"request_put": {"key": b64(key), "value": b64(value), **more}} for key, value in changes.items()]
        headers = {"Authorization": token, "Grpc-Metadata-holdfast-why": quote(why)}
        status, body = self.request("POST", "/v3/kv/txn", json.dumps({"success": steps}),
                                    {name: value for name, value in headers.items() if value})
        assert status == 200, body
        return int(json.loads(body)["header"]["revision"])

    def fill(self, prefix: str, keys: int, value: str = "v") -> int:
        for first in range(0, keys, 5000):
            revision = self.write({f"{prefix}{n:06}": value for n in range(first, min(keys, first + 5000))})
        return revision

    def record(self, key: Text, token: str = "") -> dict:
        return self.call("kv/range", token, key=b64(key)).get("kvs", [{}])[0]

    def value(self, key: Text, token: str = "") -> str | None:
        record = self.record(key, token)
        return base64.b64decode(record.get("value", "")).decode() if record else None

    def note(self, prefix: str, token: str = "") -> dict:
        """Returns the metadata of the newest revision under `prefix`."""
        return self.call("holdfast/change/history", token, prefix=b64(prefix))["revisions"][0]["note"]

    def file(self, path: str) -> bytes:
        status, body = self.request("GET", path)
        assert status == 200, body
        return body

    def report(self, client: int, name: str, prefix: Text, revision: int, refused: int = 0, why: str = "",
               link: str = "live", token: str = "", more: tuple = ()) -> None:
        """Sends a mirror's report with any contents. It uses gRPC, as the gateway lacks it."""
        if refused and not more:
            more = (0, 0, 0, "", "", "guard", 1)  # The last two fields are hold and awaits_accept.
        request = message(f"{client:016x}", name, "test", message(prefix, link, revision, refused, why, "mirror", *more))
        self._grpc("Mirror/Report", request, token)

    def check_in(self, mirror: int, name: str, prefix: Text, unable: str = "") -> None:
        """Checks in as a mirror does during a rollout. It counts as alive for a few seconds."""
        # Field 1 is a fixed64, which message() cannot write.
        fields = b"\x09" + mirror.to_bytes(8, "little") + message("", prefix, 1, unable)[2:]
        self._grpc("Rollouts/CheckIn", message(name, message("label", "value"), fields))

    def _grpc(self, method: str, request: bytes, token: str = "") -> None:
        done = subprocess.run(
            ["curl", "-sSi", "--noproxy", "*", "--http2-prior-knowledge", "-H", "content-type: application/grpc",
             "-H", "te: trailers", "-H", f"token: {token}", "--data-binary", "@-",
             f"http://{self.client}/holdfast.v1.{method}"],
            input=b"\0" + len(request).to_bytes(4, "big") + request, capture_output=True, timeout=PATIENCE)
        assert b"grpc-status: 0" in done.stdout, done

    def stage(self, prefix: Text, token: str = "", **rule) -> None:
        """Makes `prefix` staged. By default, no step ends while a test runs."""
        self.call("holdfast/rollout/set-rule", token, rule={"prefix": b64(prefix), "staged": True, "step_ms": 600_000, **rule})

    def propose(self, changes: dict[Text, Text | None], why: str = "", token: str = "") -> int:
        """Proposes the changes, and returns the rollout's id. A value of None deletes the key."""
        listed = [{"key": b64(key), **({"deleted": True} if value is None else {"value": b64(value)})} for key, value in changes.items()]
        return int(self.call("holdfast/rollout/propose", token, changes=listed, why=why)["id"])

    def steer(self, prefix: Text, action: str, why: str = "", token: str = "") -> None:
        self.call("holdfast/rollout/steer", token, prefix=b64(prefix), action=action, why=why)

    def rollout(self, number: int, token: str = "") -> dict:
        prefixes = self.call("holdfast/rollout/status", token, id=number)["prefixes"]
        [found] = [rollout for staged in prefixes for rollout in staged.get("rollouts", [])]
        return found

    def add_user(self, name: str, role: str, *permissions: dict) -> None:
        """Adds a user with a new role. The password is the user's name reversed."""
        self.call("auth/user/add", name=name, password=name[::-1])
        self.call("auth/role/add", name=role)
        for permission in permissions:
            self.call("auth/role/grant", name=role, perm=permission)
        self.call("auth/user/grant", user=name, role=role)

    def token(self, name: str) -> str:
        return self.call("auth/authenticate", name=name, password=name[::-1])["token"]


class Pages(Cluster):
    @classmethod
    def setUpClass(cls) -> None:
        cls.browser = cls.enterClassContext(closing(Chromium()))

    def setUp(self) -> None:
        super().setUp()
        self.tab = self.enterContext(closing(Tab(self.browser)))

    def new_member(self, name: str) -> UiMember:
        return UiMember(self, name)

    def start(self, *names: str) -> UiMember:
        """Starts a cluster of members with these names, and returns the first member."""
        return self.start_cluster(names or "a", "--max-txn-ops=5000")[0]

    def canary(self, prefix: str, check: str = "true", *flags: str) -> None:
        """Runs `holdfastctl canary`, which is a real mirror, until the test ends."""
        canary = self.enterContext(subprocess.Popen(
            [NEW.with_name("holdfastctl"), "--endpoints", self.members[0].client, *flags, "canary", prefix, "--check", check],
            env={"PATH": os.defpath, "TMPDIR": str(self.folder)}, stdout=subprocess.DEVNULL))
        self.addCleanup(canary.kill)

    def ctl(self, *words: str, given: str = "") -> str:
        done = subprocess.run([NEW.with_name("holdfastctl"), "--endpoints", self.members[0].client, *words],
                              input=given, capture_output=True, text=True, timeout=PATIENCE)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def agent(self, prefix: str) -> subprocess.Popen:
        """Runs an agent named edge, whose mirror of `prefix` has guards, until the test ends."""
        settings = self.folder / "edge.json"
        settings.write_text(json.dumps({"name": "edge", "endpoints": [self.members[0].client], "listen": [{"address": self.address()}],
                                        "prefixes": [{"prefix": prefix, "policy": "fail-static", "memory_only": True}]}))
        agent = self.enterContext(subprocess.Popen([NEW.with_name("holdfast-agent"), "--config", settings], stderr=subprocess.DEVNULL))
        self.addCleanup(agent.kill)
        return agent

    def visit(self, **place: Text) -> None:
        self.tab.go(f"{self.members[0].url}/ui/#" + "&".join(f"{name}={quote(at)}" for name, at in place.items()))

    def log_in(self, name: str, password: str | None = None) -> None:
        self.tab.until(lambda: self.tab.focused() == "name", "the login")
        self.tab.type(name)
        self.tab.press("Tab")
        self.tab.type(password or name[::-1])
        self.tab.press("Enter")


def entry(revision: int) -> str:
    return f'#history li[data-id="{revision}"]'


def rollout(number: int) -> str:
    return f'#view li[data-id="{number}"]'


class CheckedPages(Pages):
    """Checks that in each test the page calls no other origin, obeys its CSP and throws nothing."""

    def tearDown(self):
        origin = self.members[0].url + "/"
        for url in (event["request"]["url"] for event in self.tab.events("Network.requestWillBeSent")):
            self.assertTrue(url.startswith((origin + "ui/", origin + "v3/", "blob:" + origin)), url)
        # The browser logs each call that is rejected or gets no response, and tests cause such
        # calls.
        logged = [event["entry"] for event in self.tab.events("Log.entryAdded") if event["entry"]["level"] != "verbose"]
        self.assertEqual([line for line in logged if line["source"] != "network" or "/v3/" not in line["url"]], [])
        self.assertEqual(self.tab.events("Runtime.exceptionThrown"), [])
        self.assertIsNone(self.tab.js("window.hacked"))

    def confirm(self, label, why=""):
        self.tab.until(lambda: self.tab.texts("dialog[open] input:focus"), "the field for the reason")
        self.tab.type(why)
        self.tab.click(label, "dialog")

    def diff(self, within="dialog"):
        return self.tab.until(lambda: self.tab.texts(f"{within} .diff pre > div"), "a diff")

    def lose_next_response(self, path, act):
        """Lets the member execute the request that `act` triggers, and drops the response."""
        before = len(self.tab.events("Fetch.requestPaused"))
        self.tab.send("Fetch.enable", patterns=[{"urlPattern": f"*/v3/{path}", "requestStage": "Response"}])
        act()
        [paused] = self.tab.until(lambda: self.tab.events("Fetch.requestPaused")[before:], "the answer")
        self.tab.send("Fetch.failRequest", requestId=paused["requestId"], errorReason="ConnectionReset")
        self.tab.send("Fetch.disable")

    def assert_fits_a_phone(self):
        self.tab.resize(360, 700)
        self.assertLessEqual(self.tab.js("document.documentElement.scrollWidth"), 360)
        self.tab.resize(1200, 800)
