"""What a person may do on a page: each takes a form, and returns the page to go to."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC
from typing import TypeAlias
from urllib.parse import quote

from starlette.datastructures import FormData

from durable_console._service import formatting, queries
from durable_console._service.encoded import check_codec
from durable_console._service.operations import run_again
from durable_console.web.answer_form import answer_from_fields, has_fields
from durable_core import Listed, Store, answer, cancel, delete, status
from durable_flow.fork import fork


@dataclass(slots=True)
class Job:
    """A group of failed workflows that is run again."""

    reason: str
    all: int
    done: int = 0


class Acts:
    """Changes workflows of a store.

    Long work runs in the background, and `jobs` shows its progress.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._tasks: set[asyncio.Task[None]] = set()
        self.jobs: dict[tuple[str, str], Job] = {}
        self.by_name: Mapping[str, Act] = {
            "answer": self._answer,
            "fork": self._fork,
            "revive": self._revive,
            "revive-group": self._revive_group,
            "cancel": self._cancel,
            "delete": self._delete,
        }

    async def _answer(self, form: FormData) -> str:
        workflow, key = _text(form, "workflow"), _text(form, "key")
        reason = str(form.get("why", "")).strip()  # why the answer is no
        # an agent would read "yes" or "true" as approval
        is_said = reason.lower() not in ("", "yes", "true")
        if has_fields(form):
            value: object = await answer_from_fields(self._store, workflow, key, form)
        else:
            value = (
                reason
                if is_said
                else await queries.answer_of(self._store, workflow, key, _text(form, "value"))
            )
        recorded = await answer(self._store, workflow, key, value)
        if not recorded.first:
            raise ValueError(
                f"{key!r} was answered before, with "
                f"{formatting.shortened(formatting.as_text(recorded.value), 200)}"
            )
        return page_of(workflow)

    async def _own(self, form: FormData) -> str:
        """Returns the workflow of a form, unless it belongs to another queue."""
        queries.check_queue(await status(self._store, workflow := _text(form, "workflow")))
        return workflow

    async def _fork(self, form: FormData) -> str:
        new = _text(form, "new")
        await fork(self._store, await self._own(form), new, before=_text(form, "step"))
        return page_of(new)

    async def _revive(self, form: FormData) -> str:
        workflow = await self._own(form)
        if (one := await status(self._store, workflow)) is not None:
            await run_again(self._store, one)
        return page_of(workflow)

    async def _revive_group(self, form: FormData) -> str:
        name = _text(form, "body"), _text(form, "reason")
        since = await queries.moment(self._store, str(form.get("since", "")), UTC)
        groups = await queries.broken(self._store, since, str(form.get("text", "")))
        chosen = [group for group in groups if (group.body, group.reason) == name]
        if chosen and name not in self.jobs:
            own = [one for one in chosen[0].workflows if not one.other_queue]
            if not own:
                queries.check_queue(*chosen[0].workflows)
            await check_codec(self._store, own[0].workflow)  # the job could not show a refusal
            job = self.jobs[name] = Job(chosen[0].reason, len(own))
            task = asyncio.create_task(self._revive_all(job, name, own))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        return "failed"

    async def _revive_all(self, job: Job, name: tuple[str, str], chosen: Sequence[Listed]) -> None:
        """Runs them again one after the other: workers are not flooded, and the page can say how
        far it is.
        """
        try:
            for one in chosen:
                await run_again(self._store, one)
                job.done += 1
        finally:
            self.jobs.pop(name, None)

    async def _cancel(self, form: FormData) -> str:
        workflow = _text(form, "workflow")
        await cancel(self._store, workflow, str(form.get("why") or "cancelled in the console"))
        return page_of(workflow)

    async def _delete(self, form: FormData) -> str:
        await delete(self._store, await self._own(form))
        return "list"


Act: TypeAlias = Callable[[FormData], Awaitable[str]]


def page_of(workflow: str) -> str:
    """Returns the address of a workflow's page, relative to the others."""
    return f"workflow?id={quote(workflow, safe='')}"


def _text(form: FormData, name: str) -> str:
    value = form.get(name)
    if not isinstance(value, str) or not value:
        raise ValueError(f"the form lacks {name!r}")
    return value
