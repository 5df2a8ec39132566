"""For stores with a custom codec: decodes error texts, and refuses writes with a wrong codec."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import cast

from durable_core import NotParsed, Store, keys
from durable_core.contract import Failure, Listed, Written
from durable_core.history.sealing import Sealer, is_sealed, label_of
from durable_flow._timeline.status import read_history
from durable_flow.jobs._records.forms import ENQUEUED_BY, POSITIONAL
from durable_flow.runtime import status
from durable_flow.runtime._interface.operators import BY_HAND

ADVICE = "pass the application's codec or store with --app module:attribute"
UNREADABLE = f"(encoded: {ADVICE})"

_IF_DEFAULT = "If it uses the default codec, pass --app durable_core:JsonCodec"

_NEIGHBOURS = 20
_IN_START_NOTES = frozenset(
    {"ahead", "begins", "by_message", "context", "deadline", "delay"}
    | {BY_HAND, ENQUEUED_BY, POSITIONAL}
)


class Revealing:
    """Wraps a store, and decodes the error texts that its codec has encoded ("sealed").

    A text that cannot be decoded is replaced by a hint to pass `--app`. All other methods are the
    store's own.

    `is_codec_assumed` says that the store has the default codec only because nobody named the
    application's. `is_confined` says that the operator has named the only queue to change.
    """

    def __init__(self, store: Store, *, is_codec_assumed: bool, is_confined: bool = False) -> None:
        self._store = store
        self._sealer = Sealer.of(store)
        self.is_codec_assumed = is_codec_assumed
        self.is_confined = is_confined

    def __repr__(self) -> str:
        return repr(self._store)

    def __getattr__(self, name: str) -> object:
        found = getattr(self._store, name)
        # Optional methods are wrapped here. Defined on the class, they would make every store seem
        # to have their protocols.
        if name == "locate":
            return partial(self._read_one, found)
        if name == "workflows":
            # `status` uses `look_up` only if `workflows` is a method of the same object.
            return self._workflows
        is_list = name in ("queue_workflows", "workflows_by_name")
        return partial(self._read_page, found) if is_list else found

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # pyright: ignore[reportIncompatibleMethodOverride]
        """The store's class: `isinstance` does not ask `__getattr__` for optional protocols."""
        return type(self._store)

    async def look_up(self, workflow: str, /) -> Listed | None:
        """Lets `status` ask only the workflow's shard, if the store can."""
        return await self._read_one(partial(status, self._store), workflow)

    async def _workflows(self, /, **filters: object) -> Sequence[Listed]:
        return await self._read_page(self._store.workflows, **filters)

    async def _read_page(
        self, read: Callable[..., Awaitable[Sequence[Listed]]], /, **filters: object
    ) -> Sequence[Listed]:
        return self._reveal_page(await read(**filters))

    async def _read_one(
        self, read: Callable[[str], Awaitable[Listed | None]], workflow: str, /
    ) -> Listed | None:
        one = await read(workflow)
        return None if one is None else self._reveal(one)

    async def recent(
        self, /, *, before: tuple[datetime, str] | None = None, limit: int = 100
    ) -> Sequence[Listed]:
        """See `Catalog`."""
        return self._reveal_page(await self._store.recent(before=before, limit=limit))

    async def due(self, before: datetime, /, *, limit: int = 100) -> Sequence[Listed]:
        """See `Catalog`."""
        return self._reveal_page(await self._store.due(before, limit=limit))

    async def failure(self, workflow: str, /) -> Failure | None:
        """See `Catalog`."""
        failure = self._sealer.reveal(await self._store.failure(workflow))
        if failure is None:
            return None
        reason = _label_if_sealed(failure.reason)
        return replace(failure, reason=reason, trace=_label_if_sealed(failure.trace))

    def _reveal_page(self, page: Sequence[Listed]) -> Sequence[Listed]:
        return [self._reveal(one) for one in page]

    def _reveal(self, one: Listed) -> Listed:
        one = self._sealer.reveal(one)
        if one.reason and is_sealed(one.reason):
            return replace(one, reason=_label_if_sealed(one.reason))
        return one


def revealing(store: Store, *, is_codec_assumed: bool = False, is_confined: bool = False) -> Store:
    """Wraps a store in `Revealing`, as the CLI and the web console use it, unless it is wrapped."""
    if isinstance(store, Revealing):
        return store
    # The cast holds because `__getattr__` forwards all other methods to the store.
    return cast(
        "Store", Revealing(store, is_codec_assumed=is_codec_assumed, is_confined=is_confined)
    )


def _label_if_sealed(text: str) -> str:
    return label_of(text) + UNREADABLE if is_sealed(text) else text


def explain(unreadable: NotParsed) -> str:
    """Says what to do about a record that the codec cannot decode."""
    return (
        f"this codec cannot decode {unreadable.key!r} of workflow {unreadable.workflow!r}: {ADVICE}"
    )


async def check_codec(store: Store, workflow: str) -> None:
    """Refuses to write to a workflow unless the codec reads what the application wrote.

    The workflow that ran last is checked too, if this one has no records or nobody named the codec:
    the records of this one may be older than the application's codec.

    Raises:
        ValueError: The codec is another one, or nothing shows which one the application has.
    """
    is_assumed = isinstance(store, Revealing) and store.is_codec_assumed
    try:
        has_records = await _has_readable_records(store, workflow, is_assumed=is_assumed)
        if has_records and not is_assumed:
            return
        other = await _latest_with_records(store, but=workflow)
        if other is not None:
            await _has_readable_records(store, other, is_assumed=is_assumed)
    except NotParsed as unreadable:
        message = f"nothing was changed, because {explain(unreadable)}"
        raise ValueError(f"{message}. {_IF_DEFAULT}" if is_assumed else message) from None
    if not is_assumed or has_records or other is not None:
        return
    if await _has_seen_custom_codec(store):
        reason = "a program has opened this store with a custom codec"
    elif await status(store, workflow):
        reason = f"no record shows the codec of {workflow!r}"
    else:
        return
    raise ValueError(f"nothing was changed, because {reason}: {ADVICE}. {_IF_DEFAULT}")


async def _has_seen_custom_codec(store: Store) -> bool:
    """Returns whether the store knows of a custom codec. Not every store notes that."""
    ask: Callable[[], Awaitable[bool]] | None = getattr(store, "has_seen_custom_codec", None)
    return ask is not None and await ask()


async def has_wrong_codec(store: Store) -> bool:
    """Returns whether the codec fails on the workflow that ran last.

    Only a worker notes the codec, so another one may misread a waiting workflow without an error.
    """
    try:
        for one in await store.recent(limit=1):
            await read_history(store, one.workflow)
    except NotParsed:
        return True
    return False


async def _has_readable_records(store: Store, workflow: str, *, is_assumed: bool) -> bool:
    """Returns whether a workflow has records. Raises: `NotParsed` if they have another codec."""
    try:
        history = await read_history(store, workflow)
        if is_assumed and _has_wrapped_start(history):
            raise NotParsed(workflow, keys.STARTED, "", "another codec wrote it")
        return bool(history)
    except NotParsed as unreadable:
        # A codec that somebody named and that reads the first record is the right one. A damaged
        # record must not block `cancel`.
        if is_assumed or not await _comes_after_the_first(store, workflow, unreadable.key):
            raise
        return True


def _has_wrapped_start(history: Mapping[str, Written]) -> bool:
    """Returns whether a codec has wrapped the start record in other JSON. [RUN-CODEC-NOTE]

    The plain record is a dict. A codec that wraps each value in a dict gives the start record and
    the input the same keys.
    """
    if keys.STARTED not in history or keys.INPUT not in history:
        return False
    note, given = history[keys.STARTED].value, history[keys.INPUT].value
    if not isinstance(note, dict):
        return True
    names = set(cast("dict[str, object]", note))
    is_like_input = isinstance(given, dict) and names == set(cast("dict[str, object]", given))
    return is_like_input and bool(names) and names.isdisjoint(_IN_START_NOTES)


async def _comes_after_the_first(store: Store, workflow: str, unreadable_key: str) -> bool:
    try:
        await store.checkpointer.load(workflow, skip=1)
    except NotParsed as unreadable:
        return unreadable.key == unreadable_key
    return False


async def _latest_with_records(store: Store, *, but: str) -> str | None:
    """Returns the workflow of this queue that ran last, or else any that has records."""
    for find in (store.recent, store.workflows):
        for one in await find(limit=_NEIGHBOURS):
            if one.records and not one.other_queue and one.workflow != but:
                return one.workflow
    return None
