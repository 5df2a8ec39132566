"""LangGraph: `DurableSaver` keeps the threads of a graph in a store, also where no workflow runs
it.
"""

# LangGraph's configs have these keys, whatever the type says.
# pyright: reportTypedDictNotRequiredAccess=false

from __future__ import annotations

from base64 import b64decode
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, Generic, NamedTuple, NoReturn, TypeVar, cast  # noqa: TID251 # their signatures have `Any`

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    get_checkpoint_metadata,
)
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.checkpoint.serde.base import SerializerProtocol

from durable_ai._exact import is_plain
from durable_ai._packed import DataSerializer, serialized, unpacked
from durable_core.contract import Durable
from durable_core.errors import DurableError, Misconfigured

__all__ = ["DurableSaver", "Overtaken"]

E = TypeVar("E")

# in a config: a checkpoint, and how many others had it as their parent when it was read
_SEEN = "__durable_seen"
# writes by who calls the graph: each time all that there are
_NO_TASK = "00000000-0000-0000-0000-000000000000"


class Overtaken(DurableError):
    """Another run has gone on from the same checkpoint, and was first.

    Nothing of this run's next checkpoint was saved.
    """


class DurableSaver(BaseCheckpointSaver[str], Generic[E]):
    """A checkpointer of LangGraph over a store:
    `builder.compile(checkpointer=DurableSaver(store))`.

    It is for `ainvoke` and `astream`. Nobody starts a run again that a crash has ended: for that
    call `run_graph` in a workflow, which needs no checkpointer.

    Of two runs that go on from one checkpoint the first to save the next one has the thread, and
    the other ends with `Overtaken`: so a run that everybody took for dead cannot undo what came
    after it. Who names an old checkpoint in the config may leave it in another direction, as
    always.

    A thread is the workflow `langgraph/` and its id. It is read as a whole when a run begins.

    Args:
        store: Where the threads are kept.
        serde: A serializer of LangGraph, such as `EncryptedSerializer`. It gets all values and
            metadata; the names of threads, channels and tasks are stored as they are. The default
            reads only instances of loaded classes that hold data.
    """

    def __init__(self, store: Durable[E], *, serde: SerializerProtocol | None = None) -> None:
        super().__init__(serde=serde or DataSerializer())
        self._has_own_serde = serde is not None
        self._store = store.checkpointer

    def get_next_version(self, current: str | None, channel: None) -> str:
        """Returns a version that no other run gives to another value."""
        return _versions.get_next_version(current, channel)

    def get_tuple(self, config: RunnableConfig) -> NoReturn:
        """Refuses what is not asynchronous."""
        raise Misconfigured(
            "DurableSaver is asynchronous: call `ainvoke` or `astream` of the graph"
        )

    async def aput(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        """Saves a checkpoint. Raises: `Overtaken`."""
        place = config["configurable"]
        parent, values = place.get("checkpoint_id"), checkpoint["channel_values"]
        record = {
            "space": place["checkpoint_ns"],
            "parent": parent,
            "checkpoint": self._packed({**checkpoint, "channel_values": {}}),
            "metadata": self._packed(get_checkpoint_metadata(config, metadata)),
            "versions": self._packed(new_versions),
            "values": {
                channel: self._packed(values[channel])
                for channel in new_versions
                if channel in values
            },
        }
        if parent is None and metadata.get("step") != -1:
            # several may stand alone; of first ones, as a run has it, there is one
            turn = checkpoint["id"]
        else:
            seen, count = place.get(_SEEN, ("", 0))
            turn = f"{parent or ''} {count if seen == parent else 0}"
        key = f"after {place['checkpoint_ns']} {turn}"
        if not (await self._store.supply(_workflow(config), key, record)).first:
            raise Overtaken(
                f"thread {place['thread_id']!r} has gone on in another run: begin again from its "
                "latest checkpoint"
            )
        return _config(config, checkpoint["id"])

    async def aput_writes(
        self,
        config: RunnableConfig,
        writes: Sequence[tuple[str, Any]],
        task_id: str,
        task_path: str = "",
    ) -> None:
        """Saves what a task wrote, in one record."""
        place = config["configurable"]
        record = {
            "space": place.get("checkpoint_ns", ""),
            "of": place["checkpoint_id"],
            "task": task_id,
            "path": task_path,
            "writes": [[channel, *self._packed(value)] for channel, value in writes],
        }
        await self._store.append(_workflow(config), record)

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        """Returns the checkpoint that the config names, or the one that was saved last."""
        return (await self._thread(config)).tuple(config)

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        """Gives the checkpoints of a thread, the newest first."""
        if config is None:
            raise Misconfigured(
                "DurableSaver lists one thread at a time: give a config with its `thread_id`"
            )
        thread = await self._thread(config)
        for one in thread.saver.list(config, filter=filter, before=before, limit=limit):
            yield thread.seen(one)

    async def aget_delta_channel_history(
        self, *, config: RunnableConfig, channels: Sequence[str]
    ) -> Mapping[str, Any]:
        """Returns what was written to the channels since they were last saved whole."""
        return (await self._thread(config)).saver.get_delta_channel_history(
            config=config, channels=channels
        )

    async def adelete_thread(self, thread_id: str) -> None:
        """Forgets a thread. A run that is under way cannot bring it back."""
        await self._store.discard(_workflow({"configurable": {"thread_id": thread_id}}))

    def _packed(self, value: object) -> list[object]:
        """Returns a value as it is recorded.

        The application's serializer gets every value, because it may encrypt them.
        """
        if is_plain(value) and not self._has_own_serde:
            return [value]
        return serialized(value, self.serde)

    async def _thread(self, config: RunnableConfig) -> _Thread:
        thread = _Thread(self.serde)
        for record in (await self._store.load(_workflow(config))).values():
            thread.add(config, cast("dict[str, Any]", record))
        return thread


class _Thread:
    """A thread that was loaded, as LangGraph's own saver in memory has it: that one knows how to
    find and to list.
    """

    def __init__(self, serde: SerializerProtocol) -> None:
        self.saver, self._serde = InMemorySaver(serde=_Lazy(serde)), serde
        self._children: Counter[tuple[str, str | None]] = Counter()
        self._latest: dict[str, str] = {}
        self._finished: set[tuple[str, ...]] = set()

    def add(self, config: RunnableConfig, record: dict[str, Any]) -> None:
        """Takes the next record."""
        space = record["space"]
        place = {"thread_id": config["configurable"]["thread_id"], "checkpoint_ns": space}
        if "writes" in record:
            task = space, record["of"], record["task"]
            if (
                any(channel not in WRITES_IDX_MAP for channel, *_ in record["writes"])
                and record["task"] != _NO_TASK
            ):
                if task in self._finished:
                    return  # two runs did the same: what they wrote is never mixed
                self._finished.add(task)
            writes = [(channel, _typed(parts)) for channel, *parts in record["writes"]]
            at = RunnableConfig(configurable={**place, "checkpoint_id": record["of"]})
            self.saver.put_writes(at, writes, record["task"], record["path"])
            return
        parent, checkpoint = record["parent"], unpacked(record["checkpoint"], self._serde)
        if parent is not None and parent not in self.saver.storage[place["thread_id"]][space]:
            return  # by a run that went on after the thread was deleted
        checkpoint["channel_values"] = {
            channel: _typed(parts) for channel, parts in record["values"].items()
        }
        at = RunnableConfig(configurable={**place, "checkpoint_id": parent})
        self.saver.put(
            at,
            checkpoint,
            unpacked(record["metadata"], self._serde),
            unpacked(record["versions"], self._serde),
        )
        self._children[space, parent] += 1
        self._latest[space] = checkpoint["id"]

    def tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        """Returns the checkpoint that the config names, or the last one, whatever the clocks said
        that gave them their ids.
        """
        place = config["configurable"]
        checkpoint = place.get("checkpoint_id") or self._latest.get(place.get("checkpoint_ns", ""))
        found = self.saver.get_tuple(_config(config, checkpoint)) if checkpoint else None
        return None if found is None else self.seen(found)

    def seen(self, found: CheckpointTuple) -> CheckpointTuple:
        """Notes in the config how many have gone on from here: who does so now is the next one, and
        not in their way.
        """
        place = found.config["configurable"]
        count = self._children[place["checkpoint_ns"], place["checkpoint_id"]]
        if count:
            found = found._replace(
                config={"configurable": {**place, _SEEN: (place["checkpoint_id"], count)}}
            )
        return found


class _Typed(NamedTuple):
    """A value as it is recorded."""

    kind: str
    text: str


class _Lazy:
    """Reads a value when it is asked for: of a long thread few are."""

    def __init__(self, serde: SerializerProtocol) -> None:
        self._serde = serde

    def dumps_typed(self, obj: object) -> tuple[str, Any]:
        return (obj.kind, obj.text) if isinstance(obj, _Typed) else self._serde.dumps_typed(obj)

    def loads_typed(self, data: tuple[str, bytes | str]) -> Any:
        kind, held = data
        return self._serde.loads_typed((kind, b64decode(held) if isinstance(held, str) else held))


def _typed(parts: list[Any]) -> object:
    return parts[0] if len(parts) == 1 else _Typed(*parts)


def _config(config: RunnableConfig, checkpoint: str) -> RunnableConfig:
    place = config["configurable"]
    named = {
        "thread_id": place["thread_id"],
        "checkpoint_ns": place.get("checkpoint_ns", ""),
        "checkpoint_id": checkpoint,
    }
    return {"configurable": named}


def _workflow(config: RunnableConfig) -> str:
    return f"langgraph/{config['configurable']['thread_id']}"


_versions = InMemorySaver()
