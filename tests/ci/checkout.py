"""Asks git about a checkout."""

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Checkout:
    root: Path = Path(__file__).resolve().parents[2]

    def git(self, *words: str) -> str:
        # In a git hook, the GIT_ variables would select the hook's repository.
        environment = {name: text for name, text in os.environ.items()
                       if not name.startswith("GIT_")}
        return subprocess.check_output(
            ["git", "-c", f"safe.directory={self.root}", "-c", "core.quotePath=off", *words],
            cwd=self.root, env=environment, encoding="utf-8")

    def has_commit(self, commit: str) -> bool:
        try:
            self.git("rev-parse", "--quiet", "--verify", f"{commit}^{{commit}}")
        except subprocess.CalledProcessError:
            return False
        return True

    def require_commit(self, commit: str) -> None:
        if not self.has_commit(commit):
            raise SystemExit(f"This clone lacks the commit {commit}. "
                             "If it is shallow, run `git fetch --unshallow`.")

    def files(self) -> set[str]:
        """Returns the files that exist and are not ignored, also those that are not yet added."""
        names = self.git("ls-files", "--cached", "--others", "--exclude-standard").splitlines()
        return {name for name in names if (self.root / name).is_file()}
