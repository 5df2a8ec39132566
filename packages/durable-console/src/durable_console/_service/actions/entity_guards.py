"""Keeps the commands for workflows from harming an entity. Each check raises `ValueError`."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import durable_flow.runtime
from durable_console._service.reading.entities import has_name_of_entity, read_role
from durable_console._service.reading.queries import name_of
from durable_console._service.status.referrals import Referral
from durable_console._service.text.formatting import count
from durable_core import Store
from durable_core.contract import Listed
from durable_core.engines.records import command_line, shell_option
from durable_flow.entities._records.forms import line_of
from durable_flow.entities._records.roles import Role


async def check_start(store: Store, workflow: str) -> None:
    """Refuses an id under the name of an entity, which could then not use that key."""
    if await has_name_of_entity(store, workflow):
        raise ValueError(
            f"{name_of(workflow)} is an entity, so {workflow} cannot be started: a key begins with "
            "the first message that your application sends it"
        )


async def check_cancel(store: Store, workflow: str) -> None:
    """Refuses to cancel an entity's key, which would ignore the cancellation."""
    if await read_role(store, workflow) == "line":
        raise Referral(
            f"{workflow} is an entity, which a cancellation does not affect, so nothing was "
            "changed.",
            f"`{command_line('show', workflow)}` says how to skip a request that holds it up, and "
            f"`{command_line('delete', workflow)}` erases it",
            workflow=workflow,
        )


async def check_answer(store: Store, workflow: str) -> None:
    """Refuses a signal for an entity's key, which never waits for one."""
    if await read_role(store, workflow) == "line":
        raise ValueError(
            f"{workflow} is an entity, which takes no signal: send it a message with "
            f"`{command_line('send', workflow, 'MESSAGE')}`"
        )


async def check_send(store: Store, workflow: str) -> None:
    """Refuses a message for a request, or for a new key, which only the application can create."""
    if await read_role(store, workflow) == "request":
        raise ValueError(
            f"{workflow} is a request of an entity: send the message to {line_of(workflow)}"
        )
    one = await durable_flow.runtime.status(store, workflow)
    if (one is None or one.state == "finished") and await has_name_of_entity(store, workflow):
        raise ValueError(
            f"the entity {name_of(workflow)} has no state for {workflow}: a key begins with the "
            "first message that your application sends it"
        )


class Spared(NamedTuple):
    """What matches the filter of a bulk action, and is left out because it is part of an entity."""

    lines: Sequence[str] = ()
    requests: Sequence[str] = ()

    @classmethod
    def among(
        cls, matching: Sequence[Listed], roles: Mapping[str, Role], *, with_requests: bool
    ) -> Spared:
        """Picks the unfinished keys of entities and, if `with_requests`, their unfinished requests.

        Finished ones need no protection: such a key has no state, and such a request is only a
        receipt.
        """
        unfinished = [one.workflow for one in matching if one.state != "finished"]
        lines = [one for one in unfinished if roles.get(one) == "line"]
        requests = [one for one in unfinished if roles.get(one) == "request"]
        return cls(lines, requests if with_requests else ())

    @property
    def ids(self) -> list[str]:
        """The ids of the spared keys and requests."""
        return [*self.lines, *self.requests]

    def describe(self, action: str) -> str:
        """Returns a sentence on what was left out, or ""."""
        if not self.ids:
            return ""
        kinds = [
            count(len(self.lines), "key") if self.lines else "",
            count(len(self.requests), "unfinished request") if self.requests else "",
        ]
        example = self.ids[0]
        left_out = f"Left out {' and '.join(filter(None, kinds))} of entities, such as {example}"
        if action == "cancel":
            return f"{left_out}, because a cancellation does not affect a key."
        by_name = shell_option("--name", name_of(example))
        return f"{left_out}. To delete those too, pass `{by_name}`."
