#!/usr/bin/python3
"""Tests that the library and the agent follow the members (docs/internals/client.md).

following_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd, holdfast_c)
"""

import importlib.util
import itertools
import os
import shutil
import sys

from agent.agents import BUILD, SOURCE, Loops, main, output, prefix
from agent.rights_test import EDGE, KEY, WithUsers
from harness.programs import NEW, last_release
from harness.waiting import PATIENCE, eventually

os.environ["HOLDFAST_LIBRARY"] = str(BUILD / "client/libholdfast.so")
# The generated gRPC messages have taken the name `holdfast`.
SPEC = importlib.util.spec_from_file_location("library", SOURCE / "client/python/holdfast/__init__.py")
holdfast = sys.modules[SPEC.name] = importlib.util.module_from_spec(SPEC)
SPEC.loader.exec_module(holdfast)


def saved_urls(directory) -> set[str]:
    return {word for file in directory.glob("*.members") for word in file.read_text().split() if "://" in word}


class Following(WithUsers):
    def library(self, name: str, endpoints: list[str], **options):
        return self.enterContext(holdfast.Client(endpoints=endpoints, disk_dir=self.folder / name, **options))

    def await_learned(self, name: str, *members) -> None:
        eventually(lambda: saved_urls(self.folder / name) == {member.url for member in members},
                   f"{name} to save the members' URLs")

    def replace(self, old, name: str) -> None:
        self.token = self.store.token
        new = self.add(name=name)
        new.start(NEW, f"--root-password-file={self.folder}/root")
        self.settle()
        self.store = self.client(new.client, self.token)
        listed = self.store.ask("MemberList", linearizable=True).body.members
        self.store.ask("MemberRemove", ID=next(one.ID for one in listed if one.name == old.name))
        self.members.remove(old)
        old.exit_code()
        self.settle()

    def test_all_members_are_replaced_under_clients_that_are_never_told(self):
        self.start_store_with_users(3)
        founders, endpoints = self.members[:], [member.url for member in self.members]
        agent = self.new_agent(credentials=EDGE)
        # Without a write session, a write at the member that is being removed has an unknown outcome.
        in_session = agent.client(address=agent.listen(identity="agent"))
        agent.start().await_store()
        names, numbers = ("service", "writer", agent.disk.name), itertools.count()

        def open_clients():
            return (self.library("service", endpoints, credentials=EDGE, prefixes=[prefix()]),
                    self.library("writer", endpoints[:1], credentials=EDGE),
                    agent.client(self.login("alice", agent.client())))

        service, writer, caller = open_clients()
        writer.put("/other/writer", "first")
        self.await_learned("writer", *founders[1:])
        with Loops(lambda: service.mirror(KEY).get(KEY).value, lambda: service.put("/other/service", "v"),
                   lambda: writer.put("/other/writer", str(next(numbers))), lambda: writer.get("/other/writer"),
                   lambda: in_session.put("/config/caller", "v"), lambda: caller.get(KEY), pace=0.05) as requests:
            for old, name in zip(founders, "def"):
                self.replace(old, name)
                for client in names:
                    eventually(lambda: self.members[-1].url in saved_urls(self.folder / client), f"{client} to learn")
                requests.await_progress(3)
        for client in names:
            self.await_learned(client, *self.members)
        self.store.put(KEY, "after")
        eventually(lambda: service.mirror(KEY).get(KEY).value == b"after")
        eventually(lambda: caller.local(KEY).value == "after")
        agent.await_disk(self.store.put("/config/caller", "last"))

        # They restart in an outage, from their caches, and find the cluster when it returns.
        service.close()
        writer.close()
        agent.stop()
        self.kill_store()
        agent.start()
        self.assertEqual(agent.client().local(KEY).value, "after")
        for told_of in (endpoints, [member.url for member in self.members]):
            with holdfast.Client(endpoints=told_of, disk_dir=self.folder / "service", credentials=EDGE,
                                 prefixes=[prefix()]) as restarted:
                self.assertEqual(restarted.mirror(KEY).get(KEY).value, b"after")
        self.start_members()
        self.store = self.client(self.members[0].client, self.token)
        self.store.put(KEY, "newest")
        agent.stop()
        agent.start()
        service, writer, caller = open_clients()
        self.assertEqual((service.mirror(KEY).get(KEY).value, caller.local(KEY).value), (b"newest", "newest"))
        self.assertEqual(writer.get(KEY).value, b"newest")
        caller.put("/config/caller", "restarted")

    def test_only_a_client_of_an_advertised_endpoint_learns(self):
        self.start_store(3)
        tunnel, agent = self.line(), self.agent()
        indirect = [self.library(name, [address], prefixes=[prefix()])
                    for name, address in (("tunneled", tunnel.address), ("behind", agent.address))]
        direct = self.library("direct", [self.member.url], prefixes=[prefix()])
        self.await_learned("direct", *self.members[1:])
        self.assertEqual(direct.dump().count("learned endpoint"), 2)
        for client in indirect:
            self.assertNotIn("learned endpoint", client.dump())

    def check_follows(self, program, *flags: str) -> None:
        a, b, c = self.new_cluster("abc", *flags)
        for member in self.members:
            member.ready_path = "/health"
            member.launch(program)
        self.settle()
        client = self.library("service", [a.url], prefixes=[prefix()])
        self.await_learned("service", b, c)
        a.kill()
        eventually(lambda: client.put(KEY, "followed"), tolerate=holdfast.Error)
        eventually(lambda: client.mirror(KEY).get(KEY).value == b"followed")

    def test_members_of_the_last_release_are_followed(self):
        self.check_follows(last_release())

    def test_members_of_etcd_are_followed(self):
        self.check_follows(shutil.which("etcd"), "--enable-grpc-gateway=false")

    def test_a_learned_endpoint_needs_a_valid_certificate(self):
        def certificate(name: str) -> None:
            output("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                   "-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", f"{name}.key",
                   "-out", f"{name}.crt", cwd=self.folder)

        certificate("trusted")
        certificate("unknown")
        a, b, c = self.new_cluster("abc")
        for member, name in ((a, "trusted"), (b, "trusted"), (c, "unknown")):
            member.scheme = "https"
            member.flags += [f"--cert-file={self.folder}/{name}.crt", f"--key-file={self.folder}/{name}.key"]
        self.start_members()
        client = self.library("service", [a.url], tls={"ca_file": self.folder / "trusted.crt"})
        client.put(KEY, "v")
        self.await_learned("service", b, c)
        a.stop()
        self.assertEqual(client.get(KEY, deadline=PATIENCE).value, b"v")
        b.kill()
        with self.assertRaisesRegex(holdfast.Error, rf"{c.client}[^;]*certificate"):
            client.get(KEY, level="bounded", max_age=holdfast.ANY_AGE)


if __name__ == "__main__":
    main()
