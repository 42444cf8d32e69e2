"""kubectl.py KUBECTL PODS_DIR ARGS: runs kubectl, except that `exec` enters a pod of nodes.py."""

import argparse
import json
import os
import sys
from pathlib import Path

kubectl, pods, *words = sys.argv[1:]
if words[0] != "exec":
    os.execv(kubectl, [kubectl, *words])
parser = argparse.ArgumentParser()
parser.add_argument("-i", action="store_true")
parser.add_argument("-c", default="*")
parser.add_argument("pod")
end = words.index("--")
options = parser.parse_args(words[1:end])
kind, _, name = options.pod.rpartition("/")
[entry] = Path(pods).glob(f"{name}{'-*' if kind else ''}.*/{options.c}.exec")
if not options.i:
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
command = json.loads(entry.read_text()) + words[end + 1:]
os.execvp(command[0], command)
