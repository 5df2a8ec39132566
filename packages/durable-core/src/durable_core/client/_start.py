"""The client's half of a start with options."""

from collections.abc import Sequence
from datetime import datetime
from typing import cast

from durable_core import keys
from durable_core._log import log
from durable_core.backend.deprecation import current_store
from durable_core.codec import first_by_value
from durable_core.contract import Client, Durable, Recorded, Start, Starter
from durable_core.errors import Misconfigured, shortened
from durable_core.history.starts import StartOptions, starter_of


def check_client(client: object, call: str, example: str) -> None:
    """Refuses a first argument that is not a store."""
    if not hasattr(client, "arrive"):
        raise Misconfigured(
            f"{call}() was given {shortened(client)} for a store: write {call}(store, {example})"
        )


async def time_for(client: Client, options: StartOptions) -> datetime | None:
    """Returns the store's time, if the delay is a moment. A joined client has no clock."""
    if not isinstance(options.get("delay"), datetime) or not hasattr(client, "scheduler"):
        return None
    return await current_store(cast("Durable", client)).scheduler.now()


async def write_starts(
    client: Client, starts: Sequence[Start], options: StartOptions
) -> Sequence[Recorded]:
    """Starts workflows that share their options. Any store can do that if `ahead` is all."""
    needs_starter = [f"{name}=" for name, value in options.items() if value and name != "ahead"]
    if needs_starter or isinstance(client, Starter):
        return await starter_of(client, " and ".join(needs_starter)).start_many(starts)
    store = current_store(client)
    return [
        await store.arrive(one.workflow, keys.INPUT, one.value, ahead=one.ahead) for one in starts
    ]


def compare_input(client: Client, workflow: str, value: object, written: Recorded) -> Recorded:
    """Returns the stored input, and logs if it differs from the given one."""
    recorded = first_by_value(client, value, written)
    if not recorded.first:
        log.warning(
            "%s was started before with another input, and keeps it: take another id for another "
            "workflow",
            workflow,
        )
    return recorded
