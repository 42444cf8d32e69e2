#!/usr/bin/python3
"""Tests that the cluster sees a library behind an agent, which has no login of its own (Agent A4).

reports_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd, holdfastctl, holdfast_c)
"""

from agent.agents import BUILD, SOURCE, main, output, prefix, refusal_of, run
from agent.rights_test import EDGE, KEY, SECRET, WithUsers
from agent.service import Service
from auth import judge_doors
from harness.waiting import PATIENCE, eventually
from tls.manual import FUNCTIONS, SET_UP

LATEST = prefix(policy="latest")


def report(*names: str, **fields) -> dict:
    return {"client_id": "1", "name": "probe", "prefixes": [{"prefix": name.encode(), **fields} for name in names]}


def check_in(*names: str, field: str = "mirrors") -> dict:
    return {"name": "probe", field: [{"id": 1, "prefix": name.encode()} for name in names]}


class Reports(WithUsers):
    def setUp(self) -> None:
        super().setUp()
        self.start_store_with_users()

    def ctl(self, *words: str):
        return run("holdfastctl", f"--timeout={PATIENCE}s", "--endpoints", self.member.client, "--user=root:password of root", *words)

    def names(self) -> list[str]:
        return [client.report.name for client in self.store.ask("Clients").body.clients]

    def assert_service_is_visible(self, agent, **settings) -> None:
        socket = agent.listen(address=f"unix://{self.folder}/agent.sock", **settings.pop("listener", {}))
        agent.start().await_store()
        service = Service(self, BUILD, SOURCE, name="shop", endpoints=[socket], prefixes=[LATEST],
                          disk_dir=str(self.folder / "shop"), **settings).start()
        eventually(lambda: {"shop", agent.settings["name"]} <= set(self.names()))
        self.assertIn("shop", self.ctl("clients").stdout)
        self.assertRegex(self.ctl("doctor").stdout, "shop .*would serve /config/")
        done = self.ctl("put", "--wait-served", KEY, "2")
        self.assertEqual((done.returncode, service.local(KEY)["value"]), (0, "2"), done)
        self.assertIn("served by 2 of 2", done.stdout + done.stderr)

        self.ctl("rule", "set", "/config/", "--staged", "--steps=all", "--step-time=1h").check_returncode()
        self.ctl("put", "--staged", "--no-wait", KEY, "on trial").check_returncode()
        eventually(lambda: service.local(KEY)["value"] == "on trial")
        eventually(lambda: "served by 2 of 2 mirrors" in self.ctl("rollout", "status").stdout)
        self.assertEqual(self.store.get(KEY).value, "2")
        service.kill()
        eventually(lambda: "shop" not in self.names())
        self.assertEqual(agent.warnings(), [])

    def test_behind_an_agent_with_a_password(self) -> None:
        self.assert_service_is_visible(self.new_agent(LATEST, credentials=EDGE))

    def test_behind_an_agent_with_a_certificate(self) -> None:
        output("sh", "-ec", FUNCTIONS + "".join(SET_UP[2:5]).replace("alice", "edge"), cwd=self.folder)
        secure = "https://" + self.address()
        self.member.stop()
        self.member.flags += [f"--listen-client-urls=http://{self.member.client},{secure}", "--client-cert-auth=true"]
        self.member.flags += [f"--{flag}-file={self.folder}/{name}"
                              for flag, name in (("cert", "a.crt"), ("key", "a.key"), ("trusted-ca", "ca.crt"))]
        self.restart_store()
        files = {"ca_file": "ca.crt", "cert_file": "edge.crt", "key_file": "edge.key"}
        self.assert_service_is_visible(self.new_agent(
            LATEST, endpoints=[secure], tls={field: str(self.folder / name) for field, name in files.items()}))

    def test_with_its_own_login_at_a_listener_that_reads_by_token(self) -> None:
        self.assert_service_is_visible(self.new_agent(LATEST, credentials=EDGE), listener={"readers": "by-token"},
                                       credentials={"user": "alice", "password": "password of alice"})

    def test_the_agent_speaks_only_for_what_the_caller_can_read_from_it(self) -> None:
        agent = self.new_agent(LATEST, prefix("/secrets/", trials=False), credentials=EDGE)
        by_token = agent.listen(readers="by-token")
        agent.start().await_store()
        anybody = agent.client()

        def is_refused(client, method: str, fields: dict) -> bool:
            refusal = refusal_of(lambda: client.ask(method, **fields))
            return refusal.text.startswith("etcdserver: ") if refusal else method == "CheckIn" and bool(client.ask(method, **fields).body.ignored)

        # The agent itself may read /other/, but does not mirror it.
        for names in (["/other/"], ["/config/", "/other/"], ["/"], [""]):
            self.assertTrue(is_refused(anybody, "Report", report(*names)), names)
            self.assertTrue(is_refused(anybody, "CheckIn", check_in(*names)), names)
            self.assertTrue(is_refused(anybody, "CheckIn", check_in(*names, field="hanging")), names)
        self.assertTrue(is_refused(anybody, "Report", report()))
        self.assertTrue(is_refused(anybody, "Report", report("/config/", live_keys=[{"key": b"/other/k"}])))
        self.assertTrue(is_refused(anybody, "CheckIn", check_in("/secrets/")), "it gets no proposed values of this prefix")
        for client in (agent.client(address=by_token), agent.client("made up")):
            self.assertTrue(is_refused(client, "Report", report("/config/")))
            self.assertTrue(is_refused(client, "CheckIn", check_in("/config/")))
        self.assertTrue(is_refused(agent.client(self.login("bob"), by_token), "CheckIn", check_in("/config/")))
        self.assertTrue(is_refused(anybody, "Clients", {}))
        self.assertNotIn("probe", self.names())

        self.assertFalse(is_refused(anybody, "CheckIn", check_in("/config/", "/config/part/")))
        anybody.ask("Report", **report("/config/part/", SECRET))
        self.assertIn("probe", self.names())

    def test_without_auth_any_prefix_is_reported(self) -> None:
        self.store.ask("AuthDisable")
        self.agent(LATEST).client().ask("Report", **report("/config/", "/other/"))
        self.assertIn("probe", self.names())


if __name__ == "__main__":
    judge_doors.PROTOS += ("holdfast/rollouts",)
    main()
