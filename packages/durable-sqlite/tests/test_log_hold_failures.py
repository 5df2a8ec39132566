"""A fork on a system that cannot hold the log, and a fork that a signal interrupts."""

import _socket
import errno
import gc
import itertools
import os
import signal
import sys
from contextlib import contextmanager

import pytest

from durable_sqlite import _log_hold
from forked_children import FORKS, fork, forked, is_locked, lockless, needs_hold, rows, run_program

pytestmark = [*FORKS, needs_hold]

WARNING = "was without locks during a fork"
MOST_LINES = 200  # that taking the hold runs


def refusal(number):
    def refuse(*_):
        raise OSError(number, os.strerror(number))

    return refuse


def hide_proc(patch):
    patch.setattr("os.listdir", refusal(errno.ENOENT))


def refuse_locks(patch):
    patch.setattr("fcntl.fcntl", refusal(errno.EINVAL))


def refuse_passing_descriptors(patch):
    class Socket(_socket.socket):
        sendmsg = refusal(errno.EPERM)

    def make_pair(*arguments):
        return [Socket(fileno=one.detach()) for one in make_real_pair(*arguments)]

    make_real_pair = _socket.socketpair
    patch.setattr("_socket.socketpair", make_pair)


@pytest.mark.parametrize("restrict", [hide_proc, refuse_locks, refuse_passing_descriptors])
async def test_a_system_that_refuses_the_hold_gets_one_warning(path, durable, caplog, restrict):
    with pytest.MonkeyPatch.context() as patch:
        restrict(patch)
        fork()
        fork()
    (record,) = caplog.records
    assert record.getMessage().startswith(f"{str(path)!r} {WARNING}")
    assert (await durable.arrive("w", "after", 1)).first
    await durable.aclose()
    assert not os.access(f"{path}-wal", os.F_OK)


async def test_a_child_has_its_own_locks_although_the_hold_was_refused(path, durable, monkeypatch):
    refuse_passing_descriptors(monkeypatch)
    with forked(path) as child:
        monkeypatch.undo()
        child.call("insert", "before")
        await durable.aclose()
        child.call("insert", "after")
    assert rows(path) == ["before", "after"]


EXHAUSTED = """
import asyncio, contextlib, os, resource, sys
from durable_sqlite import SqliteDurable
from forked_children import fork

store = SqliteDurable.at(sys.argv[1])
asyncio.run(store.arrive("w", "before", 1))
resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100))
for spare in range(5):
    taken = []
    with contextlib.suppress(OSError):
        while True:
            taken.append(os.open(os.devnull, os.O_RDONLY))
    for descriptor in taken[:spare]:
        os.close(descriptor)
    fork()
    for descriptor in taken[spare:]:
        os.close(descriptor)
    assert asyncio.run(store.arrive("w", f"with {spare}", 1)).first
asyncio.run(store.aclose())
"""


@pytest.mark.slow
def test_a_process_without_spare_descriptors_gets_one_warning(path):
    (line,) = run_program(EXHAUSTED, path).stderr.splitlines()
    assert WARNING in line
    assert not os.path.exists(f"{path}-wal")


READ_ONLY = """
import asyncio, os, tempfile
from durable_sqlite import SqliteDurable
from forked_children import fork

async def main(path):
    async with SqliteDurable.at(path) as store:
        await store.arrive("w", "as root", 1)
    os.seteuid(65534)
    async with SqliteDurable.at(path) as store:
        fork()
        print(*await store.checkpointer.load("w"))
    os.seteuid(0)

with tempfile.TemporaryDirectory() as folder:
    os.chmod(folder, 0o755)
    asyncio.run(main(folder + "/shop.db"))
"""


@pytest.mark.slow
def test_a_user_who_may_only_read_forks_without_a_warning():
    if os.geteuid():
        pytest.skip("only root can change its user")
    ended = run_program(READ_ONLY)
    assert (ended.stdout, ended.stderr) == ("as root\n", "")


OTHER_SYSTEM = """
import asyncio, fcntl, pytest, sys

sys.platform = "darwin"
del fcntl.F_OFD_SETLK, fcntl.F_OFD_GETLK

from durable_sqlite import SqliteDurable
from forked_children import fork

store = SqliteDurable.at(sys.argv[1])
asyncio.run(store.arrive("w", "before", 1))
fork()
print(asyncio.run(store.arrive("w", "after", 1)).first)
"""


@pytest.mark.slow
def test_another_system_forks_without_the_hold_and_without_a_warning(path):
    ended = run_program(OTHER_SYSTEM, path)
    assert (ended.stdout, ended.stderr) == ("True\n", "")


@contextmanager
def signal_at_line(number, handler):
    """Sends a signal before the nth line that taking the hold runs. Yields whether it was sent."""
    lines = itertools.count()
    sent = []

    def trace_line(frame, event, _):
        if event == "line" and next(lines) == number:
            sent.append(True)
            signal.raise_signal(signal.SIGUSR1)
        return trace_line

    def trace_call(frame, *_):
        is_of_hold = frame.f_code.co_filename == _log_hold.__file__
        return trace_line if is_of_hold and is_adding(frame) else None

    def is_adding(frame):
        while frame is not None and frame.f_code is not _log_hold.LogHolds.add.__code__:
            frame = frame.f_back
        return frame is not None

    former_handler, former_trace = signal.signal(signal.SIGUSR1, handler), sys.gettrace()
    sys.settrace(trace_call)
    try:
        yield sent
    finally:
        sys.settrace(former_trace)
        signal.signal(signal.SIGUSR1, former_handler)


def time_out(*_):
    raise TimeoutError


def fork_in_handler(*_):
    fork()


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::ResourceWarning")
@pytest.mark.parametrize("handler", [time_out, fork_in_handler])
async def test_a_signal_at_any_line_of_the_hold_loses_no_row(
    path, durable, handler, caplog, monkeypatch
):
    raised = []  # Python passes on what a hook raises only to this one
    monkeypatch.setattr("sys.unraisablehook", lambda event: raised.append(event.exc_type))
    with lockless(path) as child:
        child.call("insert", 0)
        for number in range(MOST_LINES):
            with signal_at_line(number, handler) as sent:
                fork()
            if not sent:
                break
            child.call("insert", number + 1)
        await durable.aclose()
        assert not is_locked(path)
    gc.collect()  # closes a socket or a connection that was interrupted before it had an owner
    assert 10 < number < MOST_LINES - 1
    assert rows(path) == list(range(number + 1))
    assert raised.count(TimeoutError) == (number if handler is time_out else 0)
    assert not caplog.records
