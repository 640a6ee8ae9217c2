"""Stops a process when it touches a file, so that a fault comes at a chosen step instead of a chosen time.

The kernel sends the signal itself, as the notice of an inotify event. This needs no privilege. The main thread gets the signal, and
other threads can run on until it has taken it. So choose steps that the process reaches only through its main thread.
"""

import ctypes
import fcntl
import os
import signal
from collections.abc import Iterable
from pathlib import Path

from .process import ManagedProcess

WRITTEN, OPENED, CREATED, DELETED = 0x2, 0x20, 0x100, 0x400
# Put this before a command: `run_until` starts from a process that is stopped.
STOPPED = ["sh", "-c", 'kill -STOP $$; exec "$@"', "-"]

_libc = ctypes.CDLL(None, use_errno=True)


def run_until(process: ManagedProcess, event: int, paths: Iterable[Path]) -> None:
    """Lets the process run until the event happens to one of the paths. Replacing a file counts as deleting it."""
    wait_stopped(process)
    with open(_libc.inotify_init(), "rb") as watcher:
        watches = [_libc.inotify_add_watch(watcher.fileno(), bytes(path), event) for path in paths]
        assert min(watches) >= 0, os.strerror(ctypes.get_errno())
        fcntl.fcntl(watcher, fcntl.F_SETOWN, process.pid)
        fcntl.fcntl(watcher, fcntl.F_SETSIG, signal.SIGSTOP)
        fcntl.fcntl(watcher, fcntl.F_SETFL, os.O_ASYNC)
        process.send(signal.SIGCONT)
        wait_stopped(process)


def wait_stopped(process: ManagedProcess) -> None:
    state = os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    assert state is not None and state.si_code == os.CLD_STOPPED, process.log_tail()
