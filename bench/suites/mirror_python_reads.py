"""Measures reads in Python for `holdfast-bench mirror`.

usage: mirror_python_reads.py ENDPOINTS PREFIX KEY ACCOUNTS_PREFIX API_KEY
Prints the CPU time in nanoseconds of getting the value of KEY from a mirror, and of checking
API_KEY for the name of its user.
"""

import sys
import time
from typing import Callable

import holdfast

CALLS = 20_000


def cpu_time_of(call: Callable[[], object]) -> int:
    if not call():
        sys.exit("a read has found nothing")
    begin = time.thread_time_ns()
    for _ in range(CALLS):
        call()
    return (time.thread_time_ns() - begin) // CALLS


def main() -> None:
    endpoints, prefix, key, accounts_prefix, api_key = sys.argv[1:]
    prefixes = [{"prefix": prefix, "memory_only": True},
                {"prefix": accounts_prefix, "memory_only": True, "policy": "fail-closed",
                 "max_age": "1h"}]
    with holdfast.Client(endpoints=endpoints.split(","), name="holdfast-bench",
                         prefixes=prefixes) as client:
        found = client.mirror(prefix)
        assert found is not None
        mirror = found  # mypy forgets the assertion inside a lambda.
        accounts = holdfast.Accounts(client, accounts_prefix)
        print(cpu_time_of(lambda: mirror.get(key).value),
              cpu_time_of(lambda: accounts.check_api_key(api_key).name))


if __name__ == "__main__":
    main()
