"""LangGraph: `DurableSaver` keeps the threads of a graph in a store, with or without a workflow."""

# LangGraph's configs have these keys, whatever the type says.
# pyright: reportTypedDictNotRequiredAccess=false

from base64 import b64decode
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, NamedTuple, NoReturn, cast  # noqa: TID251 # their signatures have `Any`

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


# A key in a config. Its value is a checkpoint's id, and how many children that had when it was
# read.
_SEEN = "__durable_seen"
# LangGraph's task id for the caller's own writes. They may be saved repeatedly, each time in full.
_NO_TASK = "00000000-0000-0000-0000-000000000000"


class Overtaken(DurableError):
    """Another run continued from the same checkpoint first.

    Nothing of this run's next checkpoint was saved.
    """


class DurableSaver[E](BaseCheckpointSaver[str]):
    """A LangGraph checkpointer that saves threads in a store.

    It supports `ainvoke` and `astream`. A crashed run does not resume automatically: for that, call
    `run_graph` in a workflow, which needs no checkpointer.

    If two runs continue from one checkpoint, the first to save wins, and the other raises
    `Overtaken`. So a stalled run cannot overwrite later checkpoints. A config that names an old
    checkpoint forks the thread from there, as usual.

    A thread is stored as the workflow `langgraph/` followed by its id, and is read whole when a run
    starts.

    The cost of that grows quadratically, so keep threads short, and remove them with
    `adelete_thread`. The console lists each thread as a waiting workflow, unless you give the saver
    its own file, `schema=` or `namespace=`.

    Invoke the graph with `durability="sync"`, or an early crash may lose the run and its input.
    After a crash, resume it with `graph.ainvoke(None, config)`.

    Args:
        store: Where the threads are kept.
        serde: A LangGraph serializer, such as `EncryptedSerializer`. It gets all values and
            metadata; the names of threads, channels and tasks are stored as they are. The default
            reads only instances of loaded classes that hold data.

    Example:
        graph = builder.compile(checkpointer=DurableSaver(store))
    """

    def __init__(self, store: Durable[E], *, serde: SerializerProtocol | None = None) -> None:
        super().__init__(serde=serde or DataSerializer())
        self._has_own_serde = serde is not None
        self._store = store.checkpointer

    def get_next_version(self, current: str | None, channel: None) -> str:
        """Returns a version that no other run gives to another value."""
        return _versions.get_next_version(current, channel)

    def get_tuple(self, config: RunnableConfig) -> NoReturn:
        """Raises an error: only the asynchronous methods are supported."""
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
            # A checkpoint without a parent conflicts with no other, unless it is a run's first
            # (step -1).
            turn = checkpoint["id"]
        else:
            seen, count = place.get(_SEEN, ("", 0))
            turn = f"{parent or ''} {count if seen == parent else 0}"
        key = f"after {place['checkpoint_ns']} {turn}"
        if not (await self._store.supply(_workflow(config), key, record)).first:
            raise Overtaken(
                f"thread {place['thread_id']!r} was advanced by another run: resume from its "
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
        """Yields the checkpoints of a thread, the newest first."""
        if config is None:
            raise Misconfigured(
                "DurableSaver lists one thread at a time: pass a config with its `thread_id`"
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
        """Deletes a thread. A run in flight cannot recreate it."""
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
    """A loaded thread, held in LangGraph's in-memory saver, which implements lookup and listing."""

    def __init__(self, serde: SerializerProtocol) -> None:
        self.saver, self._serde = InMemorySaver(serde=_Lazy(serde)), serde
        self._children: Counter[tuple[str, str | None]] = Counter()
        self._latest: dict[str, str] = {}
        self._finished: set[tuple[str, ...]] = set()

    def add(self, config: RunnableConfig, record: dict[str, Any]) -> None:
        """Adds the thread's next record: a checkpoint, or the writes of a task."""
        space = record["space"]
        place = {"thread_id": config["configurable"]["thread_id"], "checkpoint_ns": space}
        if "writes" in record:
            task = space, record["of"], record["task"]
            if (
                any(channel not in WRITES_IDX_MAP for channel, *_ in record["writes"])
                and record["task"] != _NO_TASK
            ):
                if task in self._finished:
                    return  # two runs saved the same task: keep only the first one's writes
                self._finished.add(task)
            writes = [(channel, _typed(parts)) for channel, *parts in record["writes"]]
            at = RunnableConfig(configurable={**place, "checkpoint_id": record["of"]})
            self.saver.put_writes(at, writes, record["task"], record["path"])
            return
        parent, checkpoint = record["parent"], unpacked(record["checkpoint"], self._serde)
        if parent is not None and parent not in self.saver.storage[place["thread_id"]][space]:
            return  # saved by a run that continued after the thread was deleted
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
        """Returns the checkpoint that the config names, or else the one that was saved last.

        Their ids depend on clocks, and do not decide the order.
        """
        place = config["configurable"]
        checkpoint = place.get("checkpoint_id") or self._latest.get(place.get("checkpoint_ns", ""))
        found = self.saver.get_tuple(_config(config, checkpoint)) if checkpoint else None
        return None if found is None else self.seen(found)

    def seen(self, found: CheckpointTuple) -> CheckpointTuple:
        """Notes in the config how many runs have continued from this checkpoint.

        A run that continues now is the next one, and does not conflict with them.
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
    """Decodes a value on demand, because few values of a long thread are needed."""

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
