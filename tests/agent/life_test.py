#!/usr/bin/python3
"""Tests the agent's check commands, configuration file, crashes and graceful reload.

The rules are R6 and H1 to H4 of docs/internals/agent.md.

life_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd, holdfastctl)
"""

import codecs
import concurrent.futures
import contextlib
import json
import os
import re
import select
import stat
import threading
from pathlib import Path

from agent.agents import (AGENT, GUARDS, NO_GUARDS, SOURCE, AgentTest, Loops, await_result, holdfastctl,
                          main, output, prefix, run)
from agent.calls import Client, Refusal, fetch, get_op, put_op, span
from agent.watch_model import History
from harness.waiting import PATIENCE, eventually

KEY = "/config/k"
COULD_NOT_START, BAD_CONFIG = 1, 2


def open_if_it_has_a_reader(fifo: Path) -> int | None:
    with contextlib.suppress(OSError):
        return os.open(fifo, os.O_WRONLY | os.O_NONBLOCK)
    return None


class WithStore(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()
        self.first = self.store.put(KEY, "good")

    def clients(self) -> str:
        return holdfastctl("--endpoints", self.member.client, "clients")


class Checks(WithStore):
    def test_a_check_gets_the_snapshot_as_export_prints_it(self) -> None:
        check = self.script("check", 'cat >"$1.part"; echo "$HOLDFAST_CHECK_PREFIX $2" >"$1.words"; mv "$1.part" "$1"')
        given = self.folder / "given"
        agent = self.agent(prefix(check=[check, str(given), "two words"], **NO_GUARDS))
        client = agent.client()
        revision = self.store.ask("Put", key=b"/config/\xff\n", value=self.random.randbytes(200_000)).revision
        eventually(lambda: client.local(KEY).revision == revision)
        agent.await_disk(revision)
        self.assertTrue(given.read_text() == holdfastctl("cache", "export", agent.disk))
        self.assertEqual(given.with_suffix(".words").read_text(), "/config/ two words\n")

    def test_a_check_need_not_read_its_input(self) -> None:
        self.store.put("/config/large", "x" * 1_000_000)
        self.assertEqual(self.agent(prefix(check=["/bin/true"])).client().local(KEY).value, "good")

    def test_a_read_waits_for_a_slow_check(self) -> None:
        client = self.agent(prefix(check=[self.script("check", "if grep -q bmV3; then sleep 1.5; fi")])).client()
        self.store.put(KEY, "new")  # In base64, this is bmV3.
        response = client.get(KEY)
        self.assertEqual((response.value, response.consistency), ("new", "linearizable"))

    def test_the_check_of_the_manual(self) -> None:
        check = Path(self.script("check", ""))
        check.write_text(re.search(r"(?s)```python\n(.*?)```", (SOURCE / "docs/use/agent.md").read_text("utf-8"))[1])
        self.store.put("/config/pool-size", "200")
        agent = self.agent(prefix(check=[str(check)]))
        self.store.put("/config/pool-size", "many")
        agent.await_log("rejected.*pool-size must be a whole number")
        self.assertEqual(agent.client().get("/config/pool-size").value, "200")

    def test_a_rejected_update_is_never_served(self) -> None:
        self.store.put("/strict/k", "good")
        check = self.rejecting_check()
        agent = self.agent(prefix(check=check), prefix("/strict/", check=check, linearizable="strict"))
        client = agent.client()
        watch = agent.library().watch("/config/")
        bad = self.store.put_all({KEY: "bad", "/config/with-it": "1", "/strict/k": "bad"})
        for name in ("/config/", "/strict/"):
            agent.await_log(f"rejected.*no bad values in {name}")
            eventually(lambda: client.local(name).consistency == "held")
        for response in (client.get("/config/"), client.range_stream(**span("/config/"))):
            self.assertEqual((response.values, response.consistency), ({KEY: "good"}, "held"))
            self.assertLess(response.revision, bad)
        response = client.ask("Txn", success=[get_op(KEY)])
        self.assertEqual((response.body.responses[0].response_range.kvs[0].value, response.consistency), (b"good", "held"))
        with self.refused("FAILED_PRECONDITION"):
            client.get("/strict/k")
        self.assertIn("no bad values in /config/", output(AGENT, "--config", agent.file, "--dump"))
        listed = await_result(lambda: re.search(rf"agent-1 \(\d+ callers\).*/config/.* {bad} \((.*)\)", self.clients()))
        self.assertIn("no bad values in /config/", listed[1])
        self.assertNotIn("second line", listed[1])

        self.store.put(KEY, "mended")
        self.assertGreater(watch.canceled().compact_revision, bad)
        self.assertEqual(client.local("/config/").values, {KEY: "mended", "/config/with-it": "1"})
        for start in (self.first, bad):
            watch.ask(KEY, start_revision=start)
            self.assertGreater(watch.canceled().compact_revision, bad)

    def test_a_linearizable_read_never_misses_a_write_through_the_agent(self) -> None:
        agent = self.agent(prefix(**GUARDS))
        agent.await_disk(self.first)
        client = agent.client()
        client.put("/config/large", "x" * 5000)
        for _ in range(2):
            with self.refused("FAILED_PRECONDITION", "holdfast: these keys were written through"):
                client.get("/config/large")
            self.assertEqual(client.get(KEY).value, "good")
            self.assertEqual(client.local("/config/").values, {KEY: "good"})
            agent.kill()
            client = agent.start().client()
        holdfastctl("--endpoints", self.member.client, "accept", "/config/")
        eventually(lambda: "/config/large" in client.local("/config/").values)
        self.kill_store()
        self.assertEqual(client.get("/config/large").value, "x" * 5000)

    def test_a_rejected_update_stays_rejected_after_a_kill(self) -> None:
        agent = self.agent(prefix(check=self.rejecting_check()))
        agent.await_disk(self.first)
        self.store.put(KEY, "bad")
        agent.await_log("rejected")
        agent.kill()
        client = agent.start().client()

        def held() -> bool:
            response = client.get(KEY)
            self.assertEqual(response.value, "good")
            return response.consistency == "held"

        eventually(held)

    def test_what_was_never_accepted_is_not_fetched_from_a_member(self) -> None:
        self.store.put(KEY, "bad")
        agent = self.new_agent(prefix(check=self.rejecting_check())).start()
        client = agent.client()
        agent.await_log("rejected")
        await_result(lambda: client.get("/other"))
        for read in (client.get, client.local):
            with self.refused("FAILED_PRECONDITION"):
                read(KEY)
        self.assertEqual(fetch(agent.address, "/readyz").status, 503)
        self.store.put(KEY, "mended")
        self.assertEqual(await_result(lambda: client.get(KEY)).value, "mended")

    def test_a_check_that_hangs_is_killed_with_its_children_and_tried_again(self) -> None:
        def read_from_child() -> bytes | None:
            select.select([reader], [], [], PATIENCE)
            return reader.read(1)

        alive, hang = self.folder / "alive", self.folder / "hang"
        os.mkfifo(alive)
        reader = self.enterContext(open(os.open(alive, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0))
        check = self.script("check", f"rm {hang} || exit 0; (echo; exec sleep {2 * PATIENCE}) >{alive} & wait")
        agent = self.agent(prefix(check=[check]))
        client = agent.client()
        watch = client.watch(KEY)
        hang.touch()
        revision = self.store.put(KEY, "slow")
        self.assertEqual(read_from_child(), b"\n")
        response = client.get(KEY)
        if response.value != "good":
            self.assertEqual(reader.read(1), b"", "served while its check still runs")
        self.assertEqual(read_from_child(), b"", "the end of the file, when nobody has it open any more")
        agent.await_log("rejected")
        self.assertEqual(watch.events(revision), [(revision, KEY, "slow")])

    def test_a_check_that_cannot_start_rejects_the_update(self) -> None:
        check = Path(self.script("check", "true"))
        agent = self.agent(prefix(check=[str(check)]))
        client = agent.client()
        away = check.rename(self.folder / "away")
        self.store.put(KEY, "new")
        agent.await_log("rejected.*" + re.escape(str(check)))
        self.assertEqual(client.get(KEY).value, "good")
        away.rename(check)
        eventually(lambda: client.get(KEY).value == "new")

    def test_only_an_explicit_rejection_keeps_the_disk_cache_from_being_served(self) -> None:
        agent = self.agent(prefix(check=[self.script("check", "true")]))
        agent.stop()
        self.kill_store()
        Path(self.script("check", "")).write_text("#!/no/such/interpreter\n")
        self.assertEqual(agent.start().client().get(KEY).value, "good")
        agent.stop()
        self.script("check", "exit 1")
        with self.refused("FAILED_PRECONDITION"):
            agent.start().client().get(KEY)

    def test_a_guard_rejects_an_update_until_its_limit_is_raised(self) -> None:
        values = {f"/config/many/{number}": "1" for number in range(20)}
        self.store.put_all(values)
        agent = self.agent(prefix(**GUARDS))
        client = agent.client()
        self.store.delete("/config/many/")
        eventually(lambda: client.local(KEY).consistency == "held")
        response = client.get("/config/many/")
        self.assertEqual((response.values, response.consistency), (values, "held"))
        agent.settings["prefixes"] = [prefix(hold_if_deletes=1)]
        agent.write()
        agent.reload()
        eventually(lambda: client.local("/config/").values == {KEY: "good"})

    def test_accept_lets_an_update_past_the_guards_of_an_agent_and_of_chained_mirrors(self) -> None:
        self.store.put_all({f"/config/many/{number}": "1" for number in range(20)})
        agent, ignoring = self.agent(prefix(**GUARDS)), self.agent(prefix(**GUARDS, ignore_accept=True))
        # This agent's mirror is the one that the client library uses.
        chained = self.agent(prefix(**GUARDS), endpoints=[agent.address])
        self.store.delete("/config/many/")
        agent.await_log("`holdfastctl accept /config/`")
        ignoring.await_log("is rejected")
        holdfastctl("--endpoints", self.member.client, "accept", "/config/", "--why", "they are retired")
        for client in agent.client(), chained.client():
            eventually(lambda: client.local("/config/").values == {KEY: "good"})
        self.assertEqual(ignoring.client().local(KEY).consistency, "held")

    def test_a_chained_mirror_that_was_away_judges_each_deletion(self) -> None:
        kept = {f"/config/many/{number}": "1" for number in range(20)}
        gone = {f"/config/old/{number}": "1" for number in range(20)}
        self.store.put_all(kept | gone)
        agent = self.agent()
        chained = self.agent(prefix(**GUARDS), endpoints=[agent.address])

        def delete_while_it_is_away(*keys: str) -> None:
            chained.stop()
            for key in keys:
                agent.client().delete(key)
            for number in range(20):
                self.store.put("/elsewhere", str(number))
            chained.start()

        delete_while_it_is_away(*gone)
        eventually(lambda: chained.client().local("/config/").values == {KEY: "good", **kept})
        delete_while_it_is_away("/config/many/")
        chained.await_log("it deletes 20 of 21 keys")
        self.assertEqual(chained.client().local("/config/many/").values, kept)


class ConfigFile(AgentTest):
    def text(self, more: str = "") -> str:
        return ('{ // what a comment says is "nothing": {\n'
                f'  "endpoints": ["{self.unused_address}"],\n'
                f'  "listen": [{{"address": "{self.address()}", "readers": "anybody"}}], /* nor this */\n'
                f'  "disk_dir": "{self.folder}/copies",\n'
                f'  {more}\n'
                '  "prefixes": [{"prefix": "/config//*/"}] }\n')

    def setUp(self) -> None:
        super().setUp()
        self.file, self.unused_address = self.folder / "agent.json", self.address()

    def config_error(self, content: str | bytes, *flags: str) -> str:
        self.file.write_bytes(content if isinstance(content, bytes) else content.encode())
        done = run(AGENT, "--config", self.file, *flags)
        self.assertEqual(done.returncode, BAD_CONFIG, done)
        return done.stderr

    def test_a_wrong_field_is_named_with_its_line(self) -> None:
        for content, field, line in ((self.text('"endpionts": [],'), "endpionts", 5),
                                     (self.text('"disk_dir": "again",'), "disk_dir", 5),
                                     (self.text().replace('/"}] }', '/",\n"polcy": "fail-static"}] }'), "polcy", 7),
                                     (self.text().replace('/"}] }', '/",\n\n"prefix": "/b/"}] }'), "prefix", 8),
                                     (self.text().replace('"address"', '"reader": "by-token", "address"'), "reader", 3),
                                     (self.text('"endpionts": [],').replace("\n", "\r\n"), "endpionts", 5)):
            for flags in ((), ("--check-config",)):
                with self.subTest(field, flags=flags):
                    config_error = self.config_error(content, *flags)
                    self.assertIn(field, config_error)
                    self.assertRegex(config_error, rf"(line |json:){line}\b")

    def test_meaningless_or_unusable_settings_are_rejected(self) -> None:
        def with_prefix_fields(fields: str) -> str:
            return self.text().replace('{"prefix"', "{" + fields + ', "prefix"')

        def with_listener(fields: str) -> str:
            return re.sub(r'\{"address".*?\}', "{" + fields + "}", self.text())

        for content, words in ((with_prefix_fields('"probation": "1s"'), "probation"),
                               (with_prefix_fields('"startup_wait": "1s"'), "startup_wait"),
                               (self.text('"handle_termination": true,'), "handle_termination"),
                               (self.text('"progress_notify_interval": "99ms",'), "progress_notify_interval"),
                               (with_prefix_fields('"linearizable": "perhaps"'), "linearizable"),
                               (with_prefix_fields(f'"check": ["{self.folder}/no-program"]'), "no-program"),
                               (self.text(f'"credentials": {{"user": "u", "password_file": "{self.folder}/no-word"}},'),
                                "no-word"),
                               (self.text(f'"tls": {{"ca_file": "{self.folder}/no-ca"}},')
                                .replace(self.unused_address, "https://" + self.unused_address), "no-ca"),
                               (with_listener('"address": "0.0.0.0:2379"'), "loopback"),
                               (with_listener(f'"address": "{self.unused_address}", "allow_users": ["root"]'), "allow_users"),
                               (self.text()[:-3], "agent.json"), ("", "agent.json"), ("[]", "agent.json"),
                               (self.text(" " * (4 << 20)), "agent.json")):
            with self.subTest(words):
                self.assertIn(words, self.config_error(content, "--check-config"))
        self.assertEqual(run(AGENT, "--config", self.folder / "none.json").returncode, BAD_CONFIG)
        self.assertEqual(run(AGENT, "--config", self.file, "--no-such-flag").returncode, BAD_CONFIG)

    def test_an_agent_that_logs_in_opens_no_port_without_readers(self) -> None:
        content = self.text('"credentials": {"token": "secret"},').replace(', "readers": "anybody"', "")
        for flags in (), ("--check-config",):
            self.assertIn("listen[0].readers is missing", self.config_error(content, *flags))

    def test_a_file_from_windows(self) -> None:
        self.file.write_bytes(codecs.BOM_UTF8 + self.text().replace("\n", "\r\n").encode())
        output(AGENT, "--config", self.file, "--check-config")
        for encoding in ("utf-16", "utf-16-le", "utf-16-be"):
            with self.subTest(encoding):
                self.assertRegex(self.config_error(self.text().encode(encoding), "--check-config"), "UTF-(8|16)")

    def test_check_config_asks_no_server_and_disturbs_no_agent(self) -> None:
        self.start_store()
        line = self.line()
        agent = self.new_agent(through=line)
        output(AGENT, "--config", agent.file, "--check-config")
        self.assertEqual((line.connections, agent.disk.exists()), ([], False))
        agent.start().await_store()
        output(AGENT, "--config", agent.file, "--check-config")
        agent.stop()

    def test_dump_shows_no_secret(self) -> None:
        self.start_store()
        secret, file = "open-sesame-4711", self.folder / "secret"
        file.write_text(secret)
        for credentials in ({"user": "edge-7", "password": secret}, {"user": "edge-7", "password_file": str(file)},
                            {"token": secret}):
            agent = self.new_agent(credentials=credentials)
            alone = run(AGENT, "--config", agent.file, "--dump")
            agent.start().await_store()
            while_running = output(AGENT, "--config", agent.file, "--dump")
            for text in (alone.stdout, while_running):
                self.assertIn("/config/", text)
                self.assertIn(agent.address, text)
            self.assertGreater(len(while_running), len(alone.stdout))
            for text in (alone.stdout, alone.stderr, while_running, agent.log, fetch(agent.address, "/metrics").text):
                self.assertNotIn(secret, text)
            agent.kill()


class Crashes(WithStore):
    def test_a_directory_and_a_socket_have_one_agent(self) -> None:
        first = self.new_agent()
        unix = first.listen(address=f"unix:{self.folder}/agent.sock", mode="0600")
        first.start().await_store()
        self.assertEqual(stat.S_IMODE((self.folder / "agent.sock").stat().st_mode), 0o600)
        second = self.new_agent(disk_dir=str(first.disk))
        for _ in range(2):
            done = run(AGENT, "--config", second.file)
            self.assertEqual(done.returncode, COULD_NOT_START, done)
            self.assertRegex(done.stderr, rf"\b{first.pid}\b")
            first.reload()
            first.await_predecessors()
        for address in (first.address, unix):
            done = run(AGENT, "--config", self.new_agent(listen=[{"address": address}]).file)
            self.assertEqual(done.returncode, COULD_NOT_START, done)
            self.assertEqual(first.client(address=address).local(KEY).value, "good")
        first.kill()
        second.listen(address=unix)
        self.assertEqual(second.start().client(address=unix).local(KEY).value, "good")

    def test_kill_at_any_instant(self) -> None:
        self.store.delete(KEY)
        history, line = History(self.store, self.random), self.line()
        agent = self.new_agent(prefix(**NO_GUARDS), through=line)
        for _ in range(5):
            wanted = history.write({"/config/round": str(history.revision)})
            with Loops(history.write_something) as writer:
                agent.start().await_disk(wanted)
                writer.await_progress(self.random.randrange(150))
                on_disk = agent.revision_on_disk()
                agent.kill()
            line.cut()
            response = agent.start().client().get("/config/")
            self.assertGreaterEqual(response.revision, on_disk, "however young: there is no probation")
            self.assertEqual((response.values, response.source), (history.state("/config/", response.revision), "disk"))
            holdfastctl("cache", "verify", agent.disk)
            agent.kill()
            line.restore_connectivity()
        client = agent.start().client()
        eventually(lambda: client.local("/config/").values == history.state("/config/", history.revision))

    def test_a_stop_leaves_the_newest_data_on_disk(self) -> None:
        agent = self.agent()
        client = agent.client()
        for value in "abc":
            self.store.put(KEY, value)
            eventually(lambda: client.local(KEY).value == value)
        agent.stop()
        self.kill_store()
        self.assertEqual(agent.start().client().get(KEY).value, "c")


class GracefulReload(WithStore):
    def test_no_call_fails_under_load(self) -> None:
        agent = self.new_agent()
        unix = agent.listen(address=f"unix:{self.folder}/agent.sock")
        agent.start().await_store()
        written, served, before_the_reload, writer = [self.first], [0], 0, agent.client()

        def reader(address: str, serializable: bool):
            client = agent.client(address=address)

            def read() -> None:
                acknowledged, minimum = written[-1], before_the_reload
                response = client.get(KEY, serializable=serializable)
                revision = response.body.kvs[0].mod_revision
                self.assertGreaterEqual(revision, minimum if response.consistency == "stale" else acknowledged)
                if response.from_mirror:
                    served.append(revision)
            return read

        def read_on_a_new_connection() -> None:
            with contextlib.closing(Client(agent.address)) as client:
                self.assertTrue(client.local(KEY).from_mirror)

        with Loops(lambda: written.append(writer.put(KEY, "load")), read_on_a_new_connection, reader(agent.address, True),
                   reader(agent.address, False), reader(unix, True)) as load:
            for _ in range(2):
                load.await_progress(20)
                before_the_reload = max(served)
                agent.reload()
                agent.await_predecessors()
            load.await_progress(20)
        self.assertEqual(self.store.get(KEY).body.kvs[0].version, len(written))

    def test_the_new_process_serves_nothing_older_than_the_old_one_served(self) -> None:
        relay, waiting = self.relay(), self.folder / "waiting"
        agent = self.new_agent(through=relay)
        agent.install(AGENT)
        agent.start().await_store()
        agent.install(self.script("slow", f'read -r word <{waiting}; exec {AGENT} "$@"'))
        os.mkfifo(waiting)
        loads = relay.hold("Load")

        def read() -> str:
            with contextlib.closing(Client(agent.address)) as client:
                return client.local(KEY).value

        with concurrent.futures.ThreadPoolExecutor() as pool:
            reloaded = pool.submit(agent.reload)
            with open(await_result(lambda: open_if_it_has_a_reader(waiting)), "w") as fifo_writer:
                self.store.put(KEY, "meanwhile")
                eventually(lambda: read() == "meanwhile")
                fifo_writer.write("go on\n")
            with Loops(lambda: self.assertEqual(read(), "meanwhile")) as reads:
                reads.until(loads.reached.is_set)
                reads.await_progress(20)
                loads.open()
                reloaded.result()
                reads.await_progress(20)

    def test_a_call_in_flight_is_finished_by_the_old_process(self) -> None:
        agent = self.agent()
        held = self.store.ask("Lock", name=b"/locks/a", lease=self.store.lease()).body.key
        lease = self.store.lease()
        waiter = agent.client().begin("Lock", name=b"/locks/a", lease=lease)
        eventually(lambda: self.store.get("/locks/").body.count == 2)
        agent.reload()
        self.store.ask("Unlock", key=held)
        self.assertEqual(waiter().body.key, b"/locks/a/%x" % lease)
        agent.await_predecessors()

    def test_a_new_prefix_and_a_new_listener(self) -> None:
        self.store.put_all({"/flags/k": "1", "/gone/k": "2"})
        agent = self.agent(prefix(), prefix("/gone/"))
        client = agent.client()
        self.assertEqual([client.local(key).from_mirror for key in ("/flags/k", "/gone/k")], [False, True])
        agent.settings["prefixes"] = [prefix(), prefix("/flags/")]
        added = agent.listen()
        agent.reload()
        agent.await_predecessors()
        self.assertEqual(fetch(agent.address, "/readyz").status, 200)
        agent.await_store()
        self.assertEqual([client.local(key).from_mirror for key in ("/flags/k", "/gone/k")], [True, False])
        self.kill_store()
        self.assertEqual(agent.client(address=added).get("/flags/k").value, "1")

    def test_a_reload_fails_if_it_gets_no_data_for_an_added_prefix(self) -> None:
        self.store.put("/flags/k", "bad")
        agent = self.agent()
        agent.settings["prefixes"].append(prefix("/flags/", check=self.rejecting_check()))
        agent.write()
        self.assertRegex(agent.try_reload(), "data of /flags/: .*no bad values")
        self.store.put("/flags/k", "good")
        self.kill_store()
        self.assertRegex(agent.try_reload(), "data of /flags/: .*neither from the disk cache nor")
        self.assertEqual(fetch(agent.address, "/readyz").status, 200)
        self.assertEqual(agent.client().local(KEY).value, "good")

    def test_in_an_outage_with_a_watch(self) -> None:
        agent = self.agent()
        client = agent.client()
        watch = client.watch(KEY)
        events = [(self.store.put(KEY, value), KEY, value) for value in "abc"]
        self.assertEqual(watch.events(events[-1][0]), events)
        self.kill_store()
        agent.settings["prefixes"].append(prefix("/unknown/", defaults={"/unknown/k": "1"}))
        agent.write()
        with Loops(lambda: self.assertEqual(client.get(KEY).value, "c")) as reads:
            agent.reload()
            with self.refused("UNAVAILABLE"):
                watch.next()
            agent.await_predecessors()
            reads.await_progress(5)
        self.assertEqual(client.watch(KEY, start_revision=events[0][0]).events(events[-1][0]), events)

    def test_updates_received_under_an_override_are_not_lost_in_an_outage(self) -> None:
        agent = self.agent()
        client = agent.client()
        agent.override("--put", "/config/forced=1", "--note", "a")
        eventually(lambda: client.local("/config/forced").value == "1")
        self.store.put(KEY, "newest")
        eventually(lambda: client.local(KEY).value == "newest")
        self.kill_store()
        agent.reload()
        self.assertEqual(agent.client().local("/config/").values, {"/config/forced": "1", KEY: "newest"})

    def test_a_reload_in_an_outage_fails_if_only_the_memory_has_the_data(self) -> None:
        agent = self.agent(prefix(memory_only=True))
        self.store.put(KEY, "newest")
        eventually(lambda: agent.client().local(KEY).value == "newest")
        self.kill_store()
        self.assertIn("neither from the disk cache nor from the store", agent.try_reload())
        self.assertEqual(agent.client().local(KEY).value, "newest")

    def test_a_reload_to_a_wider_or_narrower_prefix_needs_its_data(self) -> None:
        agent = self.agent(prefix("/conf"))
        self.store.put(KEY, "newest")
        eventually(lambda: agent.client().local(KEY).value == "newest")
        agent.file.write_text(json.dumps({**agent.settings, "prefixes": [prefix("/config/")]}))
        agent.reload()
        agent.await_predecessors()
        self.kill_store()
        for name in "/c", KEY:
            agent.file.write_text(json.dumps({**agent.settings, "prefixes": [prefix(name)]}))
            self.assertIn(f"could not serve the current data of {name}:", agent.try_reload())
            self.assertEqual(agent.client().local(KEY).value, "newest")

    def test_while_an_update_is_held_back_after_a_reverted_one(self) -> None:
        many = {f"/config/many/{number}": "1" for number in range(20)}
        for settings, bad in (({"check": self.rejecting_check()}, "bad"), (GUARDS, "x" * 9000), ({"max_bytes": 3000}, "x" * 9000)):
            self.store.put_all({**many, KEY: "good"})
            agent = self.agent(prefix(**settings))

            def served() -> int:
                with contextlib.closing(Client(agent.address)) as client:
                    return client.local(KEY).revision

            agent.await_disk(served())
            # The revert advances the served revision, but leaves the records as the disk cache has them.
            agent.await_log(f"revision {self.store.put('/config/new', bad)} is rejected")
            reverted = self.store.delete("/config/new")
            eventually(lambda: served() >= reverted and "rejected" not in fetch(agent.address, "/readyz").text)
            agent.await_log(f"revision {self.store.put('/config/new', bad)} is rejected")
            for _ in range(2):
                agent.reload()
                agent.await_predecessors()
                self.assertGreaterEqual(served(), reverted)
                eventually(lambda: "is rejected" in fetch(agent.address, "/readyz").text)
            agent.stop()
            self.store.delete("/config/new")

    def test_a_reload_that_fails_changes_nothing(self) -> None:
        agent = self.new_agent()
        agent.install(AGENT)
        client = agent.start().await_store().client()
        watch, good = client.watch(KEY), agent.file.read_text()

        def changed(**settings) -> str:
            return json.dumps({**agent.settings, **settings})

        taken = [*agent.settings["listen"], {"address": self.member.client}]
        for text, program, reason in ((changed(surprise=1), AGENT, "surprise"), (good[:-5], AGENT, "."),
                                      (changed(prefixes=[prefix(check=["/bin/false"])]), AGENT, "."),
                                      (changed(listen=taken), AGENT, "."),
                                      (good, "/bin/false", "."), (good, "/bin/true", "."),
                                      (good, self.folder / "nothing", "program")):
            agent.file.write_text(text)
            agent.install(program)
            self.assertRegex(agent.try_reload() or "", reason, (text, program))
            revision = client.put(KEY, value := str(self.random.random()))
            self.assertEqual(watch.events(revision), [(revision, KEY, value)])
            self.assertEqual(client.local(KEY).value, value)
        agent.await_disk(revision)
        agent.install(AGENT)
        watch.close()
        agent.reload()
        self.assertEqual(client.local(KEY).value, value)
        agent.stop()


class Locks(WithStore):
    """Tests locks in the riskiest configuration: under a mirrored prefix that keeps leased keys."""

    def test_a_lock_is_never_held_twice_through_two_agents_and_an_outage(self) -> None:
        lines = [self.line(), self.line()]
        agents = [self.agent(prefix("/locks/", leased="keep", **NO_GUARDS), through=line) for line in lines]
        holder, acquisitions = threading.Lock(), []

        def by_service(client: Client, lease: int, key: str) -> bool:
            return client.ask("Lock", name=b"/locks/a", lease=lease).body.key == key.encode()

        def by_recipe(client: Client, lease: int, key: str) -> bool:
            """Takes the lock as Go's concurrency.Mutex does, but polls where that would watch."""
            created = client.ask("Txn", compare=[{"key": key.encode(), "target": "CREATE", "create_revision": 0}],
                                 success=[put_op(key, "", lease=lease), get_op(key)], failure=[get_op(key)])
            mine = created.body.responses[-1].response_range.kvs[0].create_revision
            return not client.get("/locks/a/", max_create_revision=mine - 1, sort_target="CREATE",
                                  sort_order="DESCEND", limit=1).body.kvs

        def contender(agent, take):
            client, lease = agent.client(), self.store.lease()

            def try_to_lock() -> None:
                nonlocal lease
                try:
                    if not take(client, lease, f"/locks/a/{lease:x}"):
                        return
                    self.assertTrue(holder.acquire(blocking=False), "somebody else holds it")
                    oldest = self.store.get("/locks/a/", sort_target="CREATE", limit=1).body.kvs[0].lease
                    acquisitions.append(agent)
                    holder.release()
                    self.assertEqual(oldest, lease)
                except Refusal as refusal:
                    self.assertIn(refusal.code, ("FAILED_PRECONDITION", "DATA_LOSS"), refusal)
                # This stands in for the expiry of a disconnected client's lease.
                self.store.ask("LeaseRevoke", ID=lease)
                lease = self.store.lease()

            return try_to_lock

        def await_acquisitions(*some) -> None:
            since = len(acquisitions)
            contest.until(lambda: all(acquisitions[since:].count(agent) >= 5 for agent in some))

        with Loops(*(contender(agent, take) for agent in agents for take in (by_service, by_recipe))) as contest:
            await_acquisitions(*agents)
            lines[0].cut()
            await_acquisitions(agents[1])
            lines[1].cut()
            contest.await_progress(5)
            for line in lines:
                line.restore_connectivity()
            await_acquisitions(*agents)
            for line in lines:  # This ends the calls that still wait for the lock.
                line.cut()

    def test_a_mirror_that_shows_no_holder_grants_no_lock(self) -> None:
        line = self.line()
        client = self.agent(prefix("/locks/", leased="keep"), through=line).client()
        line.cut()
        lease = self.store.lease()
        self.store.ask("Lock", name=b"/locks/a", lease=self.store.lease())
        self.assertEqual(client.get("/locks/").values, {})
        for attempt in (lambda: client.ask("Lock", name=b"/locks/a", lease=lease),
                        lambda: client.get("/locks/a/", sort_target="CREATE", sort_order="ASCEND", limit=1),
                        lambda: client.get("/locks/a/", max_create_revision=1000),
                        lambda: client.ask("Txn", success=[put_op("/locks/a/1", "")], failure=[get_op("/locks/a/")],
                                           compare=[{**span("/locks/a/"), "result": "GREATER", "version": 0}])):
            with self.refused("FAILED_PRECONDITION"):
                attempt()


if __name__ == "__main__":
    main()
