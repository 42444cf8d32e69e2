#!/usr/bin/env python3
"""Runs the manual's recovery steps in a random order, with agents, the library and backups.

Each run, called a story, starts three members and takes each step of steps.py once. It checks the
guarantees in model.py against what callers observe. A seed fixes the steps and their variations,
but not the timing of the processes.

    HOLDFAST_SEED=N       The seed of the first story. The next ones have N + 1, N + 2 and so on.
    HOLDFAST_MINUTES=N    Keeps starting new stories for this many minutes.
    HOLDFAST_STEPS=A,B,B  Takes only these steps, each as often as it is named.

The arguments are the build directory and the source directory. Further arguments such as
HOLDFAST_SEED=1 are defaults for these variables. Without a seed, the test uses 1.
"""

import itertools
import os
import sys
import tempfile
import time
from pathlib import Path

# The harness reads the seed when it is imported.
for setting in [argument for argument in sys.argv if argument.startswith("HOLDFAST_")]:
    sys.argv.remove(setting)
    os.environ.setdefault(*setting.split("=", 1))

from agent.agents import AgentTest, main  # noqa: E402
from harness.seed import SEED  # noqa: E402
from recovery.steps import STEPS, Steps  # noqa: E402

CHOSEN = os.environ.get("HOLDFAST_STEPS", "")


def report(world: Steps, seed: int) -> str:
    """Saves all logs, and describes the story that has failed."""
    folder = Path(tempfile.mkdtemp(prefix=f"holdfast-recovery-{seed}-"))
    for machine in world.switch.machines:
        (folder / f"{machine.name}.log").write_text(machine.earlier_logs + machine.log)
    for application in world.applications:
        (folder / f"{application.name}.log").write_text(application.log)
    return "\n".join(["The story:", *world.story, f"The logs are in {folder}.",
                      f"To repeat it, set HOLDFAST_SEED={seed} HOLDFAST_STEPS={CHOSEN}"])


class Recovery(AgentTest):
    def run_story(self, seed: int, names: list[str]) -> None:
        print(f"\nThe story of seed {seed}:", flush=True)
        world = Steps(self, str(seed))
        try:
            with world.traffic:
                order = world.random.sample(names, len(names))
                world.found()
                for name in order:
                    world.take(name)
                world.finish()
        except Exception as error:
            error.add_note(report(world, seed))
            raise

    def test_the_guarantees_hold(self):
        names = CHOSEN.split(",") if CHOSEN else list(STEPS)
        self.assertFalse(set(names) - set(STEPS), f"the steps are {', '.join(STEPS)}")
        end = time.monotonic() + 60 * float(os.environ.get("HOLDFAST_MINUTES", 0))
        for seed in itertools.count(SEED):
            self.run_story(seed, names)
            if time.monotonic() >= end:
                break
            self.doCleanups()
            self.setUp()


if __name__ == "__main__":
    main()
