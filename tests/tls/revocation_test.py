#!/usr/bin/env python3
"""Revokes certificates in a cluster of the production recipe (TLS T16 to T18).

revocation_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import base64
import http.client
import json
import shutil
import signal
import ssl
import subprocess

from ctl.shell import REFUSED, UNAVAILABLE, USAGE, Base, main
from harness.programs import NEW, last_release
from harness.waiting import PATIENCE, eventually

KEY = base64.b64encode(b"/c/a").decode()
CLOSED = (OSError, http.client.HTTPException)


class Recipe(Base):
    """Each member has a copy of its directory, as on a machine of its own."""

    def new_member(self, name):
        member = super().new_member(name)
        member.peer = member.peer.replace("http:", "https:")
        own = self.folder / f"etc-{name}"
        self.push(name)
        member.scheme = "https"
        member.certificate = tuple(self.folder / f"p/clients/root/client.{kind}" for kind in ("crt", "key"))
        member.flags += [f"--cert-file={own}/server.crt", f"--key-file={own}/server.key", "--client-cert-auth",
                         f"--trusted-ca-file={own}/client-ca.crt", f"--client-crl-file={own}/client-ca.crl",
                         f"--peer-cert-file={own}/peer.crt", f"--peer-key-file={own}/peer.key",
                         f"--peer-trusted-ca-file={own}/member-ca.crt", f"--peer-crl-file={own}/member-ca.crl"]
        return member

    def found_cluster(self, names="abc", *programs, auth=True):
        self.ctl("certs init p " + " ".join(f"{name}=10.0.0.{i},127.0.0.1" for i, name in enumerate(names, 1)))
        self.ctl("certs client p edge")
        self.new_cluster(names, *([f"--root-password-file={self.folder}/p/root.password"] if auth else []))
        self.start_members(*programs)
        self.endpoints = ",".join(member.url for member in self.members)
        self.root("put /c/a old")
        if auth:
            self.ctl(f"service add p edge --write /c/ --endpoints {self.endpoints}")
        if not programs:
            eventually(lambda: all(member.identity().get("level") == 11 for member in self.members))
        self.settle()
        return self.members[:]

    def push(self, name, source="p"):
        shutil.copytree(self.folder / source / "members" / name, self.folder / f"etc-{name}", dirs_exist_ok=True)

    def root(self, words, code=0):
        return self.ctl(f"--service-dir p/clients/root --endpoints {self.endpoints} {words}", code)

    def certs(self, words, code=0):
        return self.ctl(f"certs {words} --endpoints {self.endpoints}", code)

    def connect(self, member, client="edge"):
        context = ssl.create_default_context(cafile=self.folder / "p/client-ca/ca.crt")
        context.load_cert_chain(*(self.folder / f"p/clients/{client}/client.{kind}" for kind in ("crt", "key")))
        connection = http.client.HTTPSConnection(member.client, timeout=PATIENCE, context=context)
        self.addCleanup(connection.close)
        return connection

    def accepts(self, member, client="edge", connection=None):
        connection = connection or self.connect(member, client)
        try:
            connection.request("GET", "/version")
            return bool(connection.getresponse().read())
        except CLOSED:
            return False

    def revoked(self, member, port="client"):
        return member.metrics()[f'holdfast_tls_revoked_certificates{{port="{port}"}}']


class Revocations(Recipe):
    def test_every_member_rejects_the_certificate_until_it_is_taken_back(self):
        members = self.found_cluster()
        shutil.copytree(self.folder / "p", self.folder / "old")
        opened = [self.connect(member) for member in members]
        self.assertTrue(all(self.accepts(member, connection=one) for member, one in zip(members, opened)))
        watch = self.start(f"--service-dir p/clients/edge --endpoints {self.endpoints} watch /c/a --rev 1")
        self.assertEqual([watch.stdout.readline() for _ in range(3)], [b"PUT\n", b"/c/a\n", b"old\n"])
        self.assertIn("rejects 1 certificate\n", self.certs("revoke p p/issued/clients/edge --wait-served --why lost"))
        self.assertIn("enforced by 3 of 3 members", self.said)
        self.certs("revoke --offline p p/issued/clients/edge --why lost", USAGE)
        self.root("put /c/a new")
        self.settle()
        for member, connection in zip(members, opened):
            self.assertEqual([self.accepts(member, connection=connection), self.accepts(member)], [False, False])
        watch.terminate()
        self.assertEqual(watch.stdout.read(), b"")

        # Neither a restart without a quorum nor an old copy of the directory brings it back.
        for member in members:
            member.kill()
        members[0].start()
        self.assertEqual([self.accepts(members[0], name) for name in ("edge", "root")], [False, True])
        for member in members[1:]:
            member.start()
        self.ctl("certs client old other")
        self.certs("revoke old old/issued/clients/other")
        self.settle()
        self.assertEqual([self.revoked(member) for member in members], [2, 2, 2])

        self.certs("unrevoke p p/issued/clients/edge")
        self.settle()
        self.assertTrue(all(self.accepts(member) for member in members))

    def test_a_member_that_has_missed_it_serves_nothing_newer_and_takes_no_write(self):
        self.found_cluster()
        a, b, c = sorted(self.members, key=lambda member: -member.metrics()["etcd_server_is_leader"])
        watch, writer = self.connect(c), self.connect(c)
        watch.request("POST", "/v3/watch", json.dumps({"create_request": {"key": KEY}}))
        events = watch.getresponse()
        self.assertIn(b"created", events.readline())
        self.assertTrue(self.accepts(c, connection=writer))
        c.signal(signal.SIGSTOP)
        self.endpoints = f"{a.url},{b.url}"
        self.certs("revoke p p/issued/clients/edge")
        self.root("put /c/a new")
        writer.request("POST", "/v3/kv/put", json.dumps({"key": KEY, "value": "MA=="}))
        c.signal(signal.SIGCONT)
        self.assertRaises(CLOSED, writer.getresponse)
        with self.assertRaises(http.client.IncompleteRead) as ended:
            events.read()
        self.assertEqual(ended.exception.partial, b"")
        self.settle()
        self.assertEqual(self.root("get /c/a"), "/c/a\nnew\n")

    def test_nobody_locks_out_a_quorum_or_themselves(self):
        a, b, c = self.found_cluster()
        lists = {file: file.read_bytes() for file in (self.folder / "p").rglob("*.crl")}
        self.assertIn("lock you out", self.certs("revoke p p/issued/clients/root", REFUSED))
        self.assertRegex(self.certs("revoke p p/issued/members/a p/issued/members/b", REFUSED), "lock out (a, b|b, a),")
        c.stop()
        self.assertIn("lock out b,", self.certs("revoke p p/issued/members/b", REFUSED))
        self.assertEqual(lists, {file: file.read_bytes() for file in lists})

        # A new certificate is the way back for a member that is locked out.
        self.certs("revoke p p/issued/members/c")
        c.start()
        a.await_log("refused the member certificate /CN=c")
        c.stop()
        self.ctl("certs member p c")
        self.push("c")
        c.start()
        self.settle()
        shutil.copytree(self.folder / "p/clients/root", self.folder / "p/clients/leaked")
        self.ctl("certs client p root")
        (self.folder / "p/clients/leaked").rename(self.folder / "leaked")
        self.certs("revoke --keep-current p p/issued/clients/root")
        (self.folder / "leaked").rename(self.folder / "p/clients/leaked")
        self.settle()
        self.assertEqual([self.accepts(c, name) for name in ("leaked", "root")], [False, True])

    def test_a_list_in_one_members_file_needs_no_quorum_and_reaches_the_others(self):
        a, b, c = self.found_cluster()
        for member in self.members:
            member.stop()
        self.assertIn("needs no quorum", self.certs("revoke p p/issued/clients/edge --timeout 1s", UNAVAILABLE))
        self.push("a")
        a.start()
        self.assertFalse(self.accepts(a))
        b.start()
        c.start()
        eventually(lambda: not self.accepts(b) and not self.accepts(c))
        self.assertIn("CRL files of a ", self.certs("unrevoke p p/issued/clients/edge", REFUSED))
        a.stop()
        self.push("a")
        a.start()
        self.settle()
        self.assertFalse(self.accepts(a), "a list without the certificate takes nothing back")
        self.certs("unrevoke p p/issued/clients/edge")
        self.settle()
        self.assertTrue(self.accepts(a))

    def test_lists_and_certificates_of_any_ca_in_any_encoding(self):
        member, = self.found_cluster("a")
        self.assertIn("permission denied", self.ctl(
            f"--service-dir p/clients/edge --endpoints {self.endpoints} certs revoke p/clients/root/client.crt", REFUSED))
        self.ctl("certs revoke --offline p p/issued/clients/edge")
        text = (self.folder / "p/client-ca/revoked.crl").read_text()
        self.write("windows.crl", text.replace("\n", "\r\n").encode("utf-8-sig"))
        self.write("der.crl", subprocess.check_output("openssl crl -outform DER".split(), input=text.encode()))
        self.write("chain.crt", b"".join((self.folder / "p/clients/edge" / name).read_bytes() for name in ("client.crt", "ca.crt")))
        for file in ("windows.crl", "der.crl", "chain.crt"):
            self.root(f"certs revoke {file}")
            self.assertFalse(self.accepts(member), file)
            self.root(f"certs unrevoke {file}")
            self.assertTrue(self.accepts(member), file)
        for content, cause in ((text.encode("utf-16"), "UTF-16"), (text[:-30].encode(), "END line"), (b"", "no certificate"),
                               (text.replace("\nMI", "\nAA").encode(), "damaged"),
                               ((self.folder / "p/client-ca/ca.crt").read_bytes(), "is a CA")):
            self.write("bad", content)
            self.assertIn(cause, self.root("certs revoke windows.crl bad", USAGE))
        self.assertTrue(self.accepts(member))

    def test_a_full_store_accepts_it(self):
        member, = self.found_cluster("a")
        member.stop()
        member.start(NEW, "--disk-reserve-bytes=1000T")
        eventually(lambda: "NOSPACE" in self.root("alarm list"), tolerate=AssertionError)
        self.certs("revoke p p/issued/clients/edge")
        self.assertFalse(self.accepts(member))

    def test_an_increment_has_it_also_in_a_cluster_without_users(self):
        old, = self.found_cluster("a", auth=False)
        self.root("backup backups")
        self.certs("revoke p p/issued/clients/edge")
        self.assertIn("-inc-", self.root("backup backups"))
        old.stop()
        shutil.rmtree(old.data)
        self.ctl(f"snapshot restore backups --copy --name a --data-dir {old.data} {self.initial_cluster_flag()} "
                 f"--initial-advertise-peer-urls {old.peer}")
        old.start(NEW, f"--root-password-file={self.folder}/p/root.password")
        self.assertEqual([self.accepts(old, name) for name in ("edge", "root")], [False, True])
        self.settle()
        self.assertEqual(self.root("user list"), "root\n", "the store has never had a user")

    def test_an_upgrade_keeps_the_lists_in_files_until_its_last_member(self):
        a, b, c = self.found_cluster("abc", NEW, NEW, last_release())
        self.assertIn("after 1.0.0", self.certs("revoke p p/issued/clients/edge --timeout 3s", UNAVAILABLE))
        a.stop()
        self.push("a")
        a.start()
        self.settle()
        self.assertEqual([self.accepts(member) for member in self.members], [False, True, True])
        self.assertIn("may accept revoked client certificates", self.root(f"--endpoints {a.url} doctor", 1))
        c.stop()
        c.start(NEW)
        eventually(lambda: not self.accepts(b) and not self.accepts(c))


if __name__ == "__main__":
    main()
