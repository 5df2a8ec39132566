"""The value with which a workflow restarts itself."""

from typing import Generic

from durable_core.contract import T_co, Value


class Again(Value, Generic[T_co]):
    """What a workflow returns to begin again, under the same id and with another input.

    [RUN-AGAIN] One commit removes the records of this life of the workflow and begins the next
        life, so an endless loop stays as fast as its first round. Messages that the body has not
        read stay, and so does a cancellation that it was not told of. Each life has its own
        idempotency keys.

    Example:
        ```python
        async def count(run: Run) -> Again[int]:
            number = await run.input(int)
            await run.sleep("pause", timedelta(hours=1))
            return Again(number + 1)
        ```
    """

    value: T_co
