"""`Desk`: the real CLI and the real web console, on a memory store."""

import asyncio
import shlex
from functools import cache
from typing import NamedTuple
from urllib.parse import urlencode

from click.testing import CliRunner

from conformance.scenarios.operators import phrases
from durable_conformance.memory import Memory, MemoryDurable
from durable_console import console
from durable_console._cli import main
from durable_console._web.admission import admit_everyone

_ASKING = "cancel", "delete", "retry"
_CONSOLES_MEMORY = Memory()

store: object = None  # `--app` finds it here


@cache
def _console():
    """There is only one, because each compiles its templates."""
    return console(MemoryDurable(memory=_CONSOLES_MEMORY), may_write=True, admit=admit_everyone)


class Reply(NamedTuple):
    is_accepted: bool = True
    text: str = ""


def run_command(on: object, line: str) -> Reply:
    """Runs the CLI on a store, or on a context manager that opens one."""
    global store
    store = on
    words = [*shlex.split(line), "--app", f"{__name__}:store"]
    if words[0] in _ASKING:
        words.append("--yes")
    if words[0] == "delete":
        words += ["--keep-children", "--force"]
    # with this variable, a bug of the CLI does not look like a refusal
    ran = CliRunner(env={"DURABLE_DEBUG": "1"}).invoke(main, words, catch_exceptions=False)
    assert "Usage:" not in ran.output, f"durable {line}: {ran.output}"
    # `supply` also exits with 1 if it has recorded a result, and a caution remains
    is_recorded = phrases.IS_RECORDED.match(ran.stdout) is not None
    return Reply(ran.exit_code == 0 or is_recorded, ran.output)


class Desk:
    """Its methods run an event loop of their own, so no virtual time passes in them."""

    def __init__(self, memory: Memory) -> None:
        self._memory = memory

    def run(self, line: str) -> Reply:
        return run_command(MemoryDurable(memory=self._memory), line)

    def page_of(self, workflow: str) -> str:
        parts = []

        async def send(message) -> None:
            assert message.get("status", 200) == 200, message
            parts.append(message.get("body", b""))

        request = {
            "type": "http",
            "method": "GET",
            "scheme": "http",
            "path": "/workflow",
            "query_string": urlencode({"id": workflow}).encode(),
            "headers": [(b"host", b"localhost")],
        }
        vars(_CONSOLES_MEMORY).update(vars(self._memory))
        asyncio.run(_console()(request, asyncio.Event().wait, send))
        return b"".join(parts).decode()
