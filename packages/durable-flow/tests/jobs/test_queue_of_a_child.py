"""A job that runs as a child goes to the queue that it declares."""

import pytest
from job_bench import Bench

from durable_core import Finished
from durable_flow import workflow
from durable_flow.runtime import Run


@pytest.mark.parametrize("is_batch", [False, True])
@pytest.mark.parametrize(
    ("declared", "given", "expected"),
    [("gpu", None, "gpu"), ("gpu", "cpu", "cpu"), (None, None, "albums")],
)
def test_the_call_comes_first_and_the_parent_last(declared, given, expected, is_batch):
    bench, ran = Bench(), []

    @bench.declare(queue=declared)
    def mix() -> None:
        ran.append(queue)

    @workflow
    async def album(run: Run) -> None:
        if is_batch:
            await run.children("mix", mix.workflow, [{}], queue=given)
        else:
            await run.child("mix", mix.workflow, 1, {}, queue=given)

    bench.start(album, 1, queue="albums")
    for queue in "albums", "gpu", "cpu", "albums":
        bench.settle(album, mix, queue=queue)
    assert (ran, bench.result(album, 1)) == ([expected], Finished(None))
