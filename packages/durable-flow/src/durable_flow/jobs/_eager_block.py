"""The block in which a test turns eager mode on."""

from collections.abc import Generator
from contextlib import contextmanager
from typing import cast

from durable_flow.jobs._eager import EagerRuns, activated
from durable_flow.jobs._handle import JobHandle


@contextmanager
def eager() -> Generator[list[JobHandle[object]]]:
    """For tests: during the block, `delay` runs each job itself, without a store or a worker.

    Arguments and results are serialized as usual, and a job's exception reaches the caller. A job
    that is enqueued in a transaction runs when that commits. Retries do not wait, and `delay=`,
    `deadline=`, `timeout=` and `limit=` have no effect. A key runs once in each block.

    It applies to all threads. In Django, the setting `DURABLE = {"EAGER": True}` does the same.

    Yields:
        A list that gets the handle of each job, in the order in which they are enqueued. A call
        that is rolled back, or repeats a key, adds none.

    Example:
        ```python
        @pytest.fixture(autouse=True)
        def eager_jobs():
            with eager() as jobs:
                yield jobs
        ```
    """
    handles: list[object] = []
    with activated(EagerRuns(handles)):
        yield cast("list[JobHandle[object]]", handles)  # what `Job` submits with each run
