#!/usr/bin/python3
"""Tests workerd, Miniflare, wrangler and Cloudflare's SDK, as pinned in clients/package.json.

clients_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent)

It runs in a network namespace of its own, because wrangler would look for updates.
"""

import json
import os
import re
import shutil
import subprocess
import sys

from agent.agents import BUILD, ENVIRONMENT, SOURCE, holdfastctl, main
from harness.members import Member
from harness.waiting import PATIENCE
from workers_kv.kv import ALL_OF_KV, KvTest

CLIENTS = SOURCE / "tests/workers_kv/clients"
MODULES = BUILD / "tools/workers/node_modules"
SKIPPED = 77


class Clients(KvTest):
    def program(self, *command, **variables: str) -> subprocess.CompletedProcess:
        environment = {**ENVIRONMENT, "HOME": str(self.folder), "NODE_PATH": str(MODULES), "NO_COLOR": "1",
                       "WRANGLER_SEND_METRICS": "false", **variables}
        return subprocess.run(command, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=3 * PATIENCE, check=False)

    def succeeds(self, *command, **variables: str) -> str:
        done = self.program(*command, **variables)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def run_worker(self, address: str, title: str, transport: str = "http = (%s)", headers=()) -> None:
        def service(name: str, namespace: str) -> str:
            fields = ", ".join(f'(name = "{key}", value = "{value}")'
                               for key, value in [("Holdfast-Namespace", namespace), *headers])
            options = transport % f"injectRequestHeaders = [{fields}]"
            return f'(name = "{name}", external = (address = "{address}", {options}))'

        shutil.copy(CLIENTS / "worker.js", self.folder)
        (self.folder / "config.capnp").write_text(f"""
            using Workerd = import "/workerd/workerd.capnp";
            const config :Workerd.Config = (services = [
              (name = "main", worker = (
                modules = [(name = "worker.js", esModule = embed "worker.js")],
                compatibilityDate = "2026-01-01", compatibilityFlags = ["nodejs_compat"],
                bindings = [(name = "KV", kvNamespace = "kv"), (name = "MISSPELLED", kvNamespace = "none")])),
              {service("kv", title)}, {service("none", "none")}]);""")
        self.succeeds(MODULES / ".bin/workerd", "test", "config.capnp")


class Plain(Clients):
    def test_a_worker_at_a_member_and_at_the_agent(self):
        self.start_store()
        for title in "at-member", "at-agent":
            self.namespace(title)
        agent = self.new_agent(ALL_OF_KV)
        socket = agent.listen(address=f"unix:{self.folder}/agent.sock", identity="agent")
        agent.start().await_store()
        self.run_worker(self.member.client, "at-member")
        self.run_worker(socket, "at-agent")

    def test_miniflare(self):
        self.start_store()
        self.namespace()
        self.assertEqual(self.succeeds("node", CLIENTS / "miniflare.js", f"http://{self.member.client}/kv/test"), "ok\n")


class Secured(Clients):
    def setUp(self) -> None:
        super().setUp()
        holdfastctl("certs", "init", self.folder / "certs", *(f"{name}={name}.test,127.0.0.1" for name in "abc"))
        self.start_cluster("abc", "--cert-file=server.crt", "--key-file=server.key", "--root-password-file=root.password",
                           "--peer-cert-file=peer.crt", "--peer-key-file=peer.key", "--peer-trusted-ca-file=member-ca.crt")
        self.addresses = [member.client for member in self.members]
        self.ca = str(self.folder / "certs/client-ca/ca.crt")
        self.password = (self.folder / "certs/root.password").read_text().strip()
        self.token = json.loads(self.succeeds(
            "curl", "-sS", "--cacert", self.ca, f"https://{self.addresses[0]}/v3/auth/authenticate",
            "-d", json.dumps({"name": "root", "password": self.password})))["token"]

    def new_member(self, name: str) -> Member:
        member = Member(self, name)
        member.scheme, member.peer = "https", member.peer.replace("http", "https")
        member.cwd = self.folder / "certs/members" / name
        return member

    def at(self, member: int, **credentials: str) -> dict:
        url = f"https://{self.addresses[member]}/client/v4"
        return {"CLOUDFLARE_API_BASE_URL": url, "CLOUDFLARE_BASE_URL": url, "CLOUDFLARE_ACCOUNT_ID": "any",
                "NODE_EXTRA_CA_CERTS": self.ca, **(credentials or {"CLOUDFLARE_API_TOKEN": self.token})}

    def test_what_one_client_writes_all_others_read(self):
        def wrangler(*words: str, member: int = 0, **credentials: str) -> str:
            return self.succeeds(MODULES / ".bin/wrangler", "kv", *words, **self.at(member, **credentials))

        def etcdctl(*words: str) -> str:
            return self.succeeds("etcdctl", f"--endpoints=https://{self.addresses[2]}", f"--cacert={self.ca}",
                                 f"--user=root:{self.password}", *words)

        identifier = re.search(r"\b[0-9a-f]{32}\b", wrangler("namespace", "create", "shared"))[0]
        space, prefix = ("--namespace-id", identifier, "--remote"), f"/kv/data/{identifier}/"
        self.assertEqual([one["title"] for one in json.loads(wrangler("namespace", "list"))], ["shared"])
        wrangler("key", "put", "from/wrangler", "ä wrangler", "--ttl=600", '--metadata={"n":1}', *space)
        (self.folder / "pairs.json").write_text(json.dumps([{"key": f"n{n}", "value": "v"} for n in range(1500)]))
        wrangler("bulk", "put", "pairs.json", *space, member=1,
                 CLOUDFLARE_EMAIL="root", CLOUDFLARE_API_KEY=self.password)
        listed = json.loads(wrangler("key", "list", *space, member=2))
        self.assertEqual((len(listed), listed[0]["metadata"], "expiration" in listed[0]), (1501, {"n": 1}, True))
        (self.folder / "names.json").write_text(json.dumps(listed[1:]))
        wrangler("bulk", "delete", "names.json", "--force", *space)
        etcdctl("put", prefix + "from/etcdctl", "ä etcdctl")
        tls = f'https = (options = (%s), certificateHost = "127.0.0.1", tlsOptions = (trustedCertificates = [embed "{os.path.relpath(self.ca, self.folder)}"]))'
        self.run_worker(self.addresses[1], "shared", tls, [("Authorization", f"Bearer {self.token}")])

        values = {"from/wrangler": "ä wrangler", "from/etcdctl": "ä etcdctl", "from/sdk": "ä sdk",
                  "a%2F..%2Fb": "value of a%2F..%2Fb"}
        printed = self.succeeds("node", CLIENTS / "sdk.js", identifier, *values, **self.at(2))
        self.assertEqual(printed.splitlines(), list(values.values()))
        for key, value in values.items():
            self.assertEqual(etcdctl("get", prefix + key, "--print-value-only"), value + "\n")
        (self.folder / "keys.json").write_text(json.dumps(list(values)))
        printed = wrangler("bulk", "get", "keys.json", *space)
        self.assertEqual(json.JSONDecoder().raw_decode(printed[printed.index("{"):])[0], values)
        self.assertEqual(wrangler("key", "get", "from/sdk", "--text", *space, member=1), "ä sdk\n")

        denied = self.program(MODULES / ".bin/wrangler", "kv", "key", "list", *space,
                              **self.at(0, CLOUDFLARE_API_TOKEN="wrong"))
        self.assertIn("10001", denied.stderr)
        wrangler("namespace", "delete", "--namespace-id", identifier, "--skip-confirmation")
        self.assertEqual(etcdctl("get", "/kv/", "--prefix"), "")


if __name__ == "__main__":
    UNSHARE = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
    if "HOLDFAST_OWN_NETWORK" not in os.environ:
        if not (MODULES.is_dir() and all(map(shutil.which, ("node", "etcdctl", "curl", "unshare", "ip")))
                and subprocess.run([*UNSHARE, "true"], check=False).returncode == 0):
            print("skipped: it needs the npm packages of `./dev setup`, etcdctl, curl, and a network namespace")
            sys.exit(SKIPPED)
        os.execvpe("unshare", [*UNSHARE, sys.executable, "-B", *sys.argv], {**os.environ, "HOLDFAST_OWN_NETWORK": "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    main()
