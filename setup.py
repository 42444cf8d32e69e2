"""Builds the Python package with the C library inside (docs/use/c-and-python.md)."""

import sys
import sysconfig
import tempfile
from pathlib import Path

from setuptools import setup  # type: ignore[import]
from setuptools.command.build_py import build_py  # type: ignore[import]

sys.path.insert(0, str(Path(__file__).resolve().parent / "deploy/release"))
from pack_wheel import add_library  # type: ignore[import]  # noqa: E402


class BuildWithLibrary(build_py):  # type: ignore[misc]
    def run(self) -> None:
        super().run()
        if getattr(self, "editable_mode", False):
            return
        # Debian 12's setuptools overlooks the NOTICE, and later ones deprecate its setting.
        self.distribution.metadata.license_files = ["LICENSE", "NOTICE"]
        if tag := add_library(Path(self.build_lib, "holdfast")):
            if wheel := self.distribution.get_command_obj("bdist_wheel", create=False):
                wheel.plat_name = tag


# Builds in a temporary directory, because the checkout's build/ belongs to CMake.
with tempfile.TemporaryDirectory() as build_directory:
    # Old and current setuptools share no way to write the license in pyproject.toml.
    setup(license="Apache-2.0", cmdclass={"build_py": BuildWithLibrary},
          options={"build": {"build_base": build_directory},
                   "bdist_wheel": {"plat_name": sysconfig.get_platform()}})
