"""uWSGI forks its workers in C, without the interpreter lock and without Python's fork handlers.

If another thread holds that lock at the fork, the worker waits for it forever. So the library makes
each fork of the master do what os.fork() does.
"""

import ctypes
import functools
import sys
from ctypes import byref, c_void_p

from ._callbacks import _log
from ._native import _FORK_APPLIES, _ForkHandlers, _lib
from ._session import _begin_listening, _forks, _host_forks
from ._threads import _real

# uWSGI's worker_id() does not tell: without a master, worker 1 forks the others.
_is_worker = False


def _python_function(name: str) -> c_void_p:
    return ctypes.cast(getattr(ctypes.pythonapi, name), c_void_p)


def _has_other_interpreters() -> bool:
    head = ctypes.PYFUNCTYPE(c_void_p)(("PyInterpreterState_Head", ctypes.pythonapi))
    following = ctypes.PYFUNCTYPE(c_void_p, c_void_p)(("PyInterpreterState_Next", ctypes.pythonapi))
    return following(head()) is not None


def _needs_fork_handlers() -> bool:
    if _is_worker or _real.get_ident() in _forks:
        return False  # In the second case, Python's handlers are running already.
    if _has_other_interpreters():  # They would not survive Python's handlers.
        _log.warning("holdfast: uWSGI forks with several interpreters, so its workers get no "
                     "updates: add --lazy-apps or --single-interpreter")
        return False
    _host_forks.append(None)
    return True


_NEEDS_FORK_HANDLERS_POINTER = _FORK_APPLIES(_needs_fork_handlers)


@functools.cache
def _watch_uwsgi_forks() -> None:
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id") or uwsgi.worker_id() != 0:
        return
    earlier = getattr(uwsgi, "post_fork_hook", None)

    def begin_worker() -> None:
        global _is_worker
        _is_worker = True
        # uWSGI stops a busy worker with exit(30), and skips Python's exit handlers. That is no
        # crash. An exception in a request does not end a worker.
        getattr(ctypes.CDLL(None), "__cxa_atexit")(_lib.hf_prepare_exit, None, None)
        _host_forks.clear()
        _begin_listening(0)
        if earlier is not None:
            earlier()

    setattr(uwsgi, "post_fork_hook", begin_worker)
    names = ("PyGILState_Ensure", "PyOS_BeforeFork", "PyOS_AfterFork_Parent",
             "PyOS_AfterFork_Child", "PyGILState_Release")
    _lib.hf_around_each_fork(byref(
        _ForkHandlers(_NEEDS_FORK_HANDLERS_POINTER, *map(_python_function, names))))
