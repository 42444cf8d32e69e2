#!/usr/bin/env python3
"""Runs the examples of a page in the printed order. README.md describes the directives.

examples_test.py BUILD_DIR PAGE
"""

import subprocess
import sys
import tempfile
from pathlib import Path

import lab
from page import ROOT, PageError, Step, scenes

SKIPPED = 77
GUNICORN = Path("/usr/lib/python3/dist-packages/gunicorn")
MEMBER = """cat > /etc/holdfast/holdfastd.toml <<END
data-dir = "/var/lib/holdfast/data"
name = "{name}"
listen-client-urls = "http://{address}:2379,http://127.0.0.1:2379"
advertise-client-urls = "http://{address}:2379"
listen-peer-urls = "http://{address}:2380"
initial-cluster = "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380"
initial-cluster-token = "prod-1"
END
systemctl enable --now holdfastd"""
READY = "eventually curl -fs http://127.0.0.1:2379/readyz"
# Sets up a checkout in which everything is already built.
CHECKOUT = """cp -r $SOURCE/dev $SOURCE/deps .; mkdir build; ln -s $BUILD/bin build/bin
echo 'build holdfastd holdfastctl holdfast-agent: phony' > build/build.ninja"""
# For each state that runs the production recipe, the heading at which it stops, if there is one.
RECIPE_ENDS = {"production": "Add a service", "site-agents": None}


def preparation(given: str) -> list[Step]:
    if given == "nothing":
        return []
    if given == "checkout":
        return [Step(0, CHECKOUT)]
    if given == "member":
        return [Step(0, "systemctl enable --now holdfastd"), Step(0, READY)]
    if given == "library":
        return [Step(0, "cp -r /run/lab/library/. /usr/local"), *preparation("member")]
    if given == "cluster":
        return [*(Step(0, MEMBER.format(name=name, address=f"10.0.0.{number}"), name)
                  for number, name in enumerate("abc", 1)),
                *(Step(0, READY, name) for name in "abc"),
                Step(0, "published() { [ $(holdfastctl member list | grep -c :2379) = 3 ]; }; "
                        "eventually published")]
    if given in RECIPE_ENDS:
        recipe = (ROOT / "docs/run/production.md").read_text("utf-8")
        if heading := RECIPE_ENDS[given]:
            recipe = recipe[:recipe.index(f"\n## {heading}\n")]
        return scenes(recipe)[0].steps
    raise PageError(f"'given: {given}' is unknown")


def run_scene(build: Path, page: Path, number: int, directory: Path) -> int:
    scene = scenes(page.read_text("utf-8"))[number]
    machines = lab.Lab(directory, build)
    if scene.given == "library":
        subprocess.run(["cmake", "--install", build, "--component", "holdfast_client", "--prefix",
                        directory / "library"], stdout=subprocess.DEVNULL, check=True)
    try:
        for step in preparation(scene.given) + scene.steps:
            machines.run(step)
    except lab.ExampleFailed as failure:
        print(f"{machines.journals()}FAIL: {page}, {failure}")
        return 1
    print(f"{page.name}: given {scene.given}, {len(scene.steps)} commands passed")
    return 0


def main() -> int:
    build, page = Path(sys.argv[1]).resolve(), ROOT / sys.argv[2]
    if len(sys.argv) > 3:  # The loop below has started this process in its own namespaces.
        return run_scene(build, page, int(sys.argv[3]), Path(sys.argv[4]))
    states = [scene.given for scene in scenes(page.read_text("utf-8"))]
    if not states:
        print(f"FAIL: {page} has no example to run")
        return 1
    if "library" in states and (build / "environment.yml").exists():
        print("skipped: the lab has the system's compiler and libraries, not conda's")
        return SKIPPED
    if why := lab.why_impossible():
        print(f"skipped: {why}")
        return SKIPPED
    workers = build / "tools/workers/installed"
    if "$BUILD/tools/workers" in page.read_text("utf-8") and not workers.exists():
        print("skipped: it needs the npm packages of `./dev setup`")
        return SKIPPED
    if "/usr/sbin/nginx" in page.read_text("utf-8") and not Path("/usr/sbin/nginx").exists():
        print("skipped: it needs nginx")
        return SKIPPED
    if "python3 -m gunicorn" in page.read_text("utf-8") and not GUNICORN.exists():
        print("skipped: it needs python3-gunicorn")
        return SKIPPED
    for number in range(len(states)):
        with tempfile.TemporaryDirectory() as directory:
            if subprocess.call([*lab.NAMESPACES, sys.executable, "-B", __file__, build, page,
                                str(number), directory]):
                return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
