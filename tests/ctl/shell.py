"""Shared helpers for the tests in this folder, whose first argument is the build directory."""

import sys
import unittest
from contextlib import closing
from http.client import HTTPConnection

from client.ctl_auth_test import (ANN, REFUSED, ROOT, UNAVAILABLE, USAGE, Base,  # noqa: F401
                                  read_until)
from harness.waiting import PATIENCE

UNKNOWN = 4


def http(endpoint: str, *request) -> tuple[int, bytes]:
    with closing(HTTPConnection(endpoint.removeprefix("http://"), timeout=PATIENCE)) as connection:
        connection.request(*request)
        response = connection.getresponse()
        return response.status, response.read()


def main() -> None:
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
