"""The value with which a workflow restarts itself.

[RUN-AGAIN] One commit removes the records of the current iteration and begins the next
    iteration, so an endless loop stays as fast as the first iteration. Unread messages stay,
    and so does a cancellation that the workflow has not received: see RUN-CANCEL-AGAIN. Each
    iteration has separate idempotency keys.
"""

from typing import Generic

from durable_core.contract import T_co, Value


class Again(Value, Generic[T_co]):  # noqa: UP046 - declares variance
    """Return this from a workflow to begin again, under the same id and with another input.

    This is continue-as-new. The records of the current iteration are removed, so an endless loop
    stays as fast as its first iteration. Unread messages stay, and so does a cancellation that the
    workflow has not received yet. Each iteration has its own idempotency keys.

    An iteration that runs again after you restore a backup gets new keys from
    `run.idempotency_key`. So make the key of a payment from your own data, as in
    `f"charge {contract.id} {month}"`.

    The more unread messages there are, the more each restart costs the store, because it renumbers
    them all. The worker keeps them in memory, but another worker that takes the next iteration has
    to load them all. So if thousands of messages can pile up, read them in batches, as with
    `limit=100`.

    Attributes:
        value: The input of the next iteration.

    Example:
        ```python
        async def count(run: Run) -> Again[int]:
            number = await run.input(int)
            await run.sleep("pause", timedelta(hours=1))
            return Again(number + 1)
        ```
    """

    value: T_co


class AgainWithCopy(Again[T_co]):
    """An `Again` with values that the store has accepted before, which no size limit may refuse."""


Again.__module__ = "durable_core.run"  # Stored pickles name the class by this module path.
