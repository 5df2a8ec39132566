"""Says which calls are I/O. A profile hook sees a built-in's name and owner, but no arguments."""

import enum
import io
import os
import socket
import stat
import sys
from types import ModuleType

from durable_flow._bridge import store_thread


class Kind(enum.Enum):
    """What a call does, in the words of the report."""

    NETWORK = "uses the network"
    DATABASE = "queries a database"
    PROCESS = "starts a process"
    FILE = "changes a file"


_SENDS = {"connect", "connect_ex", "send", "sendall", "sendmsg"}
# The hook does not see the writes of `print` and `csv`, so flushing and closing count too.
_WRITES = {"write", "writelines", "truncate", "flush", "close", "__exit__"}
# The hook does not see a driver's C library send, so query methods count: those of PEP 249,
# psycopg and asyncpg.
_QUERIES = {
    *("execute", "executemany", "executescript", "callproc"),
    *("copy", "copy_expert", "copy_from", "stream", "fetch", "fetchrow", "fetchval"),
}
_SYSTEM_MODULES = ("posix", "nt", "_posixsubprocess", "_winapi")
_SYSTEM_CALLS = {
    **dict.fromkeys(("fork", "fork_exec", "posix_spawn", "posix_spawnp"), Kind.PROCESS),
    **dict.fromkeys(("system", "CreateProcess"), Kind.PROCESS),
    **dict.fromkeys(("remove", "unlink", "rmdir", "rename", "replace"), Kind.FILE),
    **dict.fromkeys(("link", "symlink", "truncate", "chmod", "utime", "CopyFile2"), Kind.FILE),
}
_FUNCTIONS = {
    # A test usually replaces the transport of these, so that they reach no socket.
    ("httpx._client", "send"): Kind.NETWORK,
    ("httpx2._client", "send"): Kind.NETWORK,
    ("requests.sessions", "send"): Kind.NETWORK,
    ("django.core.mail.message", "send"): Kind.NETWORK,
    ("django.core.mail.backends.locmem", "send_messages"): Kind.NETWORK,
    ("django.core.mail.backends.console", "send_messages"): Kind.NETWORK,
    ("django.core.mail.backends.dummy", "send_messages"): Kind.NETWORK,
    # `os.mkdir` and `os.open` may change nothing, but these two always create a file or a folder.
    ("tempfile", "mkdtemp"): Kind.FILE,
    ("tempfile", "mkstemp"): Kind.FILE,
    # Our own clients hand their work to a thread. SQLite's module is named by a string, because
    # flow
    # imports no store.
    ("durable_sqlite._thread", "call"): Kind.DATABASE,
    (store_thread.__name__, "submit"): Kind.DATABASE,
    # Under uvloop, these call only compiled code, which the hook does not see.
    ("asyncio.streams", "write"): Kind.NETWORK,
    ("asyncio.streams", "writelines"): Kind.NETWORK,
    ("asyncio.subprocess", "create_subprocess_exec"): Kind.PROCESS,
    ("asyncio.subprocess", "create_subprocess_shell"): Kind.PROCESS,
}
_STDERR = 2

# No call with another name is I/O.
BUILTIN_NAMES = frozenset({*_SENDS, *_WRITES, *_QUERIES, *_SYSTEM_CALLS})
FUNCTION_NAMES = frozenset({*_QUERIES, *(name for _, name in _FUNCTIONS)})


def kind_of_function(module: str, name: str, owner: object) -> Kind | None:
    """Returns the I/O of a function that is written in Python. `owner` is its `self`."""
    return Kind.DATABASE if _is_query(name, owner) else _FUNCTIONS.get((module, name))


def kind_of_builtin(name: str, owner: object) -> Kind | None:
    """Returns the I/O of a compiled function of a module, or of a method of an object."""
    if isinstance(owner, ModuleType):
        return _SYSTEM_CALLS.get(name) if owner.__name__ in _SYSTEM_MODULES else None
    # UDP is allowed, since it usually carries metrics and logs.
    if isinstance(owner, socket.socket):
        return Kind.NETWORK if name in _SENDS and owner.type == socket.SOCK_STREAM else None
    if type(owner).__module__ == "_ssl":
        return Kind.NETWORK
    if isinstance(owner, io.IOBase):
        return Kind.FILE if _is_written_file(owner) else None
    return Kind.DATABASE if _is_query(name, owner) else None


def _is_query(name: str, owner: object) -> bool:
    return name in _QUERIES and hasattr(type(owner), "executemany")


def _is_written_file(stream: io.IOBase) -> bool:
    # Printing is allowed, although a test runner redirects these streams to files.
    for console in (sys.stdout, sys.stderr):
        if stream is console or stream is getattr(console, "buffer", None):
            return False
    try:
        descriptor = stream.fileno()
        is_file = descriptor > _STDERR and stat.S_ISREG(os.fstat(descriptor).st_mode)
        return is_file and stream.writable()
    except Exception:  # it is closed, or wraps something that is no file
        return False
