"""`RequestThread`: runs a request with `steps=False` that may hang, outside the worker's loop.

The thread has its own copy of the records and makes no call of the store. So a thread that is left
behind changes nothing, whenever it ends.
"""

import asyncio
import threading
from asyncio.tasks import sleep
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context, copy_context
from itertools import dropwhile, takewhile
from types import FrameType

from durable_core.backend.threads import call_in_background
from durable_core.engines.failures import LIBRARY_PACKAGES
from durable_core.engines.records import command_line
from durable_core.errors import Cancelled, Fenced
from durable_flow.entities._declaration import Declaration
from durable_flow.entities._records.forms import WHOLE_REQUEST
from durable_flow.entities._request.draft import Draft
from durable_flow.entities._request.handling import Handled, Handling
from durable_flow.logs._repeats import inline_request
from durable_flow.runtime._interface.passes import frames_of_thread, share_with_thread
from durable_flow.runtime.events import log
from durable_flow.runtime.hooks.note import Notes

_TICK = 0.05  # seconds between two reads of the worker's clock
_READS_IN_LEASE = 20
_MOST_FRAMES = 3  # stack frames that the log shows of a slow request


class RequestThread:
    """Runs an entity's function for one request in a thread.

    While the function is slow, it reloads the request's records and calls `raise_if_skipped`, so
    that an operator can skip a request that hangs.
    """

    def __init__(
        self,
        records: Notes,
        declaration: Declaration,
        raise_if_skipped: Callable[[], None],
        *,
        may_log_messages: bool,
    ) -> None:
        self._records = records
        self._raise_if_skipped = raise_if_skipped
        self._draft = Draft(records, records.workflow, {key: records[key] for key in records})
        self._handling = Handling(self._draft, declaration, may_log_messages=may_log_messages)
        self._read_at = records.claim.monotonic()
        self._loop = asyncio.get_running_loop()
        self._ended: asyncio.Future[Handled | BaseException] = self._loop.create_future()
        share_with_thread(self._ended)
        self._thread = threading.Thread(
            target=self._run,
            args=(copy_context(),),
            name=f"request {records.workflow}",
            daemon=True,  # one that hangs must not keep the process alive
        )

    # In the request's task

    async def handle(self) -> Handled:
        """Runs `Handling.handle` in the thread, which is abandoned if the pass ends first."""
        call_in_background(self._thread.start, self._post)
        # With an empty context, the engine does not take this task for a branch of the workflow.
        watch = asyncio.Task(self._watch(), context=Context())
        try:
            ending = await self._ended
        finally:
            watch.cancel()
        if not isinstance(ending, BaseException):
            return ending
        for key, value in self._draft.history.copy().items():
            # a retry needs the recorded initial state [RUN-ENTITY-NEW]
            if key not in self._records:
                await self._records.note(key, value)
        raise ending

    async def _watch(self) -> None:
        """Names a slow request in the log, and ends the wait for it once it is skipped."""
        await self._read_again_later()
        self._warn()
        try:
            while True:
                self._raise_if_skipped()
                await self._read_again_later()
        except Cancelled as skipped:
            self._end(skipped)

    async def _read_again_later(self) -> None:
        claim = self._records.claim
        while claim.since(self._read_at) <= claim.alive / _READS_IN_LEASE:
            await sleep(_TICK)
        self._read_at = claim.monotonic()
        with suppress(Exception, Fenced):  # the worker's heartbeat meets the same error, and acts
            await self._records.refresh()

    def _warn(self) -> None:
        workflow = self._records.workflow
        log.warning(
            "%s: has not returned%s, and holds up its key. If it hangs, skip it with `%s`",
            workflow,
            self._describe_position(),
            command_line("cancel", workflow, options=["--give-up", WHOLE_REQUEST]),
        )

    def _describe_position(self) -> str:
        """Returns where the thread is: the outermost frames of the application's code."""
        frames = dropwhile(_is_of_library, frames_of_thread(self._thread))
        innermost_first = list(takewhile(lambda frame: not _is_of_library(frame), frames))
        lines = [
            f"{frame.f_code.co_qualname} ({frame.f_code.co_filename}:{frame.f_lineno})"
            for frame in reversed(innermost_first[-_MOST_FRAMES:])
        ]
        return f" from {' > '.join(lines)}" if lines else ""

    def _end(self, ending: Handled | BaseException) -> None:
        if not self._ended.done():
            self._ended.set_result(ending)

    # In the thread

    def _run(self, context: Context) -> None:
        """Runs the request on an event loop of the thread's own.

        So a blocking call that is refused on the worker's event loop is refused here too.
        """
        try:
            with asyncio.Runner() as runner:
                ending = runner.run(self._handle_draft(), context=context)
        except Exception as error:  # no file descriptors are left for an event loop
            ending = error
        self._post(ending)

    async def _handle_draft(self) -> Handled | BaseException:
        inline_request.set(self._draft.workflow)
        try:
            return await self._handling.handle()
        except BaseException as error:  # nothing was awaited, so the application has raised it
            return error

    def _post(self, ending: Handled | BaseException) -> None:
        with suppress(RuntimeError):  # the worker's event loop is closed
            self._loop.call_soon_threadsafe(self._end, ending, context=Context())


def _is_of_library(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).partition(".")[0] in LIBRARY_PACKAGES
