#!/usr/bin/env python3
"""Random operator actions on three members, with two agents and a chain of backups attached.

The oracle: no member that is healthy, no answer of an agent that is marked linearizable, and no
backup differs from the history that the store has now. One agent runs all the time; the other is
stopped at random and begins from its copy on disk.

Each action runs once, in a random order. HOLDFAST_MINUTES repeats that for so long.
"""

import os
import shutil
import time

from operators import JOIN, NEW, NO_GUARDS, OperatorTest, eventually, health, main, once, prefix, run

KEYS = [f"/config/{number}" for number in range(12)]


class Operator(OperatorTest):
    def write(self, at_least: int = 0) -> None:
        for _ in range(self.random.randint(at_least, 8)):
            key = self.random.choice(KEYS)
            if self.random.random() < 0.25:
                once(lambda: self.store.delete(key))
                self.model.pop(key, None)
            else:
                self.model[key] = str(self.random.random())
                once(lambda: self.store.put(key, self.model[key]))

    def back_up(self) -> None:
        self.ctl("backup", self.backups, "--keep=2")
        self.backed_up = dict(self.model)

    def check(self) -> None:
        for agent in self.agents:
            client = agent.client()

            def current() -> bool:
                answer = client.get("/config/")
                if answer.consistency == "linearizable":
                    self.assertEqual(answer.values, self.model)
                return answer.of_copy and answer.consistency == "linearizable"

            once(current)
            client.close()
        for member in self.members:
            eventually(lambda: health(member) == 200)
            self.assertEqual(self.contents(member), self.model)
        self.back_up()
        self.ctl("backup", "verify", self.backups)
        self.assertEqual(self.restored_contents(self.backups), self.model)

    def replace_self(self, member) -> None:
        member.launch(NEW, JOIN)
        self.supervise(member, JOIN)
        self.await_voters(3)

    def wipe_one(self) -> None:
        member = self.random.choice(self.members)
        member.kill()
        shutil.rmtree(member.data)
        self.replace_self(member)

    def put_one_back(self) -> None:
        member = self.random.choice(self.members)
        member.kill()
        image = self.copy_disk(member)
        member.start()
        self.settle()
        self.ctl("put", KEYS[0], "acknowledged")
        self.model[KEYS[0]] = "acknowledged"
        self.contents(member)
        member.kill()
        self.put_disk_back(member, image)
        shutil.rmtree(image)
        self.replace_self(member)

    def put_all_back(self) -> None:
        images, model = self.snapshot_disks(), dict(self.model)
        self.write(at_least=1)
        self.back_up()
        for agent in self.agents[:1]:
            once(lambda: agent.client().local("/config/").values == self.model)
        self.put_disks_back(images)
        self.model = model
        for image in images:
            shutil.rmtree(image)

    def restore_all(self) -> None:
        self.kill_store()
        for member in self.members:
            shutil.rmtree(member.data)
        self.restore(self.backups, self.members)
        self.revive_store()
        self.model = dict(self.backed_up)

    def force_one(self) -> None:
        everybody, survivor = self.members[:], self.random.choice(self.members)
        old = [member for member in everybody if member is not survivor]
        self.contents(survivor)
        self.kill_store()
        survivor.start(NEW, "--force-new-cluster")
        survivor.await_vote()
        survivor.stop()
        survivor.start()
        survivor.await_vote()
        for member in old:
            member.launch(NEW)
        for member in old:
            self.assertEqual(member.exit_code(), 0, member.log)
        self.members = [survivor]
        for member in old:
            shutil.rmtree(member.data)
            self.ctl("member", "add", member.name, "--peer-urls", member.peer)
            self.members.append(member)
            member.start(NEW, self.everybody(), JOIN)
            self.await_voters(len(self.members))
        self.members = everybody
        self.settle()

    def fill_one_disk(self) -> None:
        member = self.random.choice(self.members)
        member.stop()
        member.start(NEW, "--disk-reserve-bytes=1000000GiB")
        eventually(lambda: all(health(one) == 503 for one in self.members) and
                   "NOSPACE" in self.ctl("alarm", "list"))
        self.assertIn("space exceeded", run("holdfastctl", self.endpoints(), "put", "k", "v").stderr)
        key = self.random.choice(KEYS)
        self.ctl("del", key)
        self.model.pop(key, None)
        self.ctl("compact", "--all")
        member.stop()
        member.start()
        self.settle()
        self.ctl("alarm", "disarm")

    def test_nothing_that_is_healthy_differs(self):
        self.found_store(3)
        self.model, self.backups = {}, self.folder / "backups"
        self.agents = [self.agent(prefix(**NO_GUARDS)) for _ in range(2)]
        self.back_up()
        actions = [self.wipe_one, self.put_one_back, self.put_all_back, self.restore_all,
                   self.force_one, self.fill_one_disk]
        end = time.monotonic() + 60 * float(os.environ.get("HOLDFAST_MINUTES", 0))
        done = 0
        while done == 0 or time.monotonic() < end:
            for action in self.random.sample(actions, len(actions)):
                print(action.__name__, flush=True)
                self.write()
                stopped = self.random.random() < 0.5
                if stopped:
                    self.agents[1].stop()
                action()
                self.store.close()
                self.store = self.client(self.member.client)
                self.write()
                if stopped:
                    self.agents[1].start()
                self.check()
                done += 1
        print(done, "actions")


if __name__ == "__main__":
    main()
