"""Compares the archives with the inventory's release, and with what the machines have."""

from problem import Json, require

OLDEST_PEER = "1.0.0"  # The oldest release that can be a member beside this one.


def as_numbers(release: str) -> list[int]:
    return [int(part) for part in release.split(".")]


def check_releases(plan: Json, archives: dict[str, str], installed: dict[str, list[str]],
                   running: list[str]) -> None:
    """Takes, by machine, the release of its archive and those of its present programs.

    `running` names the machines on which a member runs.
    """
    for host, release in archives.items():
        require(plan["release"] in ("", release),
                f"holdfast_release is {plan['release']}, but the archive for {host} has {release}. "
                f"Run the site.yml of {plan['release']}, or correct the inventory.")
        require(as_numbers(release) >= as_numbers(OLDEST_PEER),
                f"The archive for {host} has {release}, but this role needs {OLDEST_PEER} or "
                "later.")
    for host in running:
        oldest = min([OLDEST_PEER, *installed[host]], key=as_numbers)
        require(oldest == OLDEST_PEER,
                f"{host} has {oldest}, which cannot run beside this release. Upgrade the cluster "
                f"to {OLDEST_PEER} first, or stop all members.")
    for host, present in installed.items():
        release = archives[host]
        newest = max([release, *present], key=as_numbers)
        require(newest == release or plan["downgrade_to"] == release,
                f"{host} has {newest}, and this archive would downgrade it to {release}. Run the "
                f"site.yml of {newest}. If you do want to go back, read docs/run/upgrade.md, and "
                f"add `-e holdfast_downgrade_to={release}`.")
