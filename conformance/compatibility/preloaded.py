"""Runs modules in processes of their own, which share the time for importing other libraries.

The public modules of a release import Django, SQLAlchemy and the agent frameworks, and that takes
longer than looking up all of their names. So a server imports these once, and forks for each run.
It imports none of our distributions: each child loads those of one release, or the current ones.
"""

from __future__ import annotations

import gc
import importlib
import json
import os
import runpy
import subprocess
import sys
import tempfile
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import NoReturn

from conformance.compatibility.releases import ROOT

# A library that is missing here only costs time.
_LIBRARIES = (
    *("agents.mcp.server", "langgraph.prebuilt", "pydantic_ai.durable_exec"),
    *("django.core.management", "django.db.migrations", "django.views.generic"),
    *("psycopg", "psycopg_pool", "redis.asyncio", "sqlalchemy.ext.asyncio"),
    *("click", "jinja2", "starlette.applications"),
    *("griffe", "hypothesis.stateful", "pytest"),
)


@dataclass(frozen=True)
class _Request:
    """A module to run, the folders that it imports from first, and the files for its output."""

    command: list[str]
    folders: list[str]
    stdout: str
    stderr: str


class Preloaded:
    """The client of a server. Get it from `preloaded`."""

    def __init__(self, server: subprocess.Popen[str]) -> None:
        self._server = server

    def output_of(self, environment: Mapping[str, str], module: str, *arguments: object) -> str:
        """Returns what `python -m` would print. Of the environment, only `PYTHONPATH` counts."""
        requests, statuses = self._server.stdin, self._server.stdout
        assert requests is not None
        assert statuses is not None
        folders = environment.get("PYTHONPATH", "").split(os.pathsep)
        with tempfile.TemporaryDirectory() as folder:
            stdout, stderr = Path(folder, "stdout"), Path(folder, "stderr")
            request = _Request([module, *map(str, arguments)], folders, str(stdout), str(stderr))
            print(json.dumps(asdict(request)), file=requests, flush=True)
            status = statuses.readline()
            assert status, "the server has ended"
            assert int(status) == 0, stderr.read_text("utf-8")
            return stdout.read_text("utf-8")


@contextmanager
def preloaded() -> Generator[Preloaded]:
    """Starts a server, which ends with the block."""
    command = [sys.executable, "-m", __name__]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=ROOT, stdin=pipe, stdout=pipe, text=True) as server:
        yield Preloaded(server)


def _serve() -> _Request | None:
    """Forks for each line of the input, and prints the child's exit status.

    Returns:
        In a child its request, and in the server `None`.
    """
    for library in _LIBRARIES:
        importlib.import_module(library)
    assert not [name for name in sys.modules if name.startswith("durable_")]
    gc.freeze()  # or each collection in a child would go through the libraries

    for line in sys.stdin:
        if (child := os.fork()) == 0:
            return _Request(**json.loads(line))
        _, status = os.waitpid(child, 0)
        print(os.waitstatus_to_exitcode(status), flush=True)
    return None


def _run(request: _Request) -> NoReturn:
    for stream, path in (sys.stdout, request.stdout), (sys.stderr, request.stderr):
        with Path(path).open("wb") as file:
            os.dup2(file.fileno(), stream.fileno())
    sys.path[:0] = request.folders
    sys.argv = request.command
    runpy.run_module(request.command[0], run_name="__main__", alter_sys=True)
    sys.stdout.flush()
    os._exit(0)  # without the time that it takes to free the libraries


if __name__ == "__main__":
    if (own := _serve()) is not None:
        _run(own)
