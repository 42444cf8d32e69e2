"""Compares the archives with the inventory's release, and with what the machines have."""

from problem import Json, require


def as_numbers(release: str) -> list[int]:
    return [int(part) for part in release.split(".")]


def check_releases(plan: Json, archives: dict[str, str], installed: dict[str, list[str]]) -> None:
    """Takes, by machine, the release of its archive and those of its present programs."""
    for host, release in archives.items():
        require(plan["release"] in ("", release),
                f"holdfast_release is {plan['release']}, but the archive for {host} has {release}. "
                f"Run the site.yml of {plan['release']}, or correct the inventory.")
    for host, present in installed.items():
        release = archives[host]
        newest = max([release, *present], key=as_numbers)
        require(newest == release or plan["downgrade_to"] == release,
                f"{host} has {newest}, and this archive would downgrade it to {release}. Run the "
                f"site.yml of {newest}. If you do want to go back, read docs/run/upgrade.md, and "
                f"add `-e holdfast_downgrade_to={release}`.")
