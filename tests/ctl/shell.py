"""Shared helpers for the tests in this folder, whose first argument is the build directory."""

import sys
import unittest
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[1] / folder)
             for folder in ("client", "peers", "agent", "auth")]

from ctl_auth_test import (ANN, PATIENCE, REFUSED, ROOT, UNAVAILABLE, USAGE,  # noqa: E402, F401
                           Base, read_until)
from members import eventually  # noqa: E402, F401

UNKNOWN = 4


def http(endpoint: str, *request) -> tuple[int, bytes]:
    with closing(HTTPConnection(endpoint.removeprefix("http://"), timeout=PATIENCE)) as connection:
        connection.request(*request)
        response = connection.getresponse()
        return response.status, response.read()


def await_health(endpoints: str) -> None:
    """Waits until every member is healthy.

    A cluster that starts with auth enabled accepts no login until it has a token key.
    """
    eventually(lambda: all(http(one, "GET", "/health")[0] == 200 for one in endpoints.split(",")))


def main() -> None:
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
