"""The clock of a pass lags by the time that its claim's reply took, and so do a split's timers."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import timedelta

from folder_store import FolderCheckpointer, FolderScheduler

from durable_conformance import Harness
from durable_conformance._models.programs.calls import Call, FromNow, Ref
from durable_conformance._models.programs.program import Program
from durable_conformance._models.programs.table import EVERYTHING, ZERO
from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Session
from durable_split import SplitDurable


class RepliesLate(FolderCheckpointer):
    async def claim(self, workflow, budget, alive, /, *, worker=""):
        holder = await super().claim(workflow, budget, alive, worker=worker)
        await asyncio.sleep(0.05)
        return holder


class SlowClaims(Harness):
    @asynccontextmanager
    async def open(self, at):
        scheduler = FolderScheduler(at.folder, at.queue, at.lease)
        yield SplitDurable(RepliesLate(at.folder, at.codec), scheduler)


def call(method, *arguments):
    row = next(one for one in EVERYTHING.writes if one.method == method)
    return Call("one", row, arguments, {})


def test_twin_a_pause_until_now_may_be_late_by_the_reply_to_its_claim():
    begin = call("begin", ZERO, timedelta(hours=3))
    pause = call("pause", Ref("turn", "a/1"), FromNow(0))
    calls = [call("arrive", "a/1", "input", 1), begin, pause, begin]
    program = Program(EVERYTHING, "0", is_ordered=True, given=calls)
    case = next(one for one in cases() if one.apart == "Everything")

    with Session(SlowClaims()) as session:
        result = session.run(replace(case, apart="", body=lambda bench: program(bench)))

    assert result.verdict == "held", str(result)
    assert len(program.made) == len(calls)
