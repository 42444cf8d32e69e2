"""Chooses the backup job's script and unit, so that clusters can share a machine."""

import hashlib
import json
import os
import pwd
import re
from pathlib import Path

from problem import Json, require

SCRIPT = "holdfast-backup.sh"
OLD_CRON_FILE = Path("/etc/cron.d/holdfast-backup")
OLD_CRON_JOB = ("*/5 * * * * {} . ~/prod/clients/root/env && "
                "holdfastctl backup ~/prod-backup --keep 7")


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
    # The production recipe, and the role of 0.15.0, have one job for each user. The manual's
    # procedures name that job, so it stays with its cluster, and a new ~/prod gets it too.
    script, instance = home / SCRIPT, user.pw_name
    is_free = not script.exists() and not (directory / SCRIPT).exists()
    if not backs_up(script, directory, home) and not (is_free and directory == home / "prod"):
        script = directory / SCRIPT
        instance = "-".join((re.sub("[^A-Za-z0-9]", "_", directory.name)[:20],
                             hashlib.sha256(bytes(directory)).hexdigest()[:6]))
    has_cron_job = backs_up(OLD_CRON_FILE, directory, home)
    require(not has_cron_job
            or OLD_CRON_FILE.read_text("utf-8").strip() == OLD_CRON_JOB.format(user.pw_name),
            f"{OLD_CRON_FILE} also backs up this cluster, and is not the recipe's job. Remove it, "
            "or set holdfast_backup to false and schedule the backups yourself.")
    return {"user": user.pw_name, "script": str(script), "unit": f"holdfast-backup@{instance}",
            "script_in_unit": json.dumps(str(script), ensure_ascii=False).replace("%", "%%"),
            "has_cron_job": has_cron_job}
