#!/usr/bin/env python3
"""Tests certificates that operators typically create with openssl and that etcd accepts (TLS T15).

own_ca_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import subprocess
import sys
import unittest

from harness.members import Cluster, Member
from harness.programs import NEW
from harness.waiting import PATIENCE

KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"


class OwnCa(Cluster):
    def shell(self, script: str) -> subprocess.CompletedProcess:
        return subprocess.run(script, shell=True, cwd=self.folder, capture_output=True, text=True,
                              timeout=2 * PATIENCE)

    def create_ca(self, name: str, options: str = "") -> None:
        self.shell(f"openssl req -x509 {KEY} -subj /CN=ca -keyout {name}.key -out {name}.crt {options}"
                   ).check_returncode()

    def issue(self, name: str, ca: str, extension: str = "", subject: str = "") -> None:
        (self.folder / "extensions").write_text(
            f"subjectAltName=IP:127.0.0.1\nauthorityKeyIdentifier=none\n{extension}\n")
        self.shell(f"openssl req {KEY} -subj /CN={subject or name} -keyout {name}.key | openssl x509 -req "
                   f"-CA {ca}.crt -CAkey {ca}.key -extfile extensions -out {name}.crt").check_returncode()

    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        member.scheme, member.peer, member.cwd = "https", member.peer.replace("http", "https"), self.folder
        member.certificate = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        files = (f"cert-file={name}.crt", f"key-file={name}.key", "trusted-ca-file=trusted")
        member.flags += [f"--{side}{file}" for side in ("", "peer-") for file in files]
        return member

    def put(self, url: str, name: str, timeout: float = PATIENCE) -> subprocess.CompletedProcess:
        return self.shell(f"{NEW.parent}/holdfastctl --endpoints {url} --cacert trusted --cert {name}.crt "
                          f"--key {name}.key --timeout {timeout}s put k v")

    def test_two_cas_of_one_name_are_both_trusted_by_members_and_clients(self) -> None:
        for ca in ("old", "new", "other"):
            self.create_ca(ca)
            self.issue("of-" + ca, ca)
        self.shell("cat old.crt new.crt > trusted")
        for member in self.start_cluster(["of-old", "of-new"]):  # Neither has a majority alone.
            for client in ("of-old", "of-new"):
                self.assertEqual(self.put(member.url, client).stdout, "OK\n", member.log)
        self.assertNotEqual(self.put(member.url, "of-other", 1).returncode, 0)
        member.await_log("refused the client certificate /CN=of-other")

    def test_a_refusal_names_what_the_certificate_lacks(self) -> None:
        self.create_ca("ca")
        self.create_ca("mute", "-addext keyUsage=digitalSignature")
        self.create_ca("narrow", "-addext extendedKeyUsage=serverAuth")
        self.shell("cat ca.crt mute.crt narrow.crt > trusted")
        self.issue("member", "ca")
        [member] = self.start_cluster(["member"])
        for ca, extension, subject, words in (
                ("ca", "extendedKeyUsage=serverAuth", "", "it needs the usage clientAuth"),
                ("ca", "keyUsage=keyEncipherment", "", "its keyUsage needs digitalSignature"),
                ("ca", "", "ca", "its subject must differ from that of its CA"),
                ("mute", "", "", "the keyUsage of its CA needs keyCertSign"),
                ("narrow", "", "", "the extendedKeyUsage of its CA needs clientAuth")):
            self.issue("client", ca, extension, subject)
            self.shell(f"openssl s_client -quiet -connect {member.client} "
                       "-cert client.crt -key client.key </dev/null")
            member.await_log(words)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
