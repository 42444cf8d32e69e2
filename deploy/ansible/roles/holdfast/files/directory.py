"""Makes the directory of `holdfastctl certs` match the plan, and prints a line for each change."""

import base64
import json
import re
import subprocess
import tempfile
from pathlib import Path

from cluster import Cluster, holdfastctl
from problem import Json, require

# These marks let a setting that leaves the inventory return to its earlier value.
ADDED, OVERRIDDEN = "  # From the inventory.", "# The inventory overrides: "


def values_of(text: str) -> dict[str, str]:
    return dict(re.findall(r"""(?m)^ *([\w-]+) *= *("(?:\\.|[^"\\])*"|'.*?'|\[.*\]|\S+)""", text))


def with_settings(text: str, settings: Json) -> str:
    lines = [line.removeprefix(OVERRIDDEN) for line in text.splitlines()
             if not line.endswith(ADDED)]
    lines = [OVERRIDDEN + line if values_of(line).keys() & settings else line for line in lines]
    lines += [f"{key} = {json.dumps(value, ensure_ascii=False)}{ADDED}"
              for key, value in sorted(settings.items())]
    return "\n".join(lines) + "\n"


def ask(certificate: Path, *question: str) -> str:
    return subprocess.run(["openssl", "x509", "-noout", "-in", certificate, *question],
                          text=True, stdout=subprocess.PIPE, check=False).stdout.strip()


def revoked_serials(lists: bytes) -> dict[str, set[str]]:
    """Reads revocation lists in PEM, by issuer. It passes over a damaged one, as a member does."""
    serials: dict[str, set[str]] = {}
    for one in re.findall(rb"-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----", lists):
        text = subprocess.run(["openssl", "crl", "-noout", "-text"], input=one,
                              capture_output=True, check=False).stdout.decode()
        for issuer in re.findall(r"Issuer: (.*)", text):
            serials.setdefault(issuer, set()).update(re.findall(r"Serial Number: (\w+)", text))
    return serials


class Directory:
    def __init__(self, plan: Json) -> None:
        self._plan, self._path, self._members = plan, Path(plan["dir"]), plan["members"]

    def _settings_file(self, name: str) -> Path:
        return self._path / "members" / name / "holdfastd.toml"

    def _write_settings(self, name: str, text: str) -> None:
        file = self._settings_file(name)
        text = with_settings(text, self._members[name]["settings"])
        if text != file.read_text("utf-8"):
            with tempfile.NamedTemporaryFile(dir=self._path, delete=False) as draft:
                draft.write(text.encode())
            Path(draft.name).replace(file)
            print(f"changed the settings of {name}")

    def _issue(self, command: str, *items: str) -> None:
        holdfastctl("certs", command, self._path, *items, "--days", self._plan["certificate_days"])
        print("issued certificates:", *items)

    def _with_hosts(self, name: str) -> str:
        return f"{name}={','.join(self._members[name]['hosts'])}"

    def _check_machine(self, name: str) -> None:
        """Keeps the role from overwriting another cluster's member, or edits made on a member."""
        file, machine = self._settings_file(name), self._plan["machines"].get(name)
        require(machine or file.exists(), f"The new member {name} has failed or was left out.")
        if not machine or not (machine["has_data"] or machine["running"]):
            return
        require(file.exists(), f"{name} already holds a member, but {file} does not exist. "
                "Set holdfast_dir to that cluster's directory, or restore it from your copy.")
        installed = values_of(base64.b64decode(machine["settings"]).decode())
        original = with_settings(file.read_text("utf-8"), {})
        wanted = values_of(with_settings(original, self._members[name]["settings"]))
        for key in ("name", "initial-cluster-token", "data-dir"):
            require(installed.get(key) == wanted.get(key),
                    f"{name} holds a member whose {key} is {installed.get(key)}, not "
                    f"{wanted.get(key)}. Check the inventory and holdfast_dir.")
        edited = [key for key, value in installed.items()
                  if value not in (wanted.get(key), values_of(original).get(key))
                  and not key.startswith("initial-cluster")]
        require(machine["managed"] or not edited,
                f"{name} has settings that {file} lacks: {', '.join(edited)}. Copy them there.")

    def _check_revocations(self, name: str) -> None:
        """Keeps an old copy of the directory from making revoked certificates valid again."""
        installed = revoked_serials(base64.b64decode(self._plan["machines"][name]["revocations"]))
        for ca in ("client-ca", "member-ca"):
            source = self._path / ca / "revoked.crl"
            for file in filter(Path.exists, (source, self._path / "members" / name / f"{ca}.crl")):
                for issuer, serials in revoked_serials(file.read_bytes()).items():
                    require(installed.get(issuer, set()) <= serials,
                            f"{name} has revocations that {file} lacks. Use the newest copy of "
                            f"{self._path}. If that is lost, copy /etc/holdfast/{ca}.crl from "
                            f"{name} to {source}, run `holdfastctl certs client {self._path} "
                            "root`, and repeat any revocation that the members do not have yet.")

    def _newcomers(self) -> list[str]:
        """Checks the inventory's members against the directory's, and returns the new ones."""
        known = Cluster(self._path).hosts
        require({host.lower() for host in known.values()}
                & {member["hosts"][0] for member in self._members.values()},
                f"{self._path} belongs to the cluster at {', '.join(known.values())}, and this "
                "inventory has none of those addresses. For a second cluster, set holdfast_dir to "
                "a directory of its own. For the same cluster, set holdfast_address.")
        # An interrupted replacement may have left both members in the directory.
        new = [name for name, member in self._members.items()
               if not self._settings_file(name).exists()
               or member["replaces"] in known.keys() - self._members.keys()]
        require(len(new) <= 1, f"{', '.join(new)} are not in {self._path}/hosts. Use the names in "
                "that file, and replace only one machine in each run.")
        for name, member in self._members.items():
            address = member["hosts"][0]
            require(known.get(name, address).lower() == address,
                    f"{name} has the address {known.get(name)}, not {address}. Set "
                    "holdfast_address, or give a new machine a new name and holdfast_replaces. "
                    "If the first run had a wrong address, see docs/run/ansible.md#start-again.")
            require(name in known or address not in known.values(),
                    f"{name} has the address of a member, so it must keep that member's name.")
        replaced = [self._members[name]["replaces"] for name in new]
        for name, old in zip(new, replaced):
            require(old in known and old not in self._members,
                    f"{name} is not a member. Set its holdfast_replaces to the name of a member "
                    "that you have removed from the inventory.")
        missing = sorted(known.keys() - self._members.keys() - set(replaced))
        require(not missing, f"The inventory lacks the member {', '.join(missing)}.")
        return new

    def _replace(self, name: str) -> None:
        old = self._members[name]["replaces"]
        holdfastctl("cluster", "replace", self._path, old, self._with_hosts(name),
                    "--days", self._plan["certificate_days"])
        print(f"{name} replaces {old}, whose certificates are revoked")

    def _is_revoked(self, owner: Path) -> bool:
        lists = b"".join(file.read_bytes() for file in self._path.glob("*-ca/revoked.crl"))
        return any(ask(file, "-serial").removeprefix("serial=") in serials
                   for serials in revoked_serials(lists).values() if serials
                   for file in owner.glob("*.crt") if file.stem in ("client", "server", "peer"))

    def require_unrevoked(self) -> None:
        for kind, names in (("member", self._members), ("client", self._plan["services"])):
            for name in names:
                require(not self._is_revoked(self._path / f"{kind}s" / name),
                        f"{name} is in the inventory, but its certificate is revoked. If it should "
                        f"have access, run `holdfastctl certs {kind} {self._path} {name}` and "
                        "the playbook.")

    def require_quorum_without_revoked(self) -> None:
        """Refuses revocation lists that would lock out members which the quorum needs."""
        revoked = {name for name in self._members
                   if self._is_revoked(self._path / "members" / name)}
        if not revoked:
            return
        cluster = Cluster(self._path)
        ready = set(filter(cluster.is_ready, cluster.hosts))
        majority = len(cluster.hosts) // 2 + 1
        require(len(ready) < majority or len(ready - revoked) >= majority,
                f"The certificates of {', '.join(sorted(revoked))} are revoked, and the quorum "
                "would be lost without them. No member has got the revocation yet. Run "
                f"`holdfastctl certs member {self._path} NAME` for each, and the playbook again.")

    def _lacks_a_name(self, name: str) -> bool:
        owner = self._path / "members" / name
        return not self._is_revoked(owner) and any("NOT match" in ask(
            owner / "server.crt", "-checkip" if re.search(r":|^[\d.]+$", host) else "-checkhost",
            host) for host in self._members[name]["hosts"][1:])

    def prepare(self) -> None:
        exists = (self._path / "cluster-token").exists()
        new = self._newcomers() if exists else []
        for name in self._members:
            self._check_machine(name)
        for name in self._plan["machines"]:
            self._check_revocations(name)
        if exists:
            self._renew()
        else:
            self._issue("init", *map(self._with_hosts, self._members))
        for name in new:
            self._replace(name)
        for name in self._members:
            self._write_settings(name, self._settings_file(name).read_text("utf-8"))

    def _renew(self) -> None:
        for name, member in self._members.items():
            if (self._path / "members" / name / "peer.crt").exists() and (
                    self._plan["renew"] or self._lacks_a_name(name)):
                # Without holdfast_names, a certificate keeps the names that it has.
                self._issue("member", self._with_hosts(name) if member["hosts"][1:] else name)
        for name in ("root", *self._plan["services"]):
            if self._plan["renew"] and (self._path / "clients" / name).exists():
                self._issue("client", name)
        renewal = holdfastctl("certs", "renew", self._path, "--within", self._plan["renew_days"],
                              "--days", self._plan["certificate_days"], "-w", "json")
        for owner in json.loads(renewal)["written"]:
            print("issued certificates:", Path(owner).name)

    def record(self) -> None:
        print(end=holdfastctl("cluster", "record", self._path,
                              "--wait", f"{self._plan['wait_seconds']}s"))
