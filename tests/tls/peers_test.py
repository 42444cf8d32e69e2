#!/usr/bin/env python3
"""Tests real members under load with TLS between them (TLS T10 to T14).

The certificates are created with the commands of the manual.

peers_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import os
import shutil
import socket
import ssl
import subprocess
import time
from pathlib import Path
from urllib.parse import urlsplit

from harness.members import Member
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually
from peers.under_load import LARGE, ClusterUnderLoad, main
from tls.manual import FUNCTIONS, ISSUE_PEER, NEW_MEMBER_CA, REVOKE

SHORT_LIFE = 4  # In seconds.
# These override the flags of a member that had TLS.
NO_TLS = [f"--peer-{name}=" for name in ("cert-file", "key-file", "trusted-ca-file", "cert-allowed-cn", "cert-allowed-hostname")]


class Peers(ClusterUnderLoad):
    def setUp(self) -> None:
        super().setUp()
        self.scheme, self.auto = "https", False
        self.shell(NEW_MEMBER_CA)

    def shell(self, script: str) -> None:
        done = subprocess.run(["sh", "-ec", FUNCTIONS + script], cwd=self.folder, text=True, timeout=PATIENCE,
                              env={"PATH": f"{NEW.parent}:{os.environ['PATH']}"}, capture_output=True, check=False)
        self.assertEqual(done.returncode, 0, f"{script}\n{done.stderr}")

    def issue(self, name: str, host: str = "IP:127.0.0.1") -> None:
        self.shell(ISSUE_PEER.replace("issue a ", f"issue {name} ").replace("IP:127.0.0.1", host))

    def issue_expiring(self, name: str, seconds: int) -> None:
        """Issues a certificate that expires in `seconds`.

        Only `openssl ca` accepts an expiry that is not a whole number of days away.
        """
        self.issue(name)
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
        self.shell("".join(REVOKE[:2]) + f"""
            printf 'rand_serial=yes\\ncopy_extensions=copy\\npolicy=any\\n[any]\\ncommonName=supplied\\n' >> ca.cnf
            openssl req -new -key {name}.key -subj /CN={name} -addext subjectAltName=IP:127.0.0.1 -out request
            openssl ca -config ca.cnf -batch -outdir . -in request -out {name}.crt \\
              -startdate 200101000000Z -enddate {end}""")

    def files_of(self, name: str) -> list[str]:
        return [f"--peer-cert-file={self.folder}/{name}.crt", f"--peer-key-file={self.folder}/{name}.key",
                f"--peer-trusted-ca-file={self.folder}/ca.crt"]

    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        member.peer = member.peer.replace("http", self.scheme)
        self.issue(name)
        if self.scheme == "https":
            member.flags += ["--peer-auto-tls"] if self.auto else self.files_of(name)
        return member

    def await_peer_connections(self) -> None:
        expected = {"tls" if self.scheme == "https" else "frames": len(self.members) - 1}
        eventually(lambda: all(member.links() == expected for member in self.members))

    def three_under_load(self) -> list[Member]:
        """Starts three members and their writers. The first member is the leader."""
        self.writers.start(self.start_with_stable_leader(NEW, NEW, NEW))
        self.await_peer_connections()
        return self.members[:]

    def restart(self, member: Member) -> None:
        member.stop()
        member.start()
        self.settle()
        self.writers.await_progress(self.members)

    def rebuild(self, member: Member, lost: Path) -> None:
        before = member.id()
        member.stop()
        shutil.rmtree(lost)
        member.start()
        self.settle()
        self.assertNotEqual(member.id(), before)
        expected = sorted([one.peer] for one in self.members)
        eventually(lambda: sorted(one["peerURLs"] for one in member.call("cluster/member/list")["members"]) == expected)

    def assert_isolated(self, member: Member) -> None:
        """Checks that the member is running but receives none of the others' writes."""
        others = [other for other in self.members if other is not member]
        newest = others[0].revision()
        self.writers.await_progress(others, puts=10)
        self.assertLessEqual(member.revision(), newest)
        self.assertEqual(member.links(), {})
        self.assertEqual([other.links() for other in others], [{"tls": 1}] * 2)

    def move_peer_urls(self, scheme: str) -> None:
        """Moves the peer URLs to `scheme`, following the steps in docs/run/tls.md."""
        urls = {member: f"{scheme}://{self.address()}" for member in self.members}
        for member in self.rng.sample(self.members, 3):
            member.listen = f"{member.peer},{urls[member]}"
            member.flags += self.files_of(member.name)
            self.restart(member)
        for member in self.rng.sample(self.members, 3):
            self.shell(f"holdfastctl --endpoints {self.rng.choice(self.members).client} --timeout {PATIENCE}s "
                       f"member update {int(member.id()):x} --peer-urls={urls[member]}")
            member.peer = urls[member]
            self.writers.await_progress(self.members)
        self.scheme = scheme
        self.await_peer_connections()
        for member in self.rng.sample(self.members, 3):
            member.listen = None
            member.flags += [self.initial_cluster_flag(), "--initial-cluster-state=existing", *(NO_TLS if scheme == "http" else ())]
            self.restart(member)


class GoodCertificates(Peers):
    def test_every_call_of_the_peer_port(self) -> None:
        a, b, c = self.three_under_load()
        for member in self.members:
            self.assertNotRegex(member.log, "W TLS:|no effect")
            self.use_a_lease(member)
            self.writers.put(member, LARGE)
        self.force_log_truncation(a, away=c)
        c.start()
        self.settle()
        c.await_log("receiving a snapshot")
        self.join_and_leave(NEW, through=b).await_log("receiving a snapshot")
        self.rebuild(b, b.data / "db")
        self.verify_history()

    def test_a_running_cluster_moves_to_tls_and_back(self) -> None:
        self.scheme = "http"
        a, b, _ = self.three_under_load()
        self.move_peer_urls("https")
        # None of the URLs with which their data directories were created is in use any more.
        self.rebuild(a, a.data / "db")
        self.rebuild(b, b.data)
        self.move_peer_urls("http")
        self.verify_history()

    def test_a_backup_is_restored_to_https_urls(self) -> None:
        [source] = self.found(NEW)
        self.shell(f"holdfastctl --endpoints {source.client} --timeout {PATIENCE}s snapshot save backup")
        self.members = [self.new_member(name) for name in "xyz"]
        for member in self.members:
            self.shell(f"holdfastctl snapshot restore --copy backup --data-dir {member.data} --name {member.name} "
                       f"{self.initial_cluster_flag()} --initial-advertise-peer-urls {member.peer}")
            member.start(NEW, self.initial_cluster_flag())
        self.writers.start(self.members)
        self.verify_history()
        self.assertEqual({member.get() for member in self.members}, {"secret"})

    def test_auto_tls(self) -> None:
        self.auto = True
        _, _, c = self.three_under_load()
        c.await_log("--peer-auto-tls encrypts traffic but does not verify")
        self.rebuild(c, c.data)
        self.verify_history()


class BadCertificates(Peers):
    def test_a_certificate_expires_and_is_renewed_while_its_member_runs(self) -> None:
        _, b, c = self.three_under_load()
        c.stop()
        self.issue_expiring("c", SHORT_LIFE)
        c.start()

        def expired() -> bool:
            return c.metrics()[f'holdfast_tls_expiry_seconds{{file="{self.folder}/c.crt"}}'] < -1

        eventually(lambda: c.links() == {"tls": 2} or expired())
        # On a stalled machine, the certificate may expire before the member has connected.
        in_time = c.links() == {"tls": 2}
        eventually(expired)
        if in_time:
            self.writers.await_progress(self.members)
        b.stop()
        b.start()
        b.await_log("refused the member certificate /CN=c, issued by /CN=ca: certificate has expired")
        self.issue("c")
        c.await_log("c.crt has changed, and is in use")
        self.verify_history()

    def test_a_revocation_closes_open_peer_connections(self) -> None:
        self.shell("".join(line for line in REVOKE if " -revoke " not in line) + "cp revoked.crl empty.crl")
        self.flags.append(f"--peer-crl-file={self.folder}/revoked.crl")
        a, b, c = self.three_under_load()
        # With an empty list, c does not disconnect by itself.
        c.flags.append(f"--peer-crl-file={self.folder}/empty.crl")
        self.restart(c)
        self.await_peer_connections()
        self.shell("".join(REVOKE).replace("alice", "c"))
        for member in (a, b):
            member.await_log("/CN=c, issued by /CN=ca: certificate revoked")
        self.assert_isolated(c)
        self.issue("c")
        self.restart(c)
        self.verify_history()

    def test_a_member_with_a_wrong_certificate_does_not_disturb_the_others(self) -> None:
        self.flags += ["--peer-cert-allowed-cn=a,b,c,ended,elsewhere", "--peer-cert-allowed-hostname=127.0.0.1"]
        self.shell("mkdir other; cd other\n" + NEW_MEMBER_CA + ISSUE_PEER)
        self.issue("stranger")
        self.issue("elsewhere", "DNS:elsewhere")
        self.issue_expiring("ended", -60)
        a, b, c = self.three_under_load()
        term, refused_before = a.status()["raftTerm"], len(self.writers.failures)
        for flags, own_message, others_message in (
                (self.files_of("other/a"), "CAs and flags as this one will refuse", "unable to get local issuer"),
                (self.files_of("stranger"), "(--peer-cert-allowed-cn)", "certificate rejected"),
                (self.files_of("elsewhere"), "needs 127.0.0.1 in subjectAltName", "mismatch"),
                (self.files_of("ended"), "ended.crt expired at", "certificate has expired"),
                ([flag.replace("https", "http") for flag in (
                    self.initial_cluster_flag(), f"--listen-peer-urls={c.peer}", f"--initial-advertise-peer-urls={c.peer}")] + NO_TLS,
                 "this member has no TLS for its peers", "")):
            c.stop()
            since = len(a.log), len(b.log)
            # The timeout is so short that the member requests votes in the meantime.
            c.start(NEW, *flags, "--heartbeat-interval=10", "--election-timeout=50")
            c.await_log(own_message)
            eventually(lambda: others_message in a.log[since[0]:] + b.log[since[1]:])
            self.assert_isolated(c)

        anonymous = ssl.create_default_context(cafile=self.folder / "ca.crt")
        with socket.create_connection(("127.0.0.1", urlsplit(a.peer).port), PATIENCE) as plain:
            with anonymous.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
                self.assertRaisesRegex(ssl.SSLError, "certificate required", connection.recv, 1)

        self.restart(c)
        self.verify_history()
        self.assertEqual({(one.status()["raftTerm"], one.status()["leader"]) for one in self.members}, {(term, a.id())})
        self.assertFalse([text for text in self.writers.failures[refused_before:] if not text.startswith("c:")])

    def test_a_rejected_member_does_not_assume_that_the_others_are_down(self) -> None:
        self.shell("mkdir other; cd other\n" + NEW_MEMBER_CA + ISSUE_PEER)
        _, _, c = self.three_under_load()
        c.stop()
        foreign = self.files_of("other/a")
        plain = [flag.replace("https", "http") for flag in (
            self.initial_cluster_flag(), f"--listen-peer-urls={c.peer}", f"--initial-advertise-peer-urls={c.peer}")] + NO_TLS
        for start, words in (("--force-new-cluster", "cannot be queried"),
                             (f"--data-dir={self.folder}/empty", "none can be asked")):
            for flags in (foreign, [f"--peer-trusted-ca-file={self.folder}/other/ca.crt"], plain):
                c.launch(NEW, *flags, "--initial-cluster-state=new", start)
                c.await_log(words)
                self.assertNotEqual(c.exit_code(), 0)
        c.start()
        self.verify_history()

    def test_a_member_with_a_certificate_for_another_host_joins_by_outgoing_connections(self) -> None:
        _, _, c = self.three_under_load()
        self.issue("c", "DNS:elsewhere")
        self.restart(c)
        c.await_log("needs 127.0.0.1 in subjectAltName")
        self.verify_history()
        self.assertNotIn("accepted from", c.log)


if __name__ == "__main__":
    main()
