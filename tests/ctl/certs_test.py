#!/usr/bin/env python3
"""Checks `holdfastctl certs` with openssl.

The examples of docs/run/production.md use the certificates with real members.
"""

import json
import os
import resource
import shlex
import signal
import subprocess
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path

CTL = Path(sys.argv.pop(1)).resolve() / "bin/holdfastctl"
USAGE, REFUSED = 2, 5
DAY = 86400


class CertsTest(unittest.TestCase):
    def setUp(self):
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.enterContext(tempfile.TemporaryDirectory()))
        self.certs("init p a=10.0.0.1,KV.example.com b=b.example.com c=[2001:DB8:0::3]")

    def certs(self, line, code=0, **options):
        # The command must need neither the files nor the server that the environment names.
        done = subprocess.run([CTL, "certs", *shlex.split(line)], capture_output=True, text=True,
                              env={"HOLDFAST_CACERT": "missing", "HOLDFAST_USER": "root"}, **options)
        self.assertEqual(done.returncode, code, f"{line}: {done.stderr}")
        return done.stderr if code else done.stdout

    def openssl(self, line):
        return subprocess.run(["openssl", *line.split()], capture_output=True).returncode == 0

    def passes(self, ca, certificate, options=""):
        """Returns whether member a would accept the certificate."""
        return self.openssl(f"verify -x509_strict -CAfile p/members/a/{ca}.crt -crl_check "
                            f"-CRLfile p/members/a/{ca}.crl {options} {certificate}")

    def settings(self, member):
        return tomllib.loads(Path(f"p/members/{member}/holdfastd.toml").read_text())

    def files(self):
        return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}

    def test_each_certificate_is_good_for_its_own_purpose_only(self):
        for host in ("-verify_ip 10.0.0.1", "-verify_hostname kv.example.com", "-verify_ip ::1"):
            self.assertTrue(self.passes("client-ca", "p/members/a/server.crt", host))
        self.assertFalse(self.passes("client-ca", "p/members/a/server.crt", "-verify_ip 10.0.0.2"))
        self.assertFalse(self.passes("client-ca", "p/members/a/server.crt", "-purpose sslclient"))
        for purpose in ("sslclient", "sslserver"):
            self.assertTrue(self.passes("member-ca", "p/members/c/peer.crt",
                                        f"-purpose {purpose} -verify_ip 2001:db8::3"))
        self.assertFalse(self.passes("client-ca", "p/members/a/peer.crt"))
        self.assertTrue(self.passes("client-ca", "p/clients/root/client.crt", "-purpose sslclient"))
        self.assertFalse(self.passes("client-ca", "p/clients/root/client.crt", "-purpose sslserver"))
        self.assertFalse(self.passes("member-ca", "p/clients/root/client.crt"))

    def test_files_are_private_and_ca_keys_are_not_copied(self):
        self.assertEqual({path.stat().st_mode & 0o77 for path in Path().rglob("*")}, {0})
        contents = list(self.files().values())
        for ca in ("client-ca", "member-ca"):
            self.assertEqual(contents.count(Path(f"p/{ca}/ca.key").read_bytes()), 1)

    def test_the_settings_name_files_that_are_there(self):
        self.assertEqual(self.settings("c")["initial-cluster"],
                         "a=https://10.0.0.1:2380,b=https://b.example.com:2380,"
                         "c=https://[2001:db8::3]:2380")
        named = {Path(value).name for key, value in self.settings("a").items() if "-file" in key}
        self.assertEqual(named | {"holdfastd.toml"}, set(os.listdir("p/members/a")))

    def test_a_renewal_keeps_hosts_and_settings_and_a_new_member_joins(self):
        before = self.files()
        self.certs("member p d=10.0.0.4")
        self.assertIn("renewed", self.certs("member p a --days 10"))
        self.assertEqual(self.settings("d")["initial-cluster-state"], "existing")
        self.assertEqual(self.settings("d")["initial-cluster-token"],
                         self.settings("a")["initial-cluster-token"])
        self.assertIn("https://10.0.0.4:2379", Path("p/clients/root/env").read_text())
        self.assertEqual(Path("p/hosts").read_text(),
                         "a 10.0.0.1\nb b.example.com\nc 2001:db8::3\nd 10.0.0.4\n")
        settings, key = Path("p/members/a/holdfastd.toml"), Path("p/members/a/server.key")
        self.assertEqual(settings.read_bytes(), before[settings])
        self.assertNotEqual(key.read_bytes(), before[key])
        self.assertTrue(self.passes("client-ca", "p/members/a/server.crt",
                                    "-verify_hostname kv.example.com"))
        self.assertTrue(self.openssl(f"x509 -in p/members/a/server.crt -checkend {9 * DAY}"))
        self.assertFalse(self.openssl(f"x509 -in p/members/a/server.crt -checkend {11 * DAY}"))

    def test_revocations_add_up_and_reach_replaced_certificates(self):
        self.certs("client p edge")
        self.certs("client p edge")
        issued = [str(path) for path in Path("p/issued/clients/edge").iterdir()]
        self.assertEqual(len(issued), 2)
        for file in ("p/issued/clients/edge", issued[0], "p/members/b/peer.crt"):
            self.certs(f"revoke --offline p {file}")
        self.assertEqual([self.passes("client-ca", file) for file in issued], [False, False])
        self.assertFalse(self.passes("member-ca", "p/members/b/peer.crt"))
        self.assertTrue(self.passes("member-ca", "p/members/c/peer.crt"))
        self.assertTrue(self.passes("client-ca", "p/clients/root/client.crt"))

    def test_each_list_has_the_extensions_of_rfc_5280(self):
        self.certs("client p edge")
        for number, command in enumerate(("client p root", "revoke --offline p p/issued/clients/edge",
                                          "unrevoke --offline p p/issued/clients/edge"), 1):
            self.certs(command)
            text = subprocess.check_output("openssl crl -text -in p/members/a/client-ca.crl".split(), text=True)
            self.assertRegex(text, rf"(?s)Version 2.*Authority Key Identifier.*CRL Number: *\n +{number}\n")
            self.assertEqual(self.passes("client-ca", "p/clients/edge/client.crt"), number != 2)

    def test_the_current_certificates_can_be_kept(self):
        self.assertIn("all current", self.certs("revoke --offline --keep-current p p/issued/members/a", USAGE))
        Path("old.crt").write_bytes(Path("p/members/a/peer.crt").read_bytes())
        self.certs("member p a")
        self.certs("revoke --offline --keep-current p p/issued/members/a")
        self.assertEqual([self.passes("member-ca", file) for file in ("old.crt", "p/members/a/peer.crt")], [False, True])

    def test_a_certificate_may_be_saved_by_windows(self):
        text = Path("p/clients/root/client.crt").read_bytes()
        Path("saved.crt").write_bytes(b"\xef\xbb\xbf" + text.replace(b"\n", b"\r\n"))
        self.certs("revoke --offline p saved.crt")
        self.assertFalse(self.passes("client-ca", "p/clients/root/client.crt"))

    def test_a_damaged_revocation_list_is_not_recreated(self):
        for content in (b"", b"text", Path("p/member-ca/revoked.crl").read_bytes()):
            Path("p/client-ca/revoked.crl").write_bytes(content)
            for line in ("revoke p p/clients/root/client.crt", "client p edge"):
                self.assertIn("client-ca/revoked.crl", self.certs(line, USAGE))
                self.assertTrue(self.passes("client-ca", "p/clients/root/client.crt"))

    def test_wrong_requests_change_nothing(self):
        self.certs("init other x=10.0.0.9")
        before = self.files()
        for line, cause in {
                "init p a=10.0.0.1": "is not empty", "init '' a=h": "empty", "init n": "MEMBER",
                "init n a": "has no host", "init n a=": "not an IP", "init n =h": "as a name",
                "init n a=h a=i": "are named a", "init n a=h b=H": "have the host h",
                "init n a=h:2379": "without a scheme", "init n a=https://h": "without a scheme",
                "init n a=10.0.0.256": "not an IP", "init n a=0.0.0.0": "can connect",
                "init n 'a=h\"'": "not an IP", "init n a=h --days 0": "--days",
                "member p e": "has no host", "member p e=10.0.0.1": "have the host",
                "init a=h b=i c=j": "the directory", "init n a=h,b=i": "with spaces",
                "revoke p root": "issued/clients/NAME", "revoke p p/issued": "no certificate",
                "member p a=10.0.0.7": "cannot change", "member n a": "certs init",
                "client p ../x": "as a name", "client p " + "x" * 65: "up to 64",
                "client p ''": "", "client p x y": "",
                "revoke p p/client-ca/ca.crt": "is a CA",
                "revoke p p/clients/root/client.key": "no PEM certificate",
                "revoke p p/clients/root/client.crt other/clients/root/client.crt": "not issued",
        }.items():
            with self.subTest(line):
                self.assertIn(cause, self.certs(line, USAGE))
        self.assertEqual(self.files(), before)
        self.assertFalse(Path("n").exists())

    def test_an_interrupted_init_cannot_be_used(self):
        def full_disk():
            signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
            resource.setrlimit(resource.RLIMIT_FSIZE, (900, 900))
        self.assertIn("incomplete", self.certs("init n a=h", REFUSED, preexec_fn=full_disk))
        self.assertIn("certs init", self.certs("client n edge", USAGE))

    def test_env_works_after_a_rename_to_an_awkward_name(self):
        name = "it's $(here) too"
        os.rename("p", name)
        written = json.loads(self.certs(f"client {shlex.quote(name)} edge -w json"))["written"]
        self.assertEqual(written, [f"{name}/clients/edge"])
        subprocess.run(["sh", "-c", '. "./$1/clients/root/env"; test -f "$HOLDFAST_KEY"', "sh", name],
                       check=True)


if __name__ == "__main__":
    unittest.main()
