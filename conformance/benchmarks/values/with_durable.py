"""Takes a value along each path, from the client through the store to the worker."""

import time
from collections.abc import Awaitable, Callable
from typing import Never

from durable_core.contract import Durable
from durable_flow import BlockingClient, workflow
from durable_flow.runtime import Run, Worker

PATHS = ("step", "its replay", "start", "job", "child", "replay past it", "signal")


def annotated[F: Callable[..., object]](declared: object, *names: str) -> Callable[[F], F]:
    def annotate(function: F) -> F:
        function.__annotations__.update(dict.fromkeys(names, declared))
        return function

    return annotate


async def measure_paths(
    store: Durable[Never], client: BlockingClient, key: int, declared: type[object], given: object
) -> dict[str, float]:
    """Returns the seconds of CPU on each path."""
    received: list[object] = []

    @annotated(declared, "return")
    async def fetch() -> object:
        return given

    @workflow
    async def stepping(run: Run) -> None:
        received.append(await run.step("fetch", fetch))
        await run.awaiting("go", bool)

    @workflow
    @annotated(declared, "value")
    async def taking(_run: Run, value: object) -> None:
        received.append(value)

    @client.job(name=f"job{key}")
    @annotated(declared, "value")
    async def job(value: object) -> None:
        received.append(value)

    @workflow
    @annotated(declared, "value", "return")
    async def echo(_run: Run, value: object) -> object:
        return value

    @workflow
    async def parent(run: Run) -> None:
        received.append(await run.child("echo", echo, key, given))
        await run.awaiting("go", bool)

    @workflow
    async def waiting(run: Run) -> None:
        received.append(await run.awaiting("value", declared))

    async def settle() -> None:  # a new worker has no cache, so it replays
        await Worker(store).settle([stepping, taking, job, echo, parent, waiting])

    await waiting.start(store, key)
    await settle()
    calls: list[Callable[[], Awaitable[object]]] = [
        lambda: stepping.start(store, key),
        lambda: stepping.signal(store, key, "go", True),
        lambda: taking.start(store, key, given),
        lambda: job.adelay(given),
        lambda: parent.start(store, key),
        lambda: parent.signal(store, key, "go", True),
        lambda: waiting.signal(store, key, "value", given),
    ]
    seconds: dict[str, float] = {}
    for path, call in zip(PATHS, calls, strict=True):
        began = time.process_time()
        await call()
        await settle()
        seconds[path] = time.process_time() - began
        assert received == [given], f"{path}: the value did not arrive once"
        received.clear()
    return seconds
