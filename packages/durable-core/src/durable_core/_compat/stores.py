"""Adapts stores that were written to the first release's contract to the current one.

Each adapter forwards what has not changed. It drops what is only shown to operators, and refuses
what such a store cannot do. `ask_roundtrip` also serves the stores of release 0.2.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Generic, Protocol, TypeVar, cast, runtime_checkable

from durable_core import keys
from durable_core._compat.renamed import SCHEDULER_METHODS, STATES
from durable_core._values.hints import signature_of
from durable_core.contract import (
    Catalog,
    Checkpointer,
    Client,
    Durable,
    Entry,
    Failed,
    Listed,
    Pass,
    Recorded,
    Scheduler,
    State,
    T,
    Turn,
    Wait,
)
from durable_core.errors import Misconfigured, NotAsked, ReservedKey

C = TypeVar("C", bound=Client)

_ZERO = timedelta(0)
_FORMER_METHODS = {current: former for former, current in SCHEDULER_METHODS.items()}
_FORMER_STATES: dict[str, str] = {current: former for former, current in STATES.items()}


@runtime_checkable
class Timed(Protocol):
    """A store whose clock need not be the system's."""

    @property
    def monotonic(self) -> Callable[[], float]:
        """Seconds that pass as the store's clock does."""
        ...


def ask_roundtrip(checkpointer: object, coding_class: type) -> object:
    """Returns the `Coding` of a checkpointer that has no `coding`, or else something arbitrary.

    Given its own class, `Coding.roundtrip` returns its instance, and such a checkpointer passes the
    call on. The class is an argument because its module imports this one.
    """
    try:
        return cast("Checkpointer", checkpointer).roundtrip(coding_class)  # or this raises
    except Exception:
        return None


def adapter_for(store: object) -> object | None:
    """Returns an adapter for a store, a half of one or a joined client of the first release; `None`
    for anything else.
    """
    # each cast follows from the checks before it
    if _lacks_parameter(store, "arrive", "asked"):
        return (
            FormerDurable(cast("Durable", store))
            if hasattr(store, "checkpointer")
            else FormerClient(cast("Client", store))
        )
    if _lacks_parameter(store, "record", "took"):
        return FormerCheckpointer(cast("Checkpointer", store))
    if hasattr(store, "make_ready") and not hasattr(store, "make_due"):
        return FormerScheduler(store)
    return None


def _lacks_parameter(store: object, method: str, name: str) -> bool:
    if not hasattr(store, method):
        return False
    parameters = signature_of(getattr(store, method)).parameters
    return name not in parameters and not any(
        one.kind is one.VAR_KEYWORD for one in parameters.values()
    )


class Adapter(Generic[T]):
    """Forwards every attribute that a subclass does not have."""

    def __init__(self, store: T) -> None:
        self._store = store

    def __repr__(self) -> str:
        return repr(self._store)

    def __getattr__(self, name: str) -> object:
        return getattr(self._store, name)

    def _refusal(self, feature: str) -> Misconfigured:
        name = type(self._store).__name__
        return Misconfigured(
            f"{name} is written to the contract of the first release, which has no {feature}: "
            "upgrade the store"
        )


class FormerCheckpointer(Adapter[Checkpointer]):
    """A checkpointer.

    It cannot be migrated, so any of its histories may have sleeps, clocks and reads under plain
    names.
    """

    has_plain_names = True

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        """Records a value, without how long its step took."""
        return await self._store.record(holder, key, value)

    async def claim(
        self, workflow: str, budget: timedelta, alive: timedelta, /, *, worker: str = ""
    ) -> Pass | None:
        """Takes the workflow, without the name of the worker."""
        return await self._store.claim(workflow, budget, alive)

    async def restart(self, holder: Pass, value: object, /, *, after: str | None = None) -> None:
        """Raises: `Misconfigured`."""
        raise self._refusal(f"restart, so workflow {holder.workflow!r} cannot return `Again`")


class FormerScheduler(Adapter[object]):
    """A scheduler."""

    def __getattr__(self, name: str) -> object:
        return getattr(self._store, _FORMER_METHODS.get(name, name))

    async def make_due(
        self, workflow: str, /, *, revive: bool = False, ahead: timedelta = _ZERO
    ) -> None:
        """Lets the workflow run. Raises: `Misconfigured` with `ahead`."""
        if ahead:
            raise self._refusal(f"priorities, so workflow {workflow!r} cannot have `ahead`")
        await cast("Callable[..., Awaitable[None]]", self.make_ready)(workflow, revive=revive)


class FormerClient(Adapter[C]):
    """A client that writes in the application's transaction."""

    async def arrive(
        self,
        workflow: str,
        key: str,
        value: object,
        /,
        *,
        asked: bool = False,
        ahead: timedelta = _ZERO,
    ) -> Recorded:
        """Records a value and lets the workflow run. Raises: `Misconfigured` with `ahead`."""
        if ahead:
            raise self._refusal(f"priorities, so workflow {workflow!r} cannot have `ahead`")
        if asked:
            await self._check_asked(workflow, key)
        return await self._store.arrive(workflow, key, value)

    async def deliver(
        self, workflow: str, value: object, /, *, once: str | None = None, asked: bool = False
    ) -> Entry[object]:
        """Adds a message to the inbox and lets the workflow run."""
        if asked:
            await self._check_asked(workflow, None)
        return await self._store.deliver(workflow, value, once=once)

    async def _check_asked(self, workflow: str, key: str | None) -> None:
        call = "deliver" if key is None else "arrive"
        raise self._refusal(
            f"way to tell what workflow {workflow!r} waits for, so call its `{call}`"
        )


class FormerDurable(FormerClient[Durable]):
    """A whole store."""

    def __init__(self, store: Durable) -> None:
        super().__init__(store)
        self.checkpointer = adapter_for(store.checkpointer) or store.checkpointer
        self.scheduler = adapter_for(store.scheduler) or store.scheduler

    async def arrive(
        self,
        workflow: str,
        key: str,
        value: object,
        /,
        *,
        asked: bool = False,
        ahead: timedelta = _ZERO,
    ) -> Recorded:
        """Records a value and lets the workflow run.

        Under a key that is reserved since, that takes two commits.
        """
        try:
            return await super().arrive(workflow, key, value, asked=asked, ahead=ahead)
        except ReservedKey:  # the store checks its keys with the current core
            if not keys.is_former_name(key):
                raise
        recorded = await self._store.checkpointer.supply(workflow, key, value)
        await cast("Scheduler", self.scheduler).make_due(workflow)
        return recorded

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        """Takes turns, without the name of the worker."""
        return await self._store.begin(wait, budget, limit=limit)

    async def renew(self, turn: Turn, /, *, waiting: Sequence[Wait] | None = None) -> Turn | None:
        """Renews the turn, without what it waits for."""
        return await self._store.renew(turn)

    async def finish(self, turn: Turn, value: object, /, *, seen: str | None = None) -> Recorded:
        """Ends the workflow, without looking for unread messages."""
        return await self._store.finish(turn, value)

    async def restart(self, turn: Turn, value: object, /, *, after: str | None = None) -> None:
        """Raises: `Misconfigured`."""
        raise self._refusal(f"restart, so workflow {turn.holder.workflow!r} cannot return `Again`")

    async def pause(
        self,
        turn: Turn,
        due: datetime | None,
        /,
        *,
        waiting: Sequence[Wait] = (),
        reason: str | None = None,
        trace: str = "",
    ) -> None:
        """Ends the pass, without what it waits for."""
        await self._store.pause(turn, due)

    async def fail(
        self,
        turn: Turn,
        reason: str,
        again_in: timedelta | None,
        /,
        *,
        trace: str = "",
        attempt: int | None = None,
    ) -> None:
        """Ends the pass as a failed attempt, without the traceback."""
        if attempt == 1 and again_in is not None:  # it does not count
            return await self._store.hand_back(turn, again_in)
        if attempt is not None and attempt > 1:  # the store adds one
            turn = replace(turn, delivery=replace(turn.delivery, attempt=attempt - 1))
        await self._store.fail(turn, reason, again_in)

    async def workflows(
        self,
        /,
        *,
        prefix: str = "",
        state: State | None = None,
        after: str | None = None,
        limit: int = 100,
    ) -> Sequence[Listed]:
        """Returns a page of workflows, with the current names of their states.

        Those that are retrying count as sleeping.
        """
        if not hasattr(self._store, "workflows"):
            raise Misconfigured(f"{type(self._store).__name__} does not list its workflows")
        if state == "retrying":
            return []
        former = None if state is None else cast("State", _FORMER_STATES.get(state, state))
        page = await cast("Catalog", self._store).workflows(
            prefix=prefix, state=former, after=after, limit=limit
        )
        return [replace(listed, state=STATES.get(listed.state, listed.state)) for listed in page]

    async def _check_asked(self, workflow: str, key: str | None) -> None:
        """Checks whether the workflow can still read a message or a record for its engine.

        The write is another commit.
        """
        if key is not None and not keys.is_for_engine(key):
            return await super()._check_asked(workflow, key)
        records = await self._store.checkpointer.load(workflow)
        if not records or (keys.OUTCOME in records and key not in records):
            raise NotAsked(workflow, key, "finished" if records else None)
        if key is None and isinstance(await self._store.result(workflow), Failed):
            raise NotAsked(workflow, None, "failed")
