#!/usr/bin/env python3
"""Tests auth on a real holdfastd: methods, leases, locks, certificates, JWTs and the manual's
commands.

process_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, the examples)
"""

import base64
import contextlib
import hmac
import json
import os
import re
import subprocess
import sys
import unittest
from pathlib import Path

import grpc
from auth.judge_doors import ApiClient, GrpcCluster, Refusal, load_api, request_of
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually
from tls.manual import FUNCTIONS, commands

BUILD, SOURCE = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
DENIED, NO_NAME, BAD_TOKEN = (f"etcdserver: {text}" for text in ("permission denied", "user name is empty", "invalid auth token"))
OPEN = {"Auth/Authenticate", "Auth/AuthStatus", "Health/Check", "Health/Watch"}
# These methods do not deny an empty request from a user without roles.
OPEN_TO_USERS = re.compile(r"KV/(?!Compact)|Lease/|Sessions/|Exchange/|Mirror/Report|Maintenance/(Status|Alarm)|Access/(WhoAmI|LogOut)"
                           r"|Cluster/MemberList|Members/MemberRoles|Election/(Proclaim|Resign)|Lock/Unlock"
                           r"|Overview/|Changes/(Restore|Revert|Repairs)|Rollouts/")


def client_methods():
    """Yields (package, method) for each client RPC, from the .proto files and not the server's table."""
    for proto in SOURCE.glob("api/*/*.proto"):
        text = proto.read_text()
        for service, body in re.findall(r"^service (?!Peer)(\w+) \{(.*?)^\}", text, re.M | re.S):
            for method in re.findall(r"^ +rpc (\w+)", body, re.M):
                yield re.search(r"^package (.*);", text, re.M)[1], f"{service}/{method}"


def b64(text):
    return base64.b64encode(text.encode()).decode()


class OneMember(GrpcCluster):
    def setUp(self):
        super().setUp()
        self.enterContext(contextlib.chdir(self.folder))

    def start(self, *flags, scheme="http"):
        [self.member] = self.new_cluster("a", "--log-level=debug", *flags)
        self.member.scheme, self.member.certificate = scheme, ("a.crt", "a.key")
        self.url = self.member.url
        self.start_members()

    def api_client(self, token=""):
        return self.enterContext(contextlib.closing(ApiClient(self.member, token)))

    def enable_auth_with_users(self):
        """Enables auth, and returns clients for root, ann and bob.

        ann may read and write [a, c), and bob has no role.
        """
        anonymous = self.api_client()
        for name in ("root", "ann", "bob"):
            anonymous.ask("UserAdd", name=name, password=f"hush-{name}")
        anonymous.ask("UserGrantRole", user="root", role="root")
        anonymous.ask("RoleAdd", name="r")
        anonymous.ask("RoleGrantPermission", name="r", perm={"permType": "READWRITE", "key": b"a", "range_end": b"c"})
        anonymous.ask("UserGrantRole", user="ann", role="r")
        anonymous.ask("AuthEnable")
        return [self.api_client(anonymous.ask("Authenticate", name=name, password=f"hush-{name}").token) for name in ("root", "ann", "bob")]

    def shell(self, script):
        environment = {"PATH": f"{BUILD}/bin:{os.environ['PATH']}", "HOLDFAST_ENDPOINTS": getattr(self, "url", "")}
        done = subprocess.run(["sh", "-ec", script], env=environment, text=True, timeout=PATIENCE, capture_output=True)
        self.assertEqual(done.returncode, 0, script + done.stderr)
        return done.stdout

    def post(self, path, options="", **fields):
        return json.loads(self.shell(f"curl -sS {options} {self.url}/v3/{path} -d '{json.dumps(fields)}'"))

    def refused(self, text):
        return self.assertRaisesRegex(Refusal, f"^{text}$")

    def raw(self, package, method, token):
        request = request_of("Watch", create_request={}).SerializeToString() if method == "Watch/Watch" else b""
        call = self.member.channel.stream_stream(f"/{package}.{method}")(iter([request]), PATIENCE, [("token", token)])
        try:
            return next(call).decode("latin-1")
        except grpc.RpcError as error:
            return error.details()
        finally:
            call.cancel()

    def start_with_tls(self, *flags):
        self.issuing = FUNCTIONS
        self.shell(self.issuing + "new ca; issue a -addext subjectAltName=IP:127.0.0.1")
        self.start("--cert-file=a.crt", "--key-file=a.key", *flags, scheme="https")


class Auth(OneMember):
    def assert_every_method_is_guarded(self, *flags):
        self.start(*flags)
        _, _, bob = self.enable_auth_with_users()
        methods = sorted(client_methods(), key=lambda one: one[1] == "Access/LogOut")  # That one ends the token.
        self.assertGreater(len(methods), 60)
        for package, method in methods:
            for token, text in (("", NO_NAME), (bob.token[:-1], BAD_TOKEN), (bob.token, DENIED)):
                admitted = method in OPEN or (text == DENIED and OPEN_TO_USERS.match(method))
                response = self.raw(package, method, token)
                self.assertEqual(text in response, not admitted, f"{method}: {response}")

    def test_every_method_is_guarded(self):
        self.assert_every_method_is_guarded()

    def test_a_lease_is_as_guarded_as_its_keys(self):
        self.start()
        root, ann, _ = self.enable_auth_with_users()
        ann.ask("LeaseGrant", ID=1, TTL=600)
        ann.ask("Put", key=b"a", lease=1)
        uses = (lambda: ann.stream("LeaseKeepAlive", request_of("LeaseKeepAlive", ID=1)), lambda: ann.ask("LeaseLeases"),
                lambda: ann.ask("LeaseTimeToLive", ID=1, keys=True), lambda: ann.ask("Put", key=b"b", lease=1))
        for use in uses:
            use()
        root.ask("Put", key=b"z", lease=1)
        for use in (*uses, lambda: ann.ask("LeaseRevoke", ID=1)):
            with self.refused(DENIED):
                use()
        self.assertEqual(ann.ask("LeaseTimeToLive", ID=1).grantedTTL, 600)

    def test_what_a_member_does_by_itself_needs_no_user(self):
        self.start()
        root, ann, _ = self.enable_auth_with_users()
        ann.ask("Put", key=b"a", lease=ann.ask("LeaseGrant", TTL=2).ID)
        create = request_of("Watch", create_request={"key": b"a", "start_revision": 1, "filters": ["NOPUT"]})
        with contextlib.closing(ann.watch("Watch", create)) as responses:
            self.assertTrue(next(responses).created)
            self.assertEqual(next(responses).events[0].kv.key, b"a")
        with self.refused(DENIED):
            ann.ask("Alarm", action="ACTIVATE", alarm="NOSPACE")
        root.ask("Alarm", action="ACTIVATE", alarm="NOSPACE")
        self.assertEqual(len(ann.ask("Alarm").alarms), 1)
        root.ask("Compact", revision=2)

    def test_a_waiter_for_a_lock_is_removed_when_it_loses_the_permission(self):
        self.start()
        root, ann, _ = self.enable_auth_with_users()
        self.assertIn("key", self.post("lock/lock", f"-H Authorization:{root.token}", name=b64("a")))
        with contextlib.closing(root.watch("Watch", request_of("Watch", create_request={"key": b"a", "range_end": b"b"}))) as queue:
            next(queue)
            ann.ask("LeaseGrant", ID=7, TTL=600)
            name_a = b"\n\x01a\x10\x07"  # This encodes the name "a" and lease 7.
            waiting = self.member.channel.unary_unary("/v3lockpb.Lock/Lock").future(name_a, PATIENCE, [("token", ann.token)])
            next(queue)
            root.ask("RoleDelete", role="r")
            [deletion] = next(queue).events
        self.assertEqual((deletion.type, deletion.kv.key), (deletion.DELETE, b"a/7"), "or nobody would hold the lock, for good")
        self.assertEqual((waiting.code(), waiting.details()), (grpc.StatusCode.PERMISSION_DENIED, DENIED))

    def test_no_secret_reaches_a_log_an_error_or_the_disk(self):
        self.start()
        root, _, _ = self.enable_auth_with_users()
        printed = self.shell(f"curl -sS {self.url}/metrics")
        for body in ('{"name":"ann","password":"hush-wrong"}', '{"name":"hush-as-name"}', '{"password":hush-bare}',
                     '{"name":"ann" "password":"hush-comma"}', '{"password":["hush-list"]}', '{"password":"hush-cut', '{"password":4711081547110815}',
                     '{"name":"x","password":"hush-\\u0000"}', '{"name":"x","hashedPassword":"hush-hash"}'):
            paths = ["authenticate"] if "as-name" in body else ["authenticate", "user/add", "user/changepw"]
            for path in paths:
                printed += self.shell(f"curl -sS -H Authorization:{root.token} {self.url}/v3/auth/{path} -d '{body}'")
        printed += str(self.post("kv/range", "-H Authorization:hush-token", key="YQ=="))
        self.member.stop()
        self.assertNotRegex(printed + self.member.log, r"hush|4711081547110815|hf1\.")
        for file in filter(Path.is_file, self.folder.rglob("*")):
            self.assertFalse(b"hush" in file.read_bytes(), file)

    def test_jwts_from_a_login_and_from_an_external_signer(self):
        secret = os.urandom(32).hex()
        Path("key").write_text(secret)
        self.start("--auth-token=jwt,priv-key=key,sign-method=HS256")
        root, ann, _ = self.enable_auth_with_users()

        def signed(**claims):
            def part(data):
                return base64.urlsafe_b64encode(data).decode().rstrip("=")
            text = ".".join(part(json.dumps(fields).encode()) for fields in ({"alg": "HS256"}, claims))
            return self.api_client(f"{text}.{part(hmac.digest(secret.encode(), text.encode(), 'sha256'))}")

        revision = root.ask("AuthStatus").authRevision
        foreign = signed(username="ann", revision=revision, exp=2**33)
        self.assertEqual(ann.token.count("."), 2)
        root.ask("RoleAdd", name="elsewhere")
        for api_client in (ann, foreign):
            api_client.ask("Put", key=b"a")
        root.ask("UserChangePassword", name="ann", password="new")
        for api_client in (ann, foreign, signed(username="root", revision=revision, exp=1), signed(username="x", revision=99, exp=2**33)):
            with self.refused(BAD_TOKEN):
                api_client.ask("Put", key=b"a")
        self.shell("export HOLDFAST_USER=root:hush-root; holdfastctl auth end-tokens --all; holdfastctl put a again")
        with self.refused(BAD_TOKEN):
            root.ask("Put", key=b"a")

    def test_a_member_does_not_start_without_its_jwt_key(self):
        [member] = self.new_cluster("a", "--auth-token=jwt,priv-key=key,sign-method=HS256")
        member.launch(NEW)
        self.assertEqual(member.exit_code(), 1)
        self.assertIn("cannot read the file that priv-key names", member.log)

    def test_jwt_keys_are_reloaded_and_an_unusable_file_changes_nothing(self):
        Path("key").write_text("a" * 64)
        self.start("--auth-token=jwt,priv-key=key,sign-method=HS256")
        _, ann, _ = self.enable_auth_with_users()

        def await_failing(value):
            line = f"holdfast_auth_jwt_keys_failing {value}"
            eventually(lambda: line in self.shell(f"curl -sS {self.url}/metrics").splitlines())

        Path("key").unlink()
        await_failing(1)
        ann.ask("Put", key=b"a")
        self.shell(f"printf {'b' * 64} > next; mv next key")
        await_failing(0)
        eventually(lambda: BAD_TOKEN in self.raw("etcdserverpb", "Maintenance/Status", ann.token))
        token = self.api_client().ask("Authenticate", name="ann", password="hush-ann").token
        self.assertEqual(token.count("."), 2)
        self.api_client(token).ask("Put", key=b"a")

    def test_an_open_member_list_shows_unauthenticated_clients_only_what_they_need(self):
        self.start("--auth-open-member-list")
        _, _, bob = self.enable_auth_with_users()
        for token in ("", bob.token[:-1]):
            for linearizable in (False, True):
                member, = self.post("cluster/member/list", f"-H 'Authorization: {token}'",
                                    linearizable=linearizable)["members"]
                self.assertEqual(set(member), {"ID", "name", "clientURLs"})
        member, = self.post("cluster/member/list", f"-H 'Authorization: {bob.token}'")["members"]
        self.assertIn("peerURLs", member)
        for package, method in client_methods():
            admitted = method in OPEN or method == "Cluster/MemberList"
            self.assertEqual(NO_NAME in self.raw(package, method, ""), not admitted, method)

    def test_the_manual_and_the_example_of_the_readme(self):
        self.start_with_tls()
        set_up = "".join(commands("run/auth.md", "Enable auth on a running cluster"))
        set_up = set_up.replace("/config/edge/pool-size", "/config/edge/limits")  # The key of edge_service.cc.
        self.assertRegex(self.shell("export HOLDFAST_CACERT=ca.crt\n" + set_up), "200\n$")
        command = [BUILD / "bin/holdfast_example_edge_service", self.url, self.folder / "cache", "ca.crt", "edge.password"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as service:
            line = service.stdout.readline()
            service.kill()
        self.assertIn("max_rps=200", line)

    def test_services_with_a_certificate_keep_working_while_auth_is_enabled(self):
        self.start_with_tls("--trusted-ca-file=ca.crt", "--client-cert-auth")
        as_root = "export HOLDFAST_CACERT=ca.crt HOLDFAST_CERT=root.crt HOLDFAST_KEY=root.key\n"
        self.shell(self.issuing + as_root + "issue root; issue edge; issue weak; holdfastctl user add weak --no-password")
        script = f"""if True:
            import contextlib, holdfast, subprocess
            def service(name, **more):
                tls = dict(ca_file="ca.crt", cert_file=name + ".crt", key_file=name + ".key")
                return holdfast.Client(endpoints=[{self.url!r}], tls=tls, **more)
            with service("edge") as alone, service("weak", credentials=dict(user="root", password="r")) as both:
                for client in (alone, both):
                    client.put("k", "before")
                subprocess.run({as_root!r} + "holdfastctl user add root:r; holdfastctl user add edge --no-password;"
                               "holdfastctl user grant-role edge root; holdfastctl auth enable", shell=True, check=True)
                alone.put("k", "after")
                # It is its certificate's user until the login that its first denial has begun.
                for _ in range(10_000):
                    with contextlib.suppress(holdfast.Error):
                        both.put("k", "after")
                        break
                both.put("k", "again")"""
        Path("services.py").write_text(script)
        self.shell(f"HOLDFAST_LIBRARY={next(BUILD.glob('*/libholdfast.so'))} PYTHONPATH={SOURCE}/client/python python3 -B services.py")

    def test_a_certificate_names_the_user(self):
        self.start_with_tls("--trusted-ca-file=ca.crt", "--client-cert-auth")
        self.shell(self.issuing + """issue root; issue stranger
            issue uri -subj /O=x -addext subjectAltName=URI:spiffe://x/y,DNS:root
            issue dns -subj /O=x -addext subjectAltName=DNS:root
            issue two -subj /O=x -addext subjectAltName=DNS:root,DNS:other
            export HOLDFAST_CACERT=ca.crt HOLDFAST_CERT=root.crt HOLDFAST_KEY=root.key
            holdfastctl user add root --no-password; holdfastctl auth enable
            holdfastctl user add spiffe://x/y --no-password; holdfastctl user add bob:pw""")
        for version in ("1.1", "2"):
            def curl_options(name):
                return f"--http{version} --cacert ca.crt --cert {name}.crt --key {name}.key"
            for name, error in (("root", None), ("dns", None), ("uri", DENIED), ("stranger", DENIED), ("two", NO_NAME)):
                self.assertEqual(self.post("kv/put", curl_options(name), key="YQ==").get("message"), error, name)
            self.assertIn("header", self.post("auth/user/get", curl_options("uri"), name="spiffe://x/y"))
            self.assertIn("header", self.post("maintenance/status", curl_options("stranger")))
            self.assertIn("key", self.post("lock/lock", curl_options("root"), name=b64(version)))
            bob = self.post("auth/authenticate", curl_options("root"), name="bob", password="pw")["token"]
            for token, error in ((bob, DENIED), ("nonsense", BAD_TOKEN)):
                self.assertEqual(self.post("kv/put", f"{curl_options('root')} -H Authorization:{token}", key="YQ==")["message"], error)


if __name__ == "__main__":
    load_api(SOURCE / "api")
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]], warnings="ignore")
