"""Stores and restores the time zone of a datetime, of which ISO 8601 keeps only the offset."""

from datetime import datetime, time, tzinfo
from typing import cast

from durable_core._values.notes import metadata_of, with_metadata


def is_zone_class(kind: type[object]) -> bool:
    """Returns whether a class is `ZoneInfo` or a subclass, without importing `zoneinfo`."""
    return issubclass(kind, tzinfo) and any(
        base.__module__.startswith("zoneinfo") for base in kind.__mro__
    )


def zone_name(zone: object) -> str | None:
    """Returns the IANA name of a `ZoneInfo`, and `None` for anything else."""
    name: str | None = getattr(zone, "key", None)
    return name if name is not None and is_zone_class(type(zone)) else None


def zone_named(name: str) -> tzinfo:
    """Returns the zone with an IANA name."""
    from zoneinfo import ZoneInfo  # imported here, because few programs need it

    return ZoneInfo(name)


def with_zone(moment: datetime | time, stored: object) -> object:
    """Returns the plain form of a moment, with its zone as metadata if that has a name."""
    name = zone_name(moment.tzinfo)
    return stored if name is None else with_metadata(stored, {"zone": name})


def restore_zone[Moment: datetime | time](moment: Moment, stored: object) -> Moment:
    """Returns a moment that was read, in the zone that its metadata names."""
    name = metadata_of(stored).get("zone")
    if name is None:
        return moment
    return cast("Moment", _in_zone(moment, zone_named(name)))  # `_in_zone` keeps the type


def _in_zone(moment: datetime | time, zone: tzinfo) -> datetime | time:
    if isinstance(moment, time) or moment.tzinfo is None:
        return moment.replace(tzinfo=zone)
    # Keep the wall-clock time if its offset still fits. `astimezone` would move a time that falls
    # into the gap of a daylight saving change.
    for fold in (0, 1):
        if (same_clock := moment.replace(tzinfo=zone, fold=fold)).utcoffset() == moment.utcoffset():
            return same_clock
    # The zone's rules have changed since the write, so keep the instant and not the clock time.
    return moment.astimezone(zone)
