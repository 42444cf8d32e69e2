#!/usr/bin/env python3
"""Runs the `cluster` commands in the manual's lab, on a bad day: interrupted, repeated, mistyped.

routine_test.py BUILD_DIR CASE
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

import lab
from examples_test import SKIPPED, preparation
from page import Step

# `cut_off_at N` makes the Nth call of ssh fail, and `down HOST` every call to that host.
TOOLS = r"""
mkdir ~/bin; PATH=~/bin:$PATH; hash -r
cat > ~/bin/ssh <<'END'
#!/bin/bash
echo >> ~/calls
[ "$(wc -l < ~/calls)" != "$(cat ~/cut)" ] && [[ " $* " != *" $(cat ~/down) "* ]] || exit 255
exec /usr/bin/ssh "$@"
END
chmod +x ~/bin/ssh
cut_off_at() { : > ~/calls; echo $1 > ~/cut; }
down() { echo $1 > ~/down; }
cut_off_at 0; down nobody
fails() {
  local expected=$1 words=$2 code=0 said
  said=$("${@:3}" 2>&1) || code=$?
  echo "$said"
  [ $code = $expected ] && [[ $said == *"$words"* ]]
}
unchanged() {
  local before; before=$(state) && "$@" && [ "$(state)" = "$before" ]
}
state() { find ~/prod -type f | sort | xargs sha256sum; members; }
members() { ctl member list | cut -d, -f3,7 | sort | xargs; }
ctl() { holdfastctl --service-dir ~/prod/clients/root "$@"; }
value() { ctl get /key --print-value-only; }
cluster() { holdfastctl cluster $1 ~/prod "${@:2}"; }
stop_all() { for n in 1 2 3; do ssh 10.0.0.$n systemctl stop holdfastd; done; }
ctl put /key first
"""

# `role STEP` runs a step of the Ansible role for an inventory in which d replaces c.
ROLE_PLAN = {
    "programs": "/usr/bin", "dir": "/root/prod", "services": {}, "renew": False, "renew_days": 90,
    "certificate_days": 730, "wait_seconds": 60,
    "members": {name: {"hosts": [f"10.0.0.{number}"], "settings": {"site": name},
                       "replaces": "c" if name == "d" else None}
                for name, number in (("a", 1), ("b", 2), ("d", 4))},
    "machines": {"d": {"has_data": False, "running": False, "revocations": ""}}}
ROLE = ("role() { python3 -B $SOURCE/deploy/ansible/roles/holdfast/files/admin.py $1 "
        f"<<< '{json.dumps(ROLE_PLAN)}'; }}")

CASES = {
    "replace": """
        unchanged fails 5 'c still runs' cluster replace c d=10.0.0.4
        ssh 10.0.0.3 systemctl stop holdfastd; down 10.0.0.3; eventually ctl put /key second
        unchanged fails 2 'no member named x' cluster replace x d=10.0.0.4
        unchanged fails 2 'needs a new name' cluster replace c c=10.0.0.4
        unchanged fails 2 'needs only' cluster replace c d=10.0.0.3
        unchanged fails 2 'two members have the host' cluster replace c d=10.0.0.1
        unchanged fails 2 'is the name of the member' cluster replace c a=10.0.0.4
        echo 'site = ' >> ~/prod/members/b/holdfastd.toml
        unchanged fails 2 'b/holdfastd.toml: line' cluster replace c d=10.0.0.4
        sed -i '$d' ~/prod/members/b/holdfastd.toml
        cp -a ~/prod ~/before
        cluster replace c d=10.0.0.40
        cluster replace c d=10.0.0.4
        mv ~/prod ~/lost; cp -a ~/before ~/prod  # As if it had only changed the cluster.
        cluster replace c d=10.0.0.4
        cp -a ~/before/members/c ~/prod/members  # As if it had not removed the old member.
        cluster replace c d=10.0.0.4
        unchanged cluster replace c d=10.0.0.4
        cut_off_at 6; fails 3 'failed for d' cluster start
        cluster start
        [ "$(members)" = 'a, voter b, voter d, voter' ]
        unchanged cluster replace c d=10.0.0.4
        ssh 10.0.0.1 grep -q d=https://10.0.0.4:2380 /etc/holdfast/holdfastd.toml
        fails 5 'the directory lacks' holdfastctl cluster add ~/before e=10.0.0.5
        openssl crl -text -in ~/prod/member-ca/revoked.crl | grep 'Serial Number'
    """,
    "role": """
        echo 'site = "c"  # From the inventory.' >> ~/prod/members/c/holdfastd.toml
        unchanged fails 1 'c still runs' role prepare
        ssh 10.0.0.3 systemctl stop holdfastd; eventually ctl put /key second
        cp -a ~/prod ~/before
        role prepare | grep 'd replaces c'
        cp -a ~/before/members/c ~/prod/members; holdfastctl certs client ~/prod root
        role prepare | grep 'd replaces c'  # As if it had been interrupted.
        [ "$(grep site ~/prod/members/d/holdfastd.toml)" = 'site = "d"  # From the inventory.' ]
        install -m 640 -g holdfast ~/prod/members/d/* /etc/holdfast; systemctl start holdfastd
        role record
        [ "$(members)" = 'a, voter b, voter d, voter' ]
        [ -z "$(role prepare; role record)" ]
    """,
    "add": """
        sed -i '$a cache-bytes = "64M"' ~/prod/members/*/holdfastd.toml
        echo 'site = "north"' >> ~/prod/members/a/holdfastd.toml
        cluster add d=10.0.0.4 | grep 'depend on the machine: site'
        grep cache-bytes ~/prod/members/d/holdfastd.toml
        unchanged cluster add d=10.0.0.4
        touch /var/lib/holdfast/member.json; echo 'data-dir = "/var/lib/holdfast"' > ~/line
        sed -i -e '/^data-dir/d' -e "1r $HOME/line" ~/prod/members/d/holdfastd.toml
        fails 5 'a member of another cluster' cluster start
        [ ! -e /etc/holdfast/peer.key ] && [ ! -e ~/.holdfast-upload ]
        rm /var/lib/holdfast/member.json
        echo 'no-such-setting = 1' >> ~/prod/members/d/holdfastd.toml
        fails 5 'the settings are invalid' cluster start --members d
        sed -i '$d' ~/prod/members/d/holdfastd.toml
        cluster start -w json 2>/dev/null | grep -Fx '{"members":["a","b","c","d"]}'
        [ "$(members)" = 'a, voter b, voter c, voter d, voter' ]
        [ "$(stat -c '%a %U %G' /etc/holdfast/peer.key)" = '640 root holdfast' ]
        ssh 10.0.0.1 systemctl stop holdfastd; ssh 10.0.0.2 systemctl stop holdfastd
        fails 3 'nothing was changed' cluster add e=10.0.0.5
        [ ! -e ~/prod/members/e ]
    """,
    "restore": """
        ctl backup ~/prod-backup; at=$(date -u +%FT%T.%3NZ)
        ctl put /key second; ctl backup ~/prod-backup; ctl put /key third
        fails 5 'stop its members first' cluster restore ~/prod-backup --yes
        HOLDFAST_ENDPOINTS=https://127.0.0.1:1 fails 5 'is working' cluster restore ~/prod-backup --yes
        mv ~/prod/clients/root ~/login
        fails 5 'may be working' cluster restore ~/prod-backup --yes
        rm -rf ~/prod/clients/root; mv ~/login ~/prod/clients/root
        [ $(value) = third ]; stop_all
        fails 2 'add --yes' cluster restore ~/prod-backup
        fails 2 'at least 2' cluster restore ~/prod-backup --yes --members a
        fails 2 'neither a directory' cluster restore ~/prod-backups --yes
        for call in 1 2 3 4 5 6; do
        + cut_off_at $call; fails 3 'no member was stopped' cluster restore ~/prod-backup --yes
        + done
        cut_off_at 0; cluster start; [ $(value) = third ]; stop_all
        for call in 7 8 9 10 11 12; do
        + cut_off_at $call; fails 3 'is unfinished' cluster restore ~/prod-backup --yes
        + fails 5 'was interrupted' cluster start
        + done
        cut_off_at 0; cluster restore ~/prod-backup --yes; cluster start
        [ $(value) = second ]
        stop_all; down 10.0.0.3
        cluster restore ~/prod-backup --yes --at $at --members a,b; cluster start --members a,b
        [ $(value) = first ]
        down nobody; ssh 10.0.0.3 mv /var/lib/holdfast/data{,.aside}; cluster start
        [ "$(members)" = 'a, voter b, voter c, voter' ]
        ctl put /key fourth; ctl snapshot save ~/"it's a file"
        for n in 1 2 3; do
        + ssh 10.0.0.$n 'systemctl stop holdfastd; rm -r /var/lib/holdfast/* /etc/holdfast'
        + done
        cluster restore ~/"it's a file" --yes; cluster start
        [ $(value) = fourth ]
    """,
    "mistakes": """
        ctl backup ~/prod-backup; ctl put /key second; stop_all
        suffix=$(cluster restore ~/prod-backup --yes | grep -o '[.]old-.*' | sort -u); cluster start
        ctl put /other written; [ $(value) = first ]
        wrong=$(ctl store list | head -n 1 | cut -d, -f2); stop_all
        for n in 1 2 3; do
        + ssh 10.0.0.$n "cd /var/lib/holdfast && mv -T data data.mistake && mv -T data$suffix data"
        + done
        cluster start; ctl store keep $(ctl store list | head -n 1 | cut -d, -f2) --over $wrong
        [ $(value) = second ]
        holdfastctl service add ~/prod edge --read /config/; stop_all
        said=$(fails 3 'certificate of edge is revoked' holdfastctl service remove ~/prod edge)
        [[ $said != *'nothing was changed'* ]]; cluster start
        holdfastctl service add ~/prod edge --read /config/ |& grep 'certificate of edge is revoked'
        ctl backup ~/prod-backup; stop_all; down 10.0.0.3
        fails 2 'elsewhere instead' holdfastctl certs member ~/prod c=10.0.0.4
        mv ~/prod/members/c ~/old-c; holdfastctl certs member ~/prod c=10.0.0.4
        cluster restore ~/prod-backup --yes; cluster start
        [ $(value) = second ]; ctl member list | grep 10.0.0.4; ctl endpoint health
    """,
    "certificates": """
        for name in edge anna bob; do holdfastctl service add ~/prod $name --read /; done
        ctl user grant-role bob anna; cp -a ~/prod/clients/anna ~/prod/clients/edge ~
        unchanged fails 2 'no user nobody' holdfastctl service remove ~/prod nobody
        unchanged fails 2 'root cannot' holdfastctl service remove ~/prod root
        holdfastctl service remove ~/prod anna 2>&1 | grep 'the role anna stays'
        ctl user delete edge  # As if it had been interrupted.
        holdfastctl service remove ~/prod edge; holdfastctl service remove ~/prod edge
        [ "$(ctl user list | xargs), $(ctl role list | xargs)" = 'bob root, anna bob root' ]
        holdfastctl service add ~/prod edge --read /
        holdfastctl --service-dir ~/prod/clients/edge get /key
        eventually fails 3 revoked holdfastctl --service-dir ~/edge get /key --timeout 1s
        holdfastctl certs revoke ~/prod ~/prod/issued/clients/bob
        unchanged holdfastctl certs renew ~/prod --within 700
        holdfastctl certs renew ~/prod --days 30 2>&1 | grep 'clients/bob is revoked'
        [ $(ls ~/prod/issued/clients/bob | wc -l) = 1 ]
        down 10.0.0.1; fails 3 'failed for a' cluster install
        ssh 10.0.0.3 cat /etc/holdfast/peer.crt | cmp - ~/prod/members/c/peer.crt
    """,
}


def run_case(build, case, directory):
    machines = lab.Lab(directory, build)
    lines = [line.strip() for line in CASES[case].strip().splitlines()]
    commands = "\n".join(lines).replace("\n+ ", "\0").splitlines()  # A plus continues a command.
    steps = [Step(number, command.replace("\0", "\n"), "d")
             for number, command in enumerate([TOOLS, ROLE, *commands])]
    try:
        for step in preparation("production") + steps:
            machines.run(step)
    except lab.ExampleFailed as failure:
        print(f"{machines.journals()}FAIL: {failure}")
        return 1
    return 0


def main():
    build, case = Path(sys.argv[1]).resolve(), sys.argv[2]
    if len(sys.argv) > 3:  # The call below has started this process in its own namespaces.
        return run_case(build, case, Path(sys.argv[3]))
    if why := lab.why_impossible():
        print(f"skipped: {why}")
        return SKIPPED
    with tempfile.TemporaryDirectory() as directory:
        return subprocess.call([*lab.NAMESPACES, sys.executable, "-B", __file__, build, case,
                                directory])


if __name__ == "__main__":
    sys.exit(main())
