#!/usr/bin/env python3
"""Tests certificates that operators typically create with openssl and that etcd accepts (TLS T15).

own_ca_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import subprocess
import sys
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "peers"))
from members import NEW, PATIENCE, Cluster, Server  # noqa: E402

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

    def serve(self, *names: str) -> list[tuple[Server, str]]:
        peers = {name: "https://" + self.address() for name in names}
        members = []
        for name, peer in peers.items():
            member, url = Server(), "https://" + self.address()
            self.addCleanup(member.kill)
            files = (f"cert-file={name}.crt", f"key-file={name}.key", "trusted-ca-file=trusted")
            member.run([NEW, f"--name={name}", f"--listen-client-urls={url}", f"--listen-peer-urls={peer}",
                        "--initial-cluster=" + ",".join(map("=".join, peers.items())),
                        *(f"--{side}{file}" for side in ("", "peer-") for file in files)], cwd=self.folder)
            members.append((member, url))
        for member, _ in members:
            member.urls()
        return members

    def put(self, url: str, name: str, timeout: float = PATIENCE) -> subprocess.CompletedProcess:
        return self.shell(f"{NEW.parent}/holdfastctl --endpoints {url} --cacert trusted --cert {name}.crt "
                          f"--key {name}.key --timeout {timeout}s put k v")

    def test_two_cas_of_one_name_are_both_trusted_by_members_and_clients(self) -> None:
        for ca in ("old", "new", "other"):
            self.create_ca(ca)
            self.issue("of-" + ca, ca)
        self.shell("cat old.crt new.crt > trusted")
        for member, url in self.serve("of-old", "of-new"):  # Neither has a majority alone.
            for client in ("of-old", "of-new"):
                self.assertEqual(self.put(url, client).stdout, "OK\n", member.log)
        self.assertNotEqual(self.put(url, "of-other", 1).returncode, 0)
        member.await_log("refused the client certificate /CN=of-other")

    def test_a_refusal_names_what_the_certificate_lacks(self) -> None:
        self.create_ca("ca")
        self.create_ca("mute", "-addext keyUsage=digitalSignature")
        self.create_ca("narrow", "-addext extendedKeyUsage=serverAuth")
        self.shell("cat ca.crt mute.crt narrow.crt > trusted")
        self.issue("member", "ca")
        (member, url), = self.serve("member")
        for ca, extension, subject, words in (
                ("ca", "extendedKeyUsage=serverAuth", "", "it needs the usage clientAuth"),
                ("ca", "keyUsage=keyEncipherment", "", "its keyUsage needs digitalSignature"),
                ("ca", "", "ca", "its subject must differ from that of its CA"),
                ("mute", "", "", "the keyUsage of its CA needs keyCertSign"),
                ("narrow", "", "", "the extendedKeyUsage of its CA needs clientAuth")):
            self.issue("client", ca, extension, subject)
            self.shell(f"openssl s_client -quiet -connect {url.removeprefix('https://')} "
                       "-cert client.crt -key client.key </dev/null")
            member.await_log(words)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
