"""Finds what the operator has written for the role, but Ansible does not pass on to it."""

import difflib
import re
from pathlib import Path

GROUPS = ("holdfast_members", "holdfast_agents", "holdfast_site_agents")
VARIABLE = re.compile(rb"""(?m)(^|[{,]) *["']?holdfast_\w+["']? *:""")


def misspelled_groups(groups: dict[str, list[str]], with_service: list[str]) -> list[str]:
    """`with_service` lists the hosts that have the variable holdfast_service."""
    warnings = []
    for name, hosts in groups.items():
        meant = difflib.get_close_matches(name.lower(), GROUPS, len(GROUPS), cutoff=0.85)
        left_out = [sorted(set(hosts) - set(groups.get(one, []))) for one in meant]
        # A group that only divides one of the role's is no mistake.
        if meant and all(left_out):
            warnings.append(f"The role ignores the group {name}, so {', '.join(left_out[0])} is "
                            f"not in {meant[0]}. Check its spelling.")
    if with_service and not groups.get("holdfast_agents") and not warnings:
        warnings.append(f"{', '.join(with_service)} has holdfast_service, but gets no agent, "
                        "because the group holdfast_agents is missing. Check its spelling.")
    return warnings


def unread_variables(playbooks: list[Path], sources: list[Path]) -> list[str]:
    """An imported playbook gets the variables beside itself and beside the inventory's `sources`.

    It does not get those beside the `playbooks` that import it.
    """
    read = {(one if one.is_dir() else one.parent).resolve() for one in sources}
    folders = [playbook.parent / name for playbook in playbooks
               if playbook.parent.resolve() not in read for name in ("group_vars", "host_vars")]
    return [f"Ansible does not give {file} to an imported playbook. Move {folder.name} beside the "
            "inventory." for folder in folders for file in sorted(folder.rglob("*"))
            if file.is_file() and VARIABLE.search(file.read_bytes())]


def playbooks_of(pid: int) -> list[Path]:
    """Returns the files that an ansible-playbook was given, and that import another playbook."""
    process = Path(f"/proc/{pid}")
    words = (process / "cmdline").read_bytes().decode(errors="surrogateescape").split("\0")
    files = [(process / "cwd").resolve() / word for word in words
             if word.endswith((".yml", ".yaml"))]
    return [file for file in files if file.is_file() and b"import_playbook" in file.read_bytes()]
