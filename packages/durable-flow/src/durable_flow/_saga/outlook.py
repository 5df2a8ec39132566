"""Detects a `saga.finish` that a failed block has not reached, to give operators better advice."""

from functools import lru_cache

from durable_core import keys
from durable_flow.runtime._introspection.cleanup_blocks import Site
from durable_flow.runtime._introspection.variables import calls_on_target, mentions
from durable_flow.runtime.history import History


def takes_old_path(records: History) -> bool:
    """Returns whether any `run.patched` has returned false in this run.

    The run may then take old code, which has an `asyncio.shield` in place of `finish`.
    """
    return any(key.startswith(keys.PATCH) and not records[key] for key in records)


@lru_cache(maxsize=256)
def ends_with_finish(site: Site) -> bool:
    """Returns whether a function without a shield calls `finish` on the saga entered at `site`.

    A call in a helper is not found, so such a block gets the advice that holds for any saga.
    """
    return not mentions(site, "shield") and calls_on_target(site, "finish")
