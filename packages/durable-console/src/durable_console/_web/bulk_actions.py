"""The pages and forms of the actions on many runs, which go on in the background."""

import asyncio
import logging
from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC

from starlette.datastructures import FormData, QueryParams

from durable_console._service.actions.bulk import APPLIES_TO, Action, BulkJob
from durable_console._service.confirmations import many
from durable_console._service.reading import other_queues, queries
from durable_console._service.reading.encoded import check_codec
from durable_console._service.status.nouns import noun_for
from durable_console._web.addresses import page_of_failed
from durable_console._web.filters import fields_of_failed, filter_fields, read_filter
from durable_console._web.forms import (
    CANCEL_REASON,
    Act,
    check_choice,
    chosen_for_children,
    is_safe,
    required,
)
from durable_console._web.notices import Done
from durable_console._web.presenters.bulk import BulkPage, JobEntry
from durable_console._web.presenters.confirmation import MOST_SUBJECTS
from durable_console._web.second_press import require_confirmation
from durable_console._web.seen import those_seen
from durable_core import Store

log: logging.Logger = logging.getLogger("durable_console")

_KEPT_JOBS = 20  # how many ended bulk actions stay listed
_KEPT_PREVIEWS = 5
_BATCH = 20


class BulkActions:
    """Previews and runs bulk actions.

    `entries` has the latest first. They are kept in memory, so only this process knows of them.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._previews: dict[str, frozenset[str]] = {}  # the ids that were shown, by their digest
        self._tasks: set[asyncio.Task[None]] = set()
        self.entries: list[JobEntry] = []
        self.acts: Mapping[str, Act] = {"bulk": self._apply, "revive-group": self._retry_cause}

    async def show_jobs(self, _: QueryParams) -> Mapping[str, object]:
        """Returns the template variables of the page that lists the bulk actions."""
        return {"entries": self.entries}

    async def show_preview(self, query: QueryParams) -> Mapping[str, object]:
        """Returns the variables of the page that confirms an action on all that match a filter."""
        job = await self._plan(query)
        digest, matching = job.digest, job.workflows
        self._previews.pop(digest, None)
        self._previews[digest] = frozenset(one.workflow for one in matching)
        if len(self._previews) > _KEPT_PREVIEWS:
            del self._previews[next(iter(self._previews))]
        await job.read_deletion(self._store)
        change = await many.of_job(self._store, job, await job.examine(self._store))
        results = await queries.results(self._store, matching[:MOST_SUBJECTS])
        page = BulkPage(job, matching, change, digest, filter_fields(query))
        return {"page": page, "results": results}

    async def _plan(self, given: Mapping[str, object]) -> BulkJob:
        action: Action | None = next(
            (one for one in APPLIES_TO if one == given.get("action")), None
        )
        if action is None:
            raise ValueError(f"the action must be one of {', '.join(APPLIES_TO)}")
        selection = await read_filter(self._store, filter_fields(given))
        return await BulkJob.plan(self._store, action, selection)

    async def _apply(self, form: FormData) -> Done:
        job = await self._plan(form)
        self._check_was_shown(job, required(form, "count"), str(form.get("shown", "")))
        job.children = chosen_for_children(form)
        await job.read_deletion(self._store)
        check_choice(job.children, job.unselected)
        job.is_safe = is_safe(form)
        job.give_up = str(form.get("step") or "").strip()
        await job.check(self._store)
        is_confirmed_by_preview = job.action != "retry" and bool(form.get("shown"))
        # The preview may predate a saga, and does not know yet whether descendants are deleted.
        if job.owed or not is_confirmed_by_preview:
            await self._confirm(form, job)
        entry = JobEntry(job, await self._store.scheduler.now())
        self._begin(entry, _BATCH, str(form.get("why") or CANCEL_REASON))
        return Done("jobs")

    def _check_was_shown(self, job: BulkJob, confirmed: str, digest: str) -> None:
        """Refuses a job with a workflow that its preview did not count.

        If another process showed the preview, only the very same workflows are accepted.
        """
        if not confirmed.isdecimal() or len(job.workflows) > int(confirmed):
            raise ValueError(
                f"nothing was changed: you confirmed {confirmed}, and {len(job.workflows)} match "
                "now. Go back and reload the page, or narrow the filter with a time"
            )
        shown = self._previews.get(digest, frozenset())
        has_others = job.digest != digest and any(
            one.workflow not in shown for one in job.workflows
        )
        if digest and has_others:
            raise ValueError(
                "nothing was changed: the workflows that match are not those that you confirmed. "
                "Go back and reload the page, or narrow the filter with a time"
            )

    async def _retry_cause(self, form: FormData) -> Done:
        cause = required(form, "body"), required(form, "reason")
        since = await queries.moment(self._store, str(form.get("since", "")), UTC)
        selection = await read_filter(self._store, fields_of_failed(form))
        shown = replace(selection, since=since, reason=str(form.get("text", "")))
        failed = queries.with_cause(await shown.groups(self._store), *cause)
        counted = those_seen(failed, str(form.get("seen", "")))
        if not counted:
            return Done(
                page_of_failed(form), "Nothing was retried: no run had that cause any more."
            )
        workflows = [one for one in counted if other_queues.can_change(self._store, one)]
        if not workflows:
            queries.check_queue(*counted)
        # Check now, because the background job could not show a refusal.
        await check_codec(self._store, workflows[0].workflow)
        noun = await noun_for(self._store, workflows)
        job = BulkJob("retry", workflows, noun=noun, is_safe=is_safe(form))
        await self._confirm(form, job)
        later = {one.workflow for one in failed} - {one.workflow for one in counted}
        entry = JobEntry(job, await self._store.scheduler.now(), cause, later)
        # Nothing is awaited between this check and `_begin`, so a double click starts only one job.
        for other in self.entries:
            if other.cause == cause and other.job.is_running:
                notice = "That press began nothing, because a retry of this cause was running."
                return Done(page_of_failed(form, retry=other.id), notice)
        self._begin(entry, batch_size=1)  # one at a time, so that workers are not flooded
        return Done(page_of_failed(form, retry=entry.id))

    async def _confirm(self, form: FormData, job: BulkJob) -> None:
        # A safe retry needs no confirmation: it leaves out every run that would.
        if job.action == "retry" and job.is_safe:
            return
        notes = await job.examine(self._store)
        require_confirmation(form, await many.of_job(self._store, job, notes))

    def _begin(self, entry: JobEntry, batch_size: int, reason: str = "") -> None:
        running = [one for one in self.entries if one.job.is_running]
        ended = [one for one in self.entries if not one.job.is_running]
        self.entries = [entry, *running, *ended[:_KEPT_JOBS]]
        task = asyncio.create_task(self._run(entry.job, batch_size, reason))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _run(self, job: BulkJob, batch_size: int, reason: str) -> None:
        try:
            await job.run(self._store, batch_size=batch_size, reason=reason)
        except Exception:  # the page shows `job.error`
            log.exception("a bulk action stopped after it had %s", job.summary)
