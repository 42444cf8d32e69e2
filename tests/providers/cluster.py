"""A cluster of Holdfast or etcd with one member at each of some sites of a network."""

import os
import signal
import subprocess
from pathlib import Path

from harness.server import Server
from providers.gateway import Gateway
from providers.network import Network, host_name
from providers.waiting import wait_for

CLIENT_PORT, PEER_PORT = 2379, 2380  # Each site has its own ports, so these are always free.
ETCD = ["etcd", "--pre-vote"]  # Pre-vote is the default from etcd 3.5 on.


def holdfastd(build: Path) -> list:
    return [build / "bin/holdfastd"]


class Cluster:
    """A cluster whose members are named after their sites. Closing the network kills them.

    by_name          The advertised URLs have host names instead of addresses.
    listen_by_name   The listen URLs have host names too, which etcd does not allow.
    peer_tls         Members use mutual TLS, with certificates for their host names.
    priorities       The --leader-priority of some members.
    """

    def __init__(self, network: Network, program: list, sites: str = "ABC", *,
                 by_name: bool = False, listen_by_name: bool = False, peer_tls: bool = False,
                 election_timeout_ms: int = 1000,
                 priorities: dict[str, int] | None = None) -> None:
        self.network, self.sites = network, sites
        self._program = program
        self._by_name = by_name or listen_by_name or peer_tls
        self._listen_by_name = listen_by_name
        self._peer_tls = peer_tls
        self._election_timeout_ms = election_timeout_ms
        self._priorities = priorities or {}
        self._servers: dict[str, Server] = {}
        self.site_of_id: dict[str, str] = {}

    def start(self) -> None:
        """Returns when every member serves linearizable reads."""
        if self._peer_tls:
            self._make_certificates()
        for site in self.sites:
            self.launch(site)
        for site in self.sites:
            wait_for(f"member {site} to serve", lambda: self.member(site).get("key", timeout=2))
            self.site_of_id[self._status(site)["header"]["member_id"]] = site

    def launch(self, site: str) -> None:
        """Starts one member, with its old data if it has any, and does not wait."""
        server = self._servers[site] = Server()
        self.network.callback(server.kill)
        with open(self.network.directory / f"member-{site}.log", "a") as log, self.network.at(site):
            server.run([*self._program, *self._flags(site)], os.environ, stdout=log, stderr=log)

    def kill(self, site: str) -> None:
        self._servers[site].kill()

    def freeze(self, site: str) -> None:
        """Suspends the member. Its kernel still acknowledges data, so not even TCP times out."""
        self._servers[site].signal(signal.SIGSTOP)

    def delay_flushes(self, site: str, milliseconds: int) -> subprocess.Popen:
        """Makes each fsync and fdatasync of the member take that much longer, while the result runs."""
        return self.network.spawn(
            site, ["strace", "-qq", "-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync",
                   "-e", f"inject=fsync,fdatasync:delay_enter={milliseconds * 1000}",
                   "-p", str(self._servers[site].process.pid)])

    def thaw(self) -> None:
        for server in self._servers.values():
            server.signal(signal.SIGCONT)

    def member(self, site: str) -> Gateway:
        """Returns a client at the site, which calls the site's own member."""
        return Gateway(self.network, site, CLIENT_PORT)

    def endpoint(self, site: str) -> str:
        return f"{self._host(site)}:{CLIENT_PORT}"

    def endpoints(self) -> list[str]:
        return [self.endpoint(site) for site in self.sites]

    def pids(self) -> list[int]:
        return [server.process.pid for server in self._servers.values()]

    def others(self, *sites: str) -> list[str]:
        return [site for site in self.sites if site not in sites]

    def saved_addresses(self, site: str) -> list[str]:
        return (self.network.directory / f"member-{site}" / "addresses").read_text().split()

    def term(self, site: str) -> int:
        return int(self._status(site)["raftTerm"])

    def leader_seen_by(self, site: str) -> str | None:
        return self.site_of_id.get(self._status(site).get("leader"))

    def transfers(self) -> int:
        """Returns how often a leader has chosen to transfer leadership to a faster member."""
        return sum(log.read_bytes().count(b"moving leadership to member")
                   for log in self.network.directory.glob("member-*.log"))

    def move_leader(self, target: str) -> None:
        """Returns when the target leads, and every member has applied an entry of its term."""
        target_id = self._status(target)["header"]["member_id"]

        def leads() -> bool:
            leader = self.leader_seen_by(target)
            if leader is None:
                return False
            # The transfer is requested even if the target has already won an election. Otherwise
            # leader placement would move the leadership away.
            self.member(leader).call("maintenance/transfer-leadership", targetID=target_id)
            return all(self.leader_seen_by(site) == target for site in self.sites)

        wait_for(f"member {target} to lead", leads)
        self.wait_until_all_writable()

    def wait_until_all_writable(self) -> None:
        for site in self.sites:
            self.wait_until_writable(site)

    def wait_until_writable(self, site: str, **patience) -> float:
        return wait_for(f"a put at {site}", lambda: self.member(site).put("probe", timeout=2),
                        **patience)

    def _status(self, site: str) -> dict:
        return self.member(site).call("maintenance/status")

    def _host(self, site: str) -> str:
        return host_name(site) if self._by_name else self.network.address(site)

    def _flags(self, site: str) -> list[str]:
        directory = self.network.directory
        scheme = "https" if self._peer_tls else "http"
        peer_urls = {one: f"{scheme}://{self._host(one)}:{PEER_PORT}" for one in self.sites}
        client_hosts = [host_name(site), "127.0.0.1"] if self._listen_by_name else ["0.0.0.0"]
        flags = {
            "name": site,
            "data-dir": directory / f"member-{site}",
            "listen-client-urls": ",".join(f"http://{host}:{CLIENT_PORT}" for host in client_hosts),
            "advertise-client-urls": f"http://{self.endpoint(site)}",
            "listen-peer-urls": f"{scheme}://{client_hosts[0]}:{PEER_PORT}",
            "initial-advertise-peer-urls": peer_urls[site],
            "initial-cluster": ",".join(f"{one}={url}" for one, url in peer_urls.items()),
            "election-timeout": self._election_timeout_ms,
        }
        if site in self._priorities:
            flags["leader-priority"] = self._priorities[site]
        if self._peer_tls:
            flags |= {"peer-cert-file": directory / f"{site}.crt",
                      "peer-key-file": directory / f"{site}.key",
                      "peer-trusted-ca-file": directory / "ca.crt",
                      "peer-client-cert-auth": "true"}
        return [f"--{name}={value}" for name, value in flags.items()]

    def _make_certificates(self) -> None:
        def issue(name: str, *options: str) -> None:
            subprocess.run(
                ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                 "-noenc", "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt",
                 *options], cwd=self.network.directory, check=True, capture_output=True)

        issue("ca")
        for site in self.sites:
            issue(site, "-CA", "ca.crt", "-CAkey", "ca.key",
                  "-addext", "basicConstraints=CA:FALSE",
                  "-addext", "extendedKeyUsage=serverAuth,clientAuth",
                  "-addext", f"subjectAltName=DNS:{host_name(site)}")
