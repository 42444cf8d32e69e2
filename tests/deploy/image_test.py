#!/usr/bin/env python3
"""Tests how the Containerfile's variables combine with the settings of the image's users.

image_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd)
"""

import subprocess
import sys
import unittest

from deploy.deployed import image_variables
from harness.ports import reserved_address
from harness.programs import NEW
from harness.scratch import scratch_folder
from harness.server import Server


class Image(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = scratch_folder(self)
        self.default, self.other, self.peer = (self.enterContext(reserved_address()) for _ in range(3))
        self.member = Server()
        self.addCleanup(self.member.kill)
        (self.folder / "file").write_text(f'data-dir = "own"\nlisten-client-urls = "https://{self.other}"\nauto-tls = true\n')

    def start(self, *flags: str, **variables: str) -> None:
        image = {name: value.replace("0.0.0.0:2379", self.default).replace("/var/lib/holdfast/", "")
                 for name, value in image_variables(sys.argv[2]).items()}
        self.member.run([NEW, f"--listen-peer-urls=http://{self.peer}", *flags], image | variables, self.folder)

    def assert_uses(self, url: str, directory: str) -> None:
        self.assertEqual(self.member.urls(), [url])
        self.member.stop()
        self.assertEqual([path.parent.name for path in self.folder.glob("*/member.json")], [directory])

    def test_the_file_overrides_the_image(self) -> None:
        self.start("--config-file=file")
        self.assert_uses(f"https://{self.other}", "own")

    def test_a_variable_overrides_the_file_with_a_warning(self) -> None:
        self.start(HOLDFAST_CONFIG_FILE="file", HOLDFAST_DATA_DIR="data")
        self.assert_uses(f"https://{self.other}", "data")
        self.assertIn("HOLDFAST_DATA_DIR=data overrides file line 1", self.member.log)

    def assert_refuses(self, words: str) -> None:
        self.assertEqual(self.member.exit_code(), 2)
        self.assertIn(words, self.member.log)

    def test_an_empty_variable_does_not_move_the_data_off_the_volume(self) -> None:
        self.start(HOLDFAST_DATA_DIR="")
        self.assert_refuses("HOLDFAST_DATA_DIR=: the value is empty")

    def test_data_in_the_default_directory_is_not_left_behind(self) -> None:
        self.start()
        self.assert_uses(f"http://{self.default}", "data")
        self.start("--config-file=file")
        self.assert_refuses("move the data")
        (self.folder / "data").rename(self.folder / "own")
        self.start("--config-file=file")
        self.assert_uses(f"https://{self.other}", "own")

    def test_it_listens_on_all_addresses_only_with_a_root_password_or_when_told_to(self) -> None:
        for variables, code in (({}, 2), ({"HOLDFAST_ROOT_PASSWORD_FILE": ""}, 2), ({"HOLDFAST_LISTEN_CLIENT_URLS": ""}, 2),
                                ({"HOLDFAST_ROOT_PASSWORD_FILE": "password"}, 0), ({"HOLDFAST_CONFIG_FILE": "file"}, 0),
                                ({"HOLDFAST_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379"}, 0)):
            image = {name: value.replace("/var/lib/holdfast/", "") for name, value in image_variables(sys.argv[2]).items()}
            done = subprocess.run([NEW, "--check-config"], env=image | variables, cwd=self.folder, capture_output=True, text=True)
            self.assertEqual(done.returncode, code, (variables, done.stderr))

    def test_a_wrong_default_is_named(self) -> None:
        for name in ("HOLDFAST_DEFAULT_NAEM", "HOLDFAST_DEFAULT_CACHE_BYTES", "HOLDFAST_DEFAULT_CERT_FILE"):
            self.start(**{name: "x"})
            self.assert_refuses(name)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
