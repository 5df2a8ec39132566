"""The schedules that a project declares, and that its worker applies when it starts."""

from collections.abc import Mapping
from datetime import UTC
from typing import Never, cast

from django.conf import settings
from django.utils import timezone

from durable_core import Durable
from durable_core.errors import Misconfigured
from durable_core.events import log
from durable_flow.django._settings import configuration
from durable_flow.schedule import schedule
from durable_flow.schedule._declaring import check_plan
from durable_flow.schedule._plan import Missed, Overlap, Plan

_KEYS = ("cron", "missed", "overlap", "zone")


def declared_schedules() -> dict[str, Plan]:
    """Returns `DURABLE["SCHEDULES"]`. Raises: `Misconfigured`."""
    durable: object = getattr(settings, "DURABLE", {})
    if not isinstance(durable, Mapping):
        return {}  # `configuration` refuses it
    given = cast("Mapping[str, object]", durable).get("SCHEDULES", {})
    if not isinstance(given, Mapping):
        raise Misconfigured("DURABLE['SCHEDULES'] is a dict, such as {'report': '0 8 * * *'}")
    entries = cast("Mapping[str, object]", given)  # `check_plan` checks the names
    return {name: _plan_of(name, entry) for name, entry in entries.items()}


def _plan_of(name: str, entry: object) -> Plan:
    where = f"DURABLE['SCHEDULES'][{name!r}]"
    options = cast("Mapping[str, str]", entry if isinstance(entry, Mapping) else {"cron": entry})
    if "cron" not in options or options.keys() - _KEYS:
        raise Misconfigured(
            f"{where} has the keys {tuple(options)}: it needs 'cron', and takes {_KEYS}"
        )
    plan = Plan(  # `check_plan` checks the values
        options["cron"],
        options.get("zone", settings.TIME_ZONE or "UTC"),
        cast("Missed", options.get("missed", "last")),
        cast("Overlap", options.get("overlap", "allow")),
    )
    try:
        check_plan(name, plan, timezone.now().astimezone(UTC))
    except (TypeError, ValueError) as error:
        raise Misconfigured(f"{where}: {error}") from None
    return plan


async def apply_schedules(durable: Durable[Never], queue: object) -> None:
    """Creates or updates the schedules, unless the worker was given another queue than theirs."""
    plans = declared_schedules()
    home = configuration().options.get("queue", "default")
    if plans and queue not in (None, home):
        log.info("the project's schedules are left to the workers of the queue %r", home)
        return
    for name, plan in plans.items():
        await schedule(
            durable, name, plan.cron, zone=plan.zone, missed=plan.missed, overlap=plan.overlap
        )
