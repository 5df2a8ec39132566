"""`ScopeCalls`: implements the scope hook, for flow's sagas."""

from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextlib import contextmanager
from contextvars import Context
from typing import NoReturn, cast

from durable_core._kernel.api.caller import Caller
from durable_core._kernel.calls import Call, Clock, Mark
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.scopes import Scope, current_scope
from durable_core.contract import T
from durable_core.errors import Cancelled
from durable_core.hooks import _scopes as hook


class ScopeCalls:
    """The scopes of one replay. The hook describes each member."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._machine = caller.machine

    def listener(self, create: Callable[[], hook.L], /) -> hook.L:
        scopes = self._machine.scopes
        scopes.listener = scopes.listener or create()
        return cast("hook.L", scopes.listener)  # flow always creates the same class

    @property
    def _branch(self) -> Branch:
        return self._machine.loop.current_branch() or self._machine.main

    @property
    def path(self) -> str:
        return self._branch.path

    @property
    def group_error(self) -> BaseException | None:
        branch: Branch | None = self._branch
        while branch is not None and branch.task.cancelling():
            if branch.group_error is not None:
                return branch.group_error
            branch = branch.parent
        return None

    def calls_ahead(self) -> list[str]:
        return [trace.call for trace in self._machine.deploys.work_ahead()]

    async def enter(self) -> Scope:
        self._caller.check_place("Saga")
        branch = self._branch
        if branch.is_in_throw:
            await sleep(0)  # until the task shows all its frames
        entry = self._machine.loop.own_site().within(branch.site)
        scope = Scope(current_scope.get(), entry, branch.task)
        self._machine.scopes.open.append(scope)
        current_scope.set(scope)
        return scope

    def close(self, scope: hook.Scope, /) -> None:
        scopes = self._machine.scopes
        scopes.open = [one for one in scopes.open if one is not scope]

    @contextmanager
    def sparing(self, *, is_insisted: bool) -> Generator[None]:
        outer = current_scope.get()
        current_scope.set(Scope(outer, is_spared=True, is_insisted=is_insisted))
        try:
            yield
        finally:
            current_scope.set(outer)

    async def mark(self, key: str, value: Callable[[], object], /) -> None:
        await self._caller.call(key, Mark(value), key)

    def outside(self, request: Coroutine[object, object, T], /) -> Awaitable[T]:
        return self._machine.loop.outside(request)

    def cancellation_at(self, scope: hook.Scope, /) -> Cancelled | None:
        assert isinstance(scope, Scope)
        cancellation = self._machine.cancellation
        probe = Call("Saga", "Saga", Clock(), self._branch, scope.entry, Context(), scope)
        return cancellation.error_for(probe) if cancellation.is_exposed(probe) else None

    def note_told(self) -> None:
        self._branch.awareness.is_told = True

    def refuse(self, error: Exception, /) -> NoReturn:
        self._machine.loop.refuse(error)
