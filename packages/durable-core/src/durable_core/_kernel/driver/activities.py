"""`Activities`: the tasks on the application's loop that work for the calls of a pass."""

import asyncio
from collections.abc import Callable, Container, Coroutine

from durable_core._functions.scope import scope
from durable_core._kernel.calls import Call
from durable_core._kernel.loop.branch import Branch


class Activities:
    """At most one task for each call. It outlives its replay, if the function is replayed again.

    Attributes:
        news: Is set whenever the driver may have something to do.
        error: What ends the pass, such as a lost claim. The workflow never sees it.
        keys: Those of the calls that have a task, even if they have their endings already.
    """

    def __init__(self) -> None:
        self.news = asyncio.Event()
        self.error: BaseException | None = None
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self.keys: Container[str] = self._tasks.keys()
        self._owners: dict[str, Branch] = {}

    def __contains__(self, call: Call) -> bool:
        return call.key in self._tasks

    def __len__(self) -> int:
        return len(self._tasks)

    def start(
        self, call: Call, owner: Branch, work: Callable[[], Coroutine[object, object, object]]
    ) -> None:
        """Runs work with the caller's context variables. `owner` is its replay's main branch."""
        context = call.context.copy()
        context.run(scope.set, call.key)
        self._tasks[call.key] = asyncio.Task(self._run(call.key, work), context=context)
        self._owners[call.key] = owner

    async def _run(self, key: str, work: Callable[[], Coroutine[object, object, object]]) -> None:
        try:
            await work()
        except asyncio.CancelledError:
            pass  # the driver records the ending, if the pass goes on
        except BaseException as error:
            self.abort(error)
        finally:
            del self._tasks[key]
            del self._owners[key]
            self.news.set()

    def abort(self, error: BaseException) -> None:
        """Ends the pass with an error, unless it has one."""
        if self.error is None:
            self.error = error
        self.news.set()

    def raise_error(self) -> None:
        if self.error is not None:
            raise self.error

    def works_for(self, owner: Branch) -> bool:
        """Returns whether a task is left that a replay has begun."""
        return owner in self._owners.values()

    async def wait(self) -> None:
        if self._tasks:
            await asyncio.wait(self._tasks.values())
        for key in [key for key, task in self._tasks.items() if task.done()]:
            del self._tasks[key], self._owners[key]  # `asyncio.run` cancelled it before it began
