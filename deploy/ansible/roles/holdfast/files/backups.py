"""Chooses the backup job's script and unit, so that clusters can share a machine."""

import hashlib
import json
import os
import pwd
import re
from pathlib import Path

from problem import Json

SCRIPT = "holdfast-backup.sh"


def backs_up(job: Path, directory: Path, home: Path) -> bool:
    """Whether a script logs in from `directory`. Of a computed path, only the last name counts."""
    text = job.read_text("utf-8") if job.exists() else ""
    for parent in re.findall(rf"""([^\s"'=]*)/{re.escape(directory.name)}/clients/""", text):
        parent = re.sub(r"^(~|\$HOME|\$\{HOME\})(?=/|$)", lambda _: str(home), parent)
        if (not parent.startswith("/") or "$" in parent
                or Path(parent, directory.name).resolve() == directory.resolve()):
            return True
    return False


def backup_plan(directory: Path) -> Json:
    user = pwd.getpwuid(os.getuid())
    home = Path(user.pw_dir)
    # The production recipe has one job for each user. The manual's procedures name that job, so it
    # stays with its cluster, and a new ~/prod gets it too.
    script, instance = home / SCRIPT, user.pw_name
    is_free = not script.exists() and not (directory / SCRIPT).exists()
    if not backs_up(script, directory, home) and not (is_free and directory == home / "prod"):
        script = directory / SCRIPT
        instance = "-".join((re.sub("[^A-Za-z0-9]", "_", directory.name)[:20],
                             hashlib.sha256(bytes(directory)).hexdigest()[:6]))
    return {"user": user.pw_name, "script": str(script), "unit": f"holdfast-backup@{instance}",
            "script_in_unit": json.dumps(str(script), ensure_ascii=False).replace("%", "%%")}
