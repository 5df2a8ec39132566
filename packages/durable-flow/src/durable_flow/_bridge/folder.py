"""Keeps a blocking client's relative path from following `os.chdir`."""

import os
from contextlib import suppress
from operator import attrgetter
from urllib.parse import quote, unquote

from durable_core.errors import Misconfigured
from durable_flow.runtime._interface.steps import calling_step

_SQLITE = "sqlite:///"


class Folder:
    """The folder in which a client looks for an SQLite file that has a relative path.

    [RUN-CLIENT-FOLDER] A relative path means the file in the working directory of the client's
        first opening, also after a fork, until the application closes the client. The worker
        command fixes that folder after the import. A step that is the first to use a client gets
        its worker's file, if the path led there when the client was made.

    Reason for RUN-CLIENT-FOLDER: Threads share the working directory, so any job that changes it
    would make others enqueue into a new file. The constructor cannot fix the folder, because tests
    import a client and then enter a folder each.
    """

    def __init__(self) -> None:
        self._at_creation = _working_directory()
        self._kept: str | None = None
        # the folder in which the store was last opened, or tried to be
        self._tried: str | None = None

    def resolve(self, url: str) -> str:
        """Returns a normalized URL with an absolute path, for an opening of the store."""
        path = _relative_path(url)
        if path is None:
            return url
        self._tried = self._kept or self._of_workers_file(path) or _working_directory()
        if self._tried is None:
            return url
        return _SQLITE + quote(os.path.join(self._tried, "")) + url.removeprefix(_SQLITE)

    def keep_opened(self) -> None:
        """Fixes the folder in which the store has just been opened successfully."""
        self._kept = self._kept or self._tried

    def keep_current(self) -> None:
        """Fixes the current working directory as the folder, unless one is fixed already."""
        self._kept = self._kept or _working_directory()

    def forget(self) -> None:
        """Forgets the folder, so that it is chosen anew when the store is next opened."""
        self._kept = self._tried = None

    def _of_workers_file(self, path: str) -> str | None:
        if self._at_creation is None:
            return None
        file = os.path.realpath(os.path.join(self._at_creation, path))
        return self._at_creation if file == _file_of_worker() else None


def _relative_path(url: str) -> str | None:
    """Returns the path of an SQLite URL, unless it is absolute or the store will refuse it."""
    if not url.startswith(_SQLITE):
        return None
    path = unquote(url.removeprefix(_SQLITE))
    is_file = path not in ("", ":memory:") and not path.startswith("file:")
    return path if is_file and not os.path.isabs(path) else None


def _working_directory() -> str | None:
    with suppress(OSError):  # the directory was deleted
        return os.getcwd()
    return None


def _file_of_worker() -> object:
    """Returns the path of the SQLite store whose step is calling, if there is one."""
    # These errors mean that the caller is a workflow function, or that the store is not SQLite.
    with suppress(Misconfigured, AttributeError):
        if (step := calling_step("a blocking client")) is not None:
            return attrgetter("checkpointer.connection.path")(step.notes.claim.store)
    return None
