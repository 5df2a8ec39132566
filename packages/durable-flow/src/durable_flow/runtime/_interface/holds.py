"""The slots that a workflow keeps from pass to pass, for `run.hold`."""

lazy from durable_flow.runtime._holds.children import bequeath, holds_kept_by_children
lazy from durable_flow.runtime._holds.ended import free_above, free_if_ended
lazy from durable_flow.runtime._holds.of_pass import HoldSlots
lazy from durable_flow.runtime._holds.records import Held, hold_key, noted_lists, open_holds
lazy from durable_flow.runtime._marks import is_of_closed_limit, mark_closed_limit
lazy from durable_flow.runtime.execution._holds import free_all

__all__ = [  # noqa: RUF022 - by subject
    "Held",  # one hold, which may have a slot or wait for one
    "HoldSlots",  # takes and frees slots in a pass, and records that
    # Reading a history
    "open_holds",  # returns the holds that were not freed
    "hold_key",  # returns the key of the record with which a hold begins
    "noted_lists",  # returns the wait lists in which the workflow's steps have waited
    # At the end of a workflow
    "free_all",  # frees the workflow's slots, except those that its children keep
    "holds_kept_by_children",  # returns the holds whose slots its children keep
    "bequeath",  # saves the list of the children that keep the slots taken
    "free_if_ended",  # frees the slots later, unless the workflow runs again
    "free_above",  # frees the slots that its ancestors have kept for it
    # A `Limit` of 0, at which the worker retries without using up an attempt
    "mark_closed_limit",  # marks an exception as caused by a limit of 0
    "is_of_closed_limit",  # returns whether an exception has that mark
]
