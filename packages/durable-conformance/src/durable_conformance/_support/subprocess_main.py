"""The program of a subprocess: it opens a case's datastore, and serves its parent's calls."""

import asyncio
import gc
import importlib
import importlib.util
import inspect
import os
import pickle
import signal
import socket
import sys
import threading
import time
import traceback
import warnings
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import BinaryIO, NoReturn, cast

from durable_conformance._support.portable import portable
from durable_conformance.harness import AnyHarness, Effects, Opening
from durable_core.contract import Durable


@dataclass(frozen=True, slots=True)
class Request:
    """A call of a store's method. The child makes its own effect of an `EffectOf` argument.

    With `dies_after`, the child dies so many seconds after the call has begun.
    """

    number: int
    part: str
    method: str
    arguments: tuple[object, ...]
    options: dict[str, object]
    dies_after: float | None = None


@dataclass(frozen=True, slots=True)
class Reply:
    """What the call gave or raised, and how long it took."""

    number: int
    answer: object
    raised: BaseException | None
    seconds: float = 0.0


@dataclass(frozen=True, slots=True)
class EffectOf:
    """An effect that adds to a counter and returns a value, or that kills the child."""

    counter: str
    gives: object = "done"
    kills: bool = False


def moment_of(text: str) -> datetime:
    """Unpickles a `datetime` from a process whose `datetime` class is patched to be wrong."""
    return datetime.fromisoformat(text)


def found(name: str) -> AnyHarness:
    """Makes the harness that `module:class` or `path/of/a/file.py:class` names."""
    module, _, path = name.rpartition(":")
    if module.endswith(".py"):
        spec = importlib.util.spec_from_file_location(f"harness_{abs(hash(module))}", module)
        if spec is None or spec.loader is None:
            raise ImportError(f"there is no harness in {module}")
        loaded = importlib.util.module_from_spec(spec)
        sys.modules[spec.name] = loaded
        spec.loader.exec_module(loaded)
    else:
        loaded = importlib.import_module(module)
    made: object = loaded
    for part in path.split("."):
        made = getattr(made, part)
    if not (isinstance(made, type) and issubclass(made, AnyHarness)):
        raise ImportError(f"{name} is not a Harness")
    return made()


def read(pipe: BinaryIO) -> object:
    """Reads one message. Raises: `EOFError` when the other side is gone."""
    size = pipe.read(4)
    if len(size) < 4:
        raise EOFError
    return pickle.loads(pipe.read(int.from_bytes(size, "big")))


def packed(message: object) -> bytes:
    """Returns one message as bytes."""
    body = pickle.dumps(message)
    return len(body).to_bytes(4, "big") + body


def _packed_reply(reply: Reply) -> bytes:
    """Returns a reply as it is, or else a plain copy. Raises if the parent could read neither."""
    try:
        pickle.loads(pickle.dumps(reply))
    except Exception:
        reply = replace(reply, answer=portable(reply.answer))
        pickle.loads(pickle.dumps(reply))
    return packed(reply)


@dataclass(frozen=True, slots=True)
class Forker:
    """Forks a process that serves its own connection, with a new harness and a new store."""

    harness: str
    connection: int
    inherited: Sequence[int]

    def fork(self) -> int:
        """Returns the new process's id."""
        with warnings.catch_warnings():
            # Python warns of a fork in a process with threads, which is what is tested.
            warnings.simplefilter("ignore", DeprecationWarning)
            pid = os.fork()
        if pid == 0:
            try:
                # Close the parent's connection, or the suite would not notice the parent's death.
                for descriptor in self.inherited:
                    os.close(descriptor)
                _serve(self.harness, self.connection, is_fork=True)
            finally:
                os._exit(1)  # it must not return to the event loop of its parent
        os.close(self.connection)
        return pid


class Child:
    """Carries out requests, each in a task of its own."""

    def __init__(
        self, harness: AnyHarness, at: Opening, output: BinaryIO, forker: Forker | None = None
    ) -> None:
        self._harness, self._at, self._output, self._forker = harness, at, output, forker

    async def serve(self, requests: asyncio.Queue[Request | None]) -> None:
        """Opens the datastore and carries out requests until there are no more."""
        async with AsyncExitStack() as exits:
            opened = await exits.enter_async_context(self._harness.open(self._at))
            durable = cast("Durable[object]", opened)
            parts: dict[str, object] = {
                "durable": durable,
                "checkpointer": durable.checkpointer,
                "scheduler": durable.scheduler,
                "process": self._forker,
            }
            self._send(Reply(0, os.getpid(), None))
            async with asyncio.TaskGroup() as group:
                while (request := await requests.get()) is not None:
                    group.create_task(self._answer(parts[request.part], request))

    async def _answer(self, part: object, request: Request) -> None:
        if request.dies_after is not None:
            _die_after(request.dies_after)
        began = time.perf_counter()
        try:
            arguments = [
                self._effect(one) if isinstance(one, EffectOf) else one for one in request.arguments
            ]
            given = getattr(part, request.method)(*arguments, **request.options)
            answer = await given if inspect.isawaitable(given) else given
            reply = Reply(request.number, answer, None, time.perf_counter() - began)
        except asyncio.CancelledError:
            raise
        except BaseException as raised:
            reply = Reply(request.number, None, raised, time.perf_counter() - began)
        self._send(reply)

    def _effect(self, wanted: EffectOf) -> object:
        # The cast holds, because the effects go only to a store of the same harness.
        effects = cast("Effects[object]", self._harness.effects(self._at))
        if not wanted.kills:
            return effects.add(wanted.counter, wanted.gives)
        made = effects.inside(wanted.counter, lambda: os.kill(os.getpid(), signal.SIGKILL))
        return made if made is not None else effects.add(wanted.counter, wanted.gives)

    def _send(self, reply: Reply) -> None:
        try:
            message = _packed_reply(reply)
        except Exception:
            message = packed(
                Reply(reply.number, None, RuntimeError(repr(reply.raised or reply.answer)))
            )
        self._output.write(message)
        self._output.flush()


def _die_after(seconds: float) -> None:
    """Has the kernel end this process as SIGKILL does, without running any of its code.

    A signal from the parent would seldom arrive inside a short call.
    """
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.setitimer(signal.ITIMER_REAL, max(seconds, 1e-6))  # zero would mean never


def main(harness: str) -> None:
    """Forks a child for each connection that the parent sends, until the parent is gone.

    That way the store is imported only once.
    """
    found(harness)
    # Or a child's first full garbage collection would outlast the call that a kill aims at.
    gc.freeze()
    os.dup2(2, 1)  # what a store prints goes to stderr, not to the parent's stdout
    # Children are reaped automatically: the suite notices a child's end by its closed connection.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # on Ctrl+C the suite ends the children
    with socket.socket(fileno=0) as parent:
        while connections := socket.recv_fds(parent, 1, 2)[1]:
            if os.fork() == 0:
                parent.close()
                signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                _serve(harness, *connections)
            for connection in connections:
                os.close(connection)


def _serve(
    harness: str, connection: int, for_fork: int | None = None, *, is_fork: bool = False
) -> NoReturn:
    """Does what the parent asks, until it closes the connection."""
    source = os.fdopen(connection, "rb")
    output = os.fdopen(os.dup(connection), "wb")
    at = read(source)
    assert isinstance(at, Opening)
    forker = None if for_fork is None else Forker(harness, for_fork, (connection, output.fileno()))
    try:
        asyncio.run(_run(Child(found(harness), at, output, forker), source))
    except BaseException as raised:
        if is_fork:  # a store may refuse to open in a fork, so report the error
            output.write(packed(Reply(0, None, RuntimeError(repr(raised)))))
            output.flush()
        else:
            traceback.print_exc()
    os._exit(1)


async def _run(child: Child, source: BinaryIO) -> None:
    requests: asyncio.Queue[Request | None] = asyncio.Queue()
    loop = asyncio.get_running_loop()

    def listen() -> None:
        try:
            while True:
                request = read(source)
                assert request is None or isinstance(request, Request)
                loop.call_soon_threadsafe(requests.put_nowait, request)
        except EOFError:
            os._exit(0)  # the parent is gone: nothing is left running

    threading.Thread(target=listen, daemon=True).start()
    await child.serve(requests)
    os._exit(0)  # without waiting for what the store has left running


def search_path() -> list[str]:
    """Returns where this process finds modules, for a child to find the same."""
    return [str(Path(part).resolve()) if part else os.getcwd() for part in sys.path]
