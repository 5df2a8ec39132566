"""The cases of the first release, and the former names of cases."""

from functools import cache
from importlib.resources import files

from durable_core.backend.deprecation import warn

RENAMED = {
    "test_DUR_FAIL_without_a_delay_it_is_buried": "test_DUR_FAIL_without_a_delay_it_is_given_up",
    "test_DUR_FINISH_UNREAD_without_seen_it_does_not_look": (
        "test_DUR_FINISH_UNREAD_finish_without_seen_ignores_unread_messages"
    ),
    "test_SCH_BURY_CANCELLED_bury_reinstates_nothing": (
        "test_SCH_BURY_CANCELLED_give_up_reinstates_nothing"
    ),
    "test_SCH_BURY_KEEPS_it_is_set_aside_with_its_reason": (
        "test_SCH_BURY_KEEPS_it_is_given_up_with_its_reason"
    ),
    "test_SCH_BURY_STALE_bury_with_a_stale_receipt_changes_nothing": (
        "test_SCH_BURY_STALE_give_up_with_a_stale_receipt_changes_nothing"
    ),
    "test_SCH_NEXT_WAIT_nothing_ready_is_none_after_the_wait": (
        "test_SCH_NEXT_WAIT_nothing_due_is_none_after_the_wait"
    ),
}


def current_name(name: str) -> str | None:
    """Returns the current name of a renamed case, with a warning; `None` for any other name."""
    if name in RENAMED:
        warn(name, RENAMED[name])
    return RENAMED.get(name)


@cache
def first_cases() -> frozenset[str]:
    """Returns the current names of the cases that the first release had.

    A store of its contract is held to these alone.

    The case that reads the signatures of a store's class is left out: it would see those of the
    adapter.
    """
    return frozenset(
        files("durable_conformance._compat").joinpath("first_cases.txt").read_text().split()
    )
