"""What an engine asks about a store, beyond the contract."""

lazy from durable_core._engine.foreign import context_sources
lazy from durable_core._signalling import deliver_signal, keep_late, load_waits, position_of
lazy from durable_core.backend import _thresholds as thresholds
lazy from durable_core.backend._callers import (
    DjangoConnection,
    django_transaction,
    listen_to_statements,
)
lazy from durable_core.backend._excerpts import excerpts_of, load_at_least
lazy from durable_core.backend._joined import can_read, can_schedule, is_joined
lazy from durable_core.backend._lookups import clock_for_waits, listed_in, look_up, monotonic_of
lazy from durable_core.backend._reading import only_reading, waived_refusals
lazy from durable_core.backend._schemes import ENTRY_POINTS, STORES
lazy from durable_core.backend._thresholds import copying, least_size
lazy from durable_core.backend._wrappers import (
    agrees_with_load,
    files,
    finishes_with,
    prefers,
    starts_only_once,
)
lazy from durable_core.backend.crossings import _on_behalf_of_step as on_behalf_of_step  # pyright: ignore[reportPrivateUsage]
lazy from durable_core.backend.footing import _log_loss as log_loss  # pyright: ignore[reportPrivateUsage]

__all__ = [
    "ENTRY_POINTS",
    "STORES",
    "DjangoConnection",
    "agrees_with_load",
    "can_read",
    "can_schedule",
    "clock_for_waits",
    "context_sources",
    "copying",
    "deliver_signal",
    "django_transaction",
    "excerpts_of",
    "files",
    "finishes_with",
    "is_joined",
    "keep_late",
    "least_size",
    "listed_in",
    "listen_to_statements",
    "load_at_least",
    "load_waits",
    "log_loss",
    "look_up",
    "monotonic_of",
    "on_behalf_of_step",
    "only_reading",
    "position_of",
    "prefers",
    "starts_only_once",
    "thresholds",
    "waived_refusals",
]
