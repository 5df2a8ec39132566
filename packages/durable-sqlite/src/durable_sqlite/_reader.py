"""Hands reads to a thread. Those of one iteration of the event loop are batched."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import cast

from durable_sqlite._database import Database
from durable_sqlite._thread import FileThread, copy_error
from durable_sqlite._transaction import Tx

type ReadMany[T] = Callable[[Tx, Sequence[str]], Mapping[str, T]]
type _Future = asyncio.Future[object]
type _Read = tuple[_Future, Callable[[Tx], object]]
type _Lookup = tuple[_Future, str]
type _Answer = tuple[_Future, Callable[[], None]]


class Reader:
    """Reads on one connection, for one event loop.

    A batch wakes the thread and the event loop once each, which often takes longer than a read.
    """

    def __init__(
        self, database: Database, thread: FileThread, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._database, self._thread, self._loop = database, thread, loop
        self._reads: list[_Read] = []
        self._lookups: dict[ReadMany[object], list[_Lookup]] = {}

    def __repr__(self) -> str:
        return f"<Reader {self._database.path!r}>"

    def read[T](self, work: Callable[[Tx], T], *, is_short: bool = False) -> asyncio.Future[T]:
        """Queues a read. One that is not short has a batch of its own, and is sent immediately."""
        future: _Future = self._loop.create_future()
        if is_short:
            self._send_soon()
            self._reads.append((future, work))
        else:
            self.send()  # send the queued short reads first, to keep the order
            self._thread.call(partial(self._run, [(future, work)], {}))
        return cast("asyncio.Future[T]", future)

    def look_up[T](self, work: ReadMany[T], workflow: str) -> asyncio.Future[T | None]:
        """Queues a read of one workflow. `work` is called once, for all workflows of the batch."""
        future: _Future = self._loop.create_future()
        self._send_soon()
        self._lookups.setdefault(work, []).append((future, workflow))
        return cast("asyncio.Future[T | None]", future)

    def send(self) -> None:
        """Hands what is queued to the thread."""
        if self._reads or self._lookups:
            self._thread.call(partial(self._run, self._reads, self._lookups))
            self._reads, self._lookups = [], {}

    def _send_soon(self) -> None:
        if not (self._reads or self._lookups):
            self._loop.call_soon(self.send)

    # -------------------------------------------------------------------------------- in the thread

    def _run(self, reads: list[_Read], lookups: dict[ReadMany[object], list[_Lookup]]) -> None:
        answers: list[_Answer] = []
        for future, read in reads:
            try:
                answers.append((future, partial(future.set_result, self._database.read(read))))
            except Exception as error:
                answers.append(self._failed(future, error))
        for work, asked in lookups.items():
            answers += self._look_up(work, asked)
        with suppress(RuntimeError):  # the loop is closed, so no caller is waiting
            self._loop.call_soon_threadsafe(_settle, answers)

    def _look_up(self, work: ReadMany[object], asked: list[_Lookup]) -> list[_Answer]:
        try:
            found = self._database.read(work, [workflow for _, workflow in asked])
        except Exception as error:
            if len(asked) == 1:
                return [self._failed(asked[0][0], error)]
            # Repeat each lookup alone: perhaps only one of them caused the error.
            return [answer for one in asked for answer in self._look_up(work, [one])]
        return [
            (future, partial(future.set_result, found.get(workflow))) for future, workflow in asked
        ]

    def _failed(self, future: _Future, error: Exception) -> _Answer:
        self._database.close_if_broken(error)
        return future, partial(future.set_exception, copy_error(error, self._database.path))


def _settle(answers: list[_Answer]) -> None:
    for future, settle in answers:
        if not future.cancelled():
            settle()
