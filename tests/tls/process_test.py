#!/usr/bin/env python3
"""Tests a real holdfastd with TLS against third-party clients.

The certificates are created with the commands of the manual.

process_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import http.client
import os
import re
import ssl
import subprocess
import sys
import unittest
from pathlib import Path

from harness.scratch import scratch_folder
from harness.server import Server
from harness.waiting import PATIENCE
from tls.manual import FUNCTIONS, REVOKE, SET_UP

BUILD = Path(sys.argv[1]).resolve()
ENVIRONMENT = {"PATH": f"{BUILD}/bin:{os.environ['PATH']}", "ETCDCTL_API": "3"}
HTTPS, HTTP = "https://127.0.0.1:0", "http://127.0.0.1:0"
VERSIONS = ("1.1", "2")
PUT = """/v3/kv/put -d '{"key": "aw==", "value": "dg=="}'"""  # This puts k=v.
ISSUE = "".join(SET_UP[2:5])
# These are the settings and calls of docs/run/tls.md, for one member in the CA's directory.
SERVE = (f"holdfastd --name a --listen-client-urls {HTTPS} --cert-file a.crt --key-file a.key "
         "--trusted-ca-file ca.crt --client-cert-auth")
SERVE_BOTH = SERVE.replace(HTTPS, f"{HTTP},{HTTPS}")
CALL = f"""curl -fsS --cacert ca.crt --cert alice.crt --key alice.key {HTTPS}/health
    export HOLDFAST_CACERT=ca.crt HOLDFAST_CERT=alice.crt HOLDFAST_KEY=alice.key
    holdfastctl --endpoints {HTTPS} put greeting hello"""


def tls_options(name: str) -> str:
    return "--cacert ca.crt" + (f" --cert {name}.crt --key {name}.key" if name else "")


class Tls(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = scratch_folder(self)
        self.shell(ISSUE)

    def shell(self, script: str, succeeds: bool = True) -> str:
        done = subprocess.run(["sh", "-ec", FUNCTIONS + script], cwd=self.folder, env=ENVIRONMENT, text=True,
                              timeout=PATIENCE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        self.assertEqual(done.returncode == 0, succeeds, f"{script}\n{done.stdout}")
        return done.stdout

    def start(self, command: str, exit_code: int = 0) -> Server:
        member = Server()
        self.addCleanup(member.kill)
        member.run(["sh", "-c", f"exec {command} --listen-peer-urls {HTTP}"],
                   ENVIRONMENT, self.folder)
        if exit_code == 0:
            self.addCleanup(member.stop)
        else:
            self.addCleanup(lambda: self.assertEqual(member.exit_code(), exit_code, member.log))
        return member

    def curl(self, words: str, name: str = "alice", succeeds: bool = True) -> str:
        return self.shell(f"curl -sSi {tls_options(name)} {words}", succeeds).lower()

    def etcdctl(self, url: str, words: str, name: str = "alice", succeeds: bool = True) -> str:
        # An etcdctl that is rejected retries until its timeout.
        return self.shell(f"etcdctl --endpoints {url} {tls_options(name)} --command-timeout {PATIENCE if succeeds else 1}s "
                          + words, succeeds)

    def connect(self, url: str, name: str) -> http.client.HTTPSConnection:
        context = ssl.create_default_context(cafile=self.folder / "ca.crt")
        if name:
            context.load_cert_chain(self.folder / f"{name}.crt", self.folder / f"{name}.key")
        connection = http.client.HTTPSConnection(url.removeprefix("https://"), context=context, timeout=PATIENCE)
        self.addCleanup(connection.close)
        connection.connect()
        return connection

    def watch(self, url: str, name: str) -> http.client.HTTPResponse:
        connection = self.connect(url, name)
        connection.request("POST", "/v3/watch", '{"create_request": {"key": "aw=="}}')
        events = connection.getresponse()
        self.assertIn(b'"created":true', events.readline())
        return events

    def test_the_certificates_of_the_manual_serve_every_protocol(self) -> None:
        self.assertEqual(re.findall(r"CA:(?:TRUE|FALSE)", self.shell("openssl x509 -in alice.crt -noout -text")), ["CA:FALSE"])
        member = self.start(SERVE)
        [url] = member.urls()
        self.assertNotRegex(member.log, "TLS:|any client that reaches|no effect")
        self.assertIn('"health":"true"', self.shell(CALL.replace(HTTPS, url)))
        self.assertEqual(self.etcdctl(url, "get greeting"), "greeting\nhello\n")
        for version in VERSIONS:
            for tls in ("1.2", "1.3"):
                self.assertIn(f"http/{version} 200", self.curl(f"--http{version} --tls-max {tls} {url}{PUT}"))
        value = os.urandom(500_000).hex()  # This takes many TLS records in each direction.
        (self.folder / "value").write_text(value)
        self.etcdctl(url, "put large < value")
        self.assertTrue(self.etcdctl(url, "get large") == f"large\n{value}\n")

    def test_rejected_clients_get_the_reason_and_write_nothing(self) -> None:
        self.shell("".join(REVOKE) + """
            issue bob; new foreign; new ended
            openssl req -new -key ended.key -subj /CN=ended -out ended.csr
            printf '%s\\n' serial=serial '[any]' commonName=supplied >> ca.cnf; echo 01 > serial
            openssl ca -config ca.cnf -batch -policy any -outdir . -notext \\
                -startdate 20200101000000Z -enddate 20210101000000Z -in ended.csr -out ended.crt""")
        member = self.start(f"{SERVE} --client-crl-file revoked.crl")
        [url] = member.urls()
        for name, alert in (("", "certificate required"), ("ended", "certificate expired"),
                            ("alice", "certificate revoked"), ("foreign", "unknown ca")):
            with self.subTest(alert):
                with self.assertRaisesRegex(ssl.SSLError, alert):
                    self.connect(url, name).sock.recv(1)
                for version in VERSIONS:
                    self.assertIn(alert, self.curl(f"--http{version} {url}{PUT}", name, succeeds=False))
                self.etcdctl(url, "put k v", name, succeeds=False)
        self.assertRegex(self.curl(url.replace("https", "http") + PUT), "(?s) 400 .*https")
        self.assertEqual(self.etcdctl(url, "get k", "bob"), "")
        member.await_log("refused the client certificate /CN=ended, issued by /CN=ca: certificate has expired")

    def test_new_files_take_effect_without_a_restart(self) -> None:
        self.shell("".join(line for line in REVOKE if " -revoke " not in line) + "issue bob")
        member = self.start(f"{SERVE} --client-crl-file revoked.crl")
        [url] = member.urls()
        self.etcdctl(url, "put k first")
        grpc = self.enterContext(subprocess.Popen(f"etcdctl --endpoints {url} {tls_options('alice')} watch --rev 1 k".split(),
                                                  cwd=self.folder, env=ENVIRONMENT, stdout=subprocess.PIPE))
        self.addCleanup(grpc.kill)
        self.assertEqual(grpc.stdout.readline(), b"PUT\n")
        alice, bob = self.watch(url, "alice"), self.watch(url, "bob")
        self.shell("".join(REVOKE) + "issue a -addext subjectAltName=IP:127.0.0.1,DNS:renewed")
        member.await_log("a.crt has changed")
        # etcdctl was disconnected and has tried to reconnect.
        member.await_log("/CN=alice, issued by /CN=ca: certificate revoked")
        with self.assertRaises((http.client.IncompleteRead, ConnectionError, ssl.SSLError)):
            alice.read()
        self.assertIn(("DNS", "renewed"), self.connect(url, "bob").sock.getpeercert()["subjectAltName"])
        self.etcdctl(url, "put k v", "bob")
        self.assertIn(b'"events"', bob.readline())

    def test_a_member_moves_to_https_and_its_peers_do_not(self) -> None:
        before = self.start(f"holdfastd --name a --listen-client-urls {HTTP}")
        self.assertIn(" 200", self.curl(f"-H 'Host: any' {before.urls()[0]}{PUT}"))
        before.stop()
        plain, url = self.start(SERVE_BOTH).urls()
        self.assertEqual(self.etcdctl(url, "get k"), "k\nv\n")
        listed = self.shell(f"etcdctl --endpoints {plain} member list")
        self.assertIn(f"{plain},{url}", listed)
        self.curl(plain.replace("http", "https"), succeeds=False)
        for change in ("add b --learner", f"update {listed.split(',')[0]}"):
            self.assertIn("TLS between members",
                          self.etcdctl(url, f"member {change} --peer-urls {url} --command-timeout {PATIENCE}s",
                                       succeeds=False))

    def test_auto_tls_works_after_bootstrap_and_after_a_restore(self) -> None:
        def serve(name: str) -> str:
            [url] = self.start(f"holdfastd --data-dir {name} --listen-client-urls {HTTPS} --auto-tls").urls()
            self.assertIn("self-signed", self.curl(url, "", succeeds=False))
            self.shell(f"cp {name}/fixtures/client/cert.pem ca.crt")
            return url

        url = serve("first")
        self.assertIn(" 200", self.curl(url + PUT, ""))
        self.shell(f"holdfastctl --endpoints {url} --cacert ca.crt snapshot save backup\n"
                   f"holdfastctl snapshot restore --copy backup --data-dir second")
        self.assertEqual(self.etcdctl(serve("second"), "get k", ""), "k\nv\n")

    def test_ports_for_metrics_and_for_http(self) -> None:
        member = self.start(f"{SERVE} --listen-metrics-urls {HTTP},{HTTPS} --listen-client-http-urls {HTTPS}")
        [grpc], [web] = member.urls(), member.await_log("serving HTTP on")
        plain, metrics = member.await_log("serving metrics on")
        self.assertIn('holdfast_tls_expiry_seconds{file="a.crt"} 3', self.curl(f"-H 'Host: any' {plain}/metrics", ""))
        for version in VERSIONS:
            self.assertIn(" 200", self.curl(f"--http{version} {web}{PUT}"))
            self.assertIn("holdfast_exposed", self.curl(f"--http{version} {metrics}/metrics"))
            for url in (grpc, plain, metrics):
                self.curl(f"--fail --http{version} {url}{PUT}", succeeds=False)
        for url in (web, metrics):
            self.assertIn("certificate required", self.curl(f"{url}/health", "", succeeds=False))
        self.assertEqual(self.etcdctl(grpc, "get k"), "k\nv\n")
        self.etcdctl(metrics, "get k", succeeds=False)
        self.shell(f"etcdctl --endpoints {plain} --command-timeout 1s get k", succeeds=False)

    def test_browsers(self) -> None:
        plain, url = self.start(f"{SERVE_BOTH} --cors https://ui").urls()
        for protocol in ("--http1.1", "--http2-prior-knowledge"):
            self.assertRegex(self.curl(f"{protocol} -H 'Host: page' {plain}{PUT}"), "(?s) 403.*--host-whitelist")
        for version in VERSIONS:
            self.assertRegex(self.curl(f"--http{version} -H 'Origin: https://page' {url}{PUT}"), "(?s) 403.*--cors")
        self.assertEqual(self.etcdctl(url, "get k"), "")
        for version in VERSIONS:
            self.assertIn(" 200", self.curl(f"--http{version} -H 'Origin: https://any' -H 'Host: any' {url}{PUT}"))
            page = f"--fail --http{version} -H 'Origin: https://ui' {url}"
            preflight = self.curl(f"-X OPTIONS {page}/v3/kv/put")
            self.assertIn("access-control-allow-methods", preflight)
            stream = self.curl(f"{page}/v3/lease/keepalive -d '{{\"ID\": 1}}'")
            for response in (preflight, stream, self.curl(page + PUT)):
                self.assertEqual(response.count("access-control-allow-origin: https://ui"), 1, response)

    def test_a_mistake_shows_before_the_disk_is_touched(self) -> None:
        for command, cause in ((SERVE.replace("a.key", "alice.key"), "is not the key of --cert-file=a.crt"),
                               (f"{SERVE} --client-crl-file nowhere", "nowhere cannot be read"),
                               (SERVE.replace("--trusted-ca-file ca.crt", ""), "needs --trusted-ca-file")):
            self.start(command, exit_code=1).await_log(cause)
            self.assertFalse((self.folder / "a.holdfast").exists())


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[2:])
