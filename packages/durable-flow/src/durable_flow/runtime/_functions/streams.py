"""The stream of a workflow: the entries that steps publish with `tell`, sent in batches.

[RUN-TELL] Entries are published in batches several times a second, in order, under the name of the
    step, and before the step's result is recorded. A step that runs again publishes again: the new
    entries have a higher token, and from the second attempt of a `retry` on the name includes the
    attempt: `answer, attempt 2`. While the store is unreachable the entries are kept, and sent
    later.
[RUN-TELL-KEPT] A result is recorded only once the store has the entries published before the
    result. So an outage, even ending in a crash, loses no entry of a step that does not run again.
    A transactional step commits the last entries with the record.
"""

import asyncio
import re
import threading
from collections import deque
from collections.abc import Callable, Generator
from contextlib import suppress
from contextvars import ContextVar
from itertools import groupby
from operator import itemgetter

from durable_core.contract import Checkpointer, Pass
from durable_core.engines.failures import log
from durable_core.engines.steps import plain_form_in, refuse_in_small_engine
from durable_core.engines.values import without_metadata
from durable_core.errors import Fenced, Misconfigured, NotEncodable
from durable_core.frozen import contextmanager
from durable_flow.runtime._failure_report import name_step
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._operations.store_calls import streams_of

_EVERY = 0.1  # seconds for which entries are gathered
# a store has to keep only this many entries, so buffering more is useless [STR-PUBLISH-KEEP]
_KEPT = 10_000


class Stream:
    """The entries of one pass that are not published yet.

    Step functions add entries, also from their threads.

    The stream has no reference to the records: a task that a step function leaves behind keeps this
    object alive, and would keep the records too.
    """

    def __init__(self, checkpointer: Checkpointer, holder: Pass) -> None:
        self._checkpointer = checkpointer
        self._holder = holder
        self.keep: int = _KEPT
        self._loop = asyncio.get_running_loop()
        self.entries: deque[tuple[str, object]] = deque()
        # A callback that `Telling` sets while it holds entries back. It runs before an entry is
        # added.
        self.before_add: Callable[[], None] | None = None
        # For a step that is retried within this pass, the name with the attempt's number, by the
        # step's key.
        self.names: dict[str, str] = {}
        self.labels: dict[str, str] = {}  # each step's `FlowPolicy` label for the log, by key
        self.publishing: asyncio.Lock = asyncio.Lock()
        self._moving = threading.Lock()  # guards `entries`, `_withheld` and `_sending`
        self._withheld: set[str] = set()  # the names whose entries `flush` must not send
        self._sending: set[str] = set()  # the names in the batch of `flush`
        self._is_due = False
        # The publishing tasks, kept only while they run. A task holds its step's context, and
        # whatever a finished task kept alive would seem to be shared with other workflows.
        self._tasks: set[asyncio.Task[None]] = set()

    def continue_as(self, holder: Pass) -> None:
        """Publishes under a later claim from now on."""
        self._holder = holder
        self.names.clear()

    def copy_of(self, step: str, value: object) -> object:
        """Returns a value as published. The step function may later change the original."""
        streams_of(self._checkpointer)
        stored = plain_form_in(self._checkpointer, self._holder.workflow, step, value)
        return without_metadata(stored)  # readers of a stream have no parser that needs metadata

    def add(self, step: str, value: object) -> None:
        """Adds a value, which is published soon."""
        copy = self.copy_of(step, value)
        if (before_add := self.before_add) is not None:
            before_add()
        self.add_copy(step, copy)

    def add_copy(self, step: str, copy: object) -> None:
        """Adds a result of `copy_of`."""
        with self._moving:
            self.entries.append((self.names.get(step, step), copy))
            if len(self.entries) > _KEPT:
                self.entries.popleft()
        self._publish_later()

    def _publish_later(self) -> None:
        if self.entries and not self._is_due:
            self._is_due = True
            self._loop.call_soon_threadsafe(self._loop.call_later, _EVERY, self._publish_soon)

    def _publish_soon(self) -> None:
        self._is_due = False
        if self.entries:
            task = self._loop.create_task(self.publish())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def publish(self) -> None:
        """Publishes the gathered entries. Entries that the store does not take stay for later."""
        # A lost claim is ignored here, because the pass's next write detects and reports it.
        with suppress(Exception, Fenced):
            await self.flush()

    async def flush(self) -> None:
        """Like `publish`, but raises the store's error, unless the store refuses the values.

        Entries that the store has not taken return to the front of the buffer, so an outage neither
        loses nor reorders entries. Test: `test_the_store_may_be_away_for_a_while`.
        """
        async with self.publishing:
            with self._moving:
                batch = self._remove(lambda name: name not in self._withheld)
                self._sending = {name for name, _ in batch}
            try:
                for step, entries in groupby(list(batch), key=itemgetter(0)):
                    values = [value for _, value in entries]
                    await self._send(step, values)
                    del batch[: len(values)]
            finally:
                with self._moving:
                    self.entries.extendleft(reversed(batch))
                    self._sending = set()

    def _remove(self, is_wanted: Callable[[str], bool]) -> list[tuple[str, object]]:
        removed = [entry for entry in self.entries if is_wanted(entry[0])]
        self.entries = deque(entry for entry in self.entries if not is_wanted(entry[0]))
        return removed

    # The methods below serve a step that publishes in its own transaction, perhaps from its thread.

    def withhold(self, name: str) -> None:
        """Keeps `flush` from sending the entries under a name, until `release`."""
        with self._moving:
            self._withheld.add(name)

    def take(self, name: str) -> list[object] | None:
        """Removes and returns the values under a name; `None` while earlier ones are being sent."""
        with self._moving:
            if name in self._sending:
                return None
            return [value for _, value in self._remove(name.__eq__)]

    def release(self, name: str, unpublished: list[object]) -> None:
        """Ends `withhold`, and takes back the entries that a transaction has not committed.

            tell("paid")  # in a transactional step whose commit then fails

        The rollback would lose that entry.
        Test: `test_the_entries_of_a_failed_commit_are_published_once`.
        """
        with self._moving:
            self._withheld.discard(name)
            self.entries.extendleft((name, value) for value in reversed(unpublished))
        self._publish_later()

    async def _send(self, step: str, values: list[object]) -> None:
        """Publishes the values of one step, and drops them if the store refuses them.

            tell(value)  # the codec takes the value, and the server does not

        A result is recorded only after the step's entries, so the step would fail at each attempt.
        Test: `test_an_entry_that_the_store_refuses_does_not_fail_its_step`.
        """
        streams = streams_of(self._checkpointer)
        try:
            await streams.publish(self._holder, step, values, keep=_KEPT)
        except (NotEncodable, ValueError, TypeError) as refused:
            log.warning(
                "%s: the store refuses what %s has published, which is dropped: %s",
                self._holder.workflow,
                name_step(step, self.labels.get(step_of_entry(step), "")),
                type(refused).__name__,
            )


def name_of_entries(step: str, attempt: int) -> str:
    """Returns the name under which an attempt of a step publishes. The first attempt is 1."""
    return step if attempt == 1 else f"{step}, attempt {attempt}"


def step_of_entry(name: str) -> str:
    """Returns the key of the step that has published under a name, at whichever attempt."""
    return re.sub(r", attempt \d+$", "", name)


# where `tell` puts its values: a stream, or the function of `redirect_tell`
current: ContextVar[Stream | Callable[[object], None] | None] = ContextVar(
    "durable_stream", default=None
)


@contextmanager
def redirect_tell(receive: Callable[[object], None], /) -> Generator[None]:
    """Has `tell` call a function during a block, for tools that call a step function themselves.

    Args:
        receive: Gets each value, in the publishing thread.
    """
    token = current.set(receive)
    try:
        yield
    finally:
        current.reset(token)


def tell(value: object, /) -> None:
    """Publishes a value to the workflow's stream: progress, or the next token of an answer.

    Call `tell` in a step function, also from the step's thread; a workflow itself has `run.tell`.
    Outside a workflow `tell` does nothing, so that a step function can be called directly.
    `durable_flow.runtime.told` reads the stream. A step that runs again publishes again.

    Args:
        value: The value to publish.

    Raises:
        NotEncodable: The store cannot hold the value.
        Misconfigured: The workflow function calls it outside a step, or the store does not support
            streams.

    Example:
        ```python
        async def resize(paths: list[str]) -> None:
            for path in paths:
                await shrink(path)
                tell(f"resized {path}")
        ```
    """
    stream = current.get()
    step = scope.get()
    if stream is None:
        refuse_in_small_engine("tell")
        return
    if callable(stream):
        stream(value)
        return
    if not isinstance(step, str):
        raise Misconfigured(
            "`tell` is for step functions: a workflow function is replayed and would publish the "
            "value again. Use `run.tell` there"
        )
    stream.add(step, value)
