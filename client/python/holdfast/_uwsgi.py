"""uWSGI forks its workers in C, without the handlers of os.register_at_fork."""

import functools
import math
import sys

from ._native import _BEFORE_FORK, _lib
from ._session import _all_sessions, _begin_listening, _retire_all

# No handler tells the end of the fork, which may wait 3 s for gRPC to end.
_FORK_SECONDS_MAX = 4


def _before_uwsgi_forks() -> None:
    if sys.modules["uwsgi"].worker_id() != 0:
        return
    # The master opens a client again only if it uses it, because a Python thread of its own could
    # leave the interpreter lock unusable in a later worker.
    for session in _all_sessions():
        session.hold_reopening(math.inf)
    _retire_all()
    for session in _all_sessions():
        session.stay_retired()
        session.hold_reopening(_FORK_SECONDS_MAX)


_BEFORE_FORK_POINTER = _BEFORE_FORK(_before_uwsgi_forks)


@functools.cache
def _watch_uwsgi_forks() -> None:
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id") or uwsgi.worker_id() != 0:
        return
    earlier = getattr(uwsgi, "post_fork_hook", None)

    def after_fork() -> None:
        for session in _all_sessions():
            session.hold_reopening(0)  # Without a master, the first worker is the same process.
        _begin_listening(0)
        if earlier is not None:
            earlier()

    setattr(uwsgi, "post_fork_hook", after_fork)
    _lib.hf_before_each_fork(_BEFORE_FORK_POINTER)
