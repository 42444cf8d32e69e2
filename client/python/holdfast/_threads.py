"""Threads of the operating system, also where gevent or eventlet has replaced Python's."""

import importlib.machinery
import importlib.util
import os
import sys
from typing import Any, Callable, Generic, Optional, TypeVar

_Result = TypeVar("_Result")

# How often a waiting main thread looks for a signal that another thread has received.
_SIGNAL_CHECK_SECONDS = 0.1


def _unpatched_thread_module() -> Any:
    spec = importlib.machinery.BuiltinImporter.find_spec("_thread")
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


_real = _unpatched_thread_module()


def _is_main_thread() -> bool:
    return bool(_real.get_native_id() == os.getpid())


def _locked() -> Any:
    lock = _real.allocate_lock()
    lock.acquire()
    return lock


def _pause(seconds: float) -> None:
    _locked().acquire(timeout=seconds)


def _start(function: Callable[[], object]) -> bool:
    """False: there can be no new thread, as at the end of the program."""
    try:
        _real.start_new_thread(function, ())
    except RuntimeError:
        return False
    return True


class _Task(Generic[_Result]):
    result: _Result

    def __init__(self, call: Callable[[], _Result]) -> None:
        self.call: Optional[Callable[[], _Result]] = call
        self.error: Optional[BaseException] = None
        self.done = _locked()


class _Helper:
    """A thread that waits in the library on behalf of the main thread."""

    idle: list["_Helper"] = []

    def __init__(self) -> None:
        self.pid, self.tasks, self.wake = os.getpid(), list[_Task[Any]](), _locked()

    def serve(self) -> None:
        while self.wake.acquire():
            done = self._run(self.tasks.pop())
            self.idle.append(self)
            done.release()

    @staticmethod
    def _run(task: _Task[Any]) -> Any:
        call, task.call = task.call, None
        assert call is not None
        try:
            task.result = call()
        except BaseException as error:
            task.error = error
        return task.done


def _interruptibly(call: Callable[[], _Result]) -> _Result:
    """Python runs signal handlers only on the main thread, and not while that is in the library.
    If a handler raises an exception, the call goes on, and its result is dropped."""
    if not _is_main_thread() or sys.is_finalizing():
        return call()
    helper = _Helper.idle.pop() if _Helper.idle else None
    if helper is None or helper.pid != os.getpid():
        helper = _Helper()
        if not _start(helper.serve):
            return call()
    task = _Task(call)
    helper.tasks.append(task)
    helper.wake.release()
    while not task.done.acquire(timeout=_SIGNAL_CHECK_SECONDS):
        pass
    if task.error is None:
        return task.result
    try:
        raise task.error
    finally:
        task.error = None  # The traceback refers to the task.
