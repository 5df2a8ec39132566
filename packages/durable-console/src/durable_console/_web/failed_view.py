"""The view of the page Failed."""

from collections.abc import Callable
from datetime import UTC
from itertools import zip_longest

from starlette.requests import Request
from starlette.responses import Response

from durable_console._service.fleet.state_counts import read_counts
from durable_console._service.reading import queries
from durable_console._service.reading.concurrency import together
from durable_console._service.reading.known_names import similar_names
from durable_console._service.recovery.surveys import survey_of
from durable_console._service.status.nouns import noun_for
from durable_console._web.bulk_actions import BulkActions
from durable_console._web.filters import read_failures
from durable_console._web.presenters.failed import MOST_CAUSES, FailedPage
from durable_console._web.rendering import MOST_RELATIVES, Renderer
from durable_console._web.typed_fields import about
from durable_core import Store
from durable_core.contract import Listed
from durable_flow._recovery.families import Families


class FailedView:
    """Shows what has failed, and the bulk retries that `bulk` runs."""

    def __init__(
        self,
        store: Store,
        renderer: Renderer,
        bulk: BulkActions,
        may_change: Callable[[Listed], bool],
    ) -> None:
        self._store = store
        self._renderer = renderer
        self._bulk = bulk
        self._may_change = may_change

    async def show(self, request: Request) -> Response:
        """What failed, by reason; also only since some time, or with some text in the reason."""
        text = request.query_params.get("since", "")
        reason = request.query_params.get("reason", "")
        with about("since"):
            since = await queries.moment(self._store, text, UTC)
        search, selection = await read_failures(self._store, request.query_params, since)
        groups, counts = await together(selection.groups(self._store), read_counts(self._store))
        # The id of the bulk retry that has redirected here.
        own = request.query_params.get("retry", "")
        failed = {one.workflow for group in groups for one in group.workflows}
        retries = [
            entry.about_those_in(failed)
            for entry in self._bulk.entries
            if entry.id == own or (entry.cause and entry.job.is_running)
        ]
        # Interleave the groups, so that the limited survey below reads some runs of each.
        turns = zip_longest(*(group.workflows for group in groups[:MOST_CAUSES]))
        shown = [one for turn in turns for one in turn if one is not None]
        examples = [group.workflows[0].workflow for group in groups[:MOST_CAUSES]]
        page = FailedPage(
            groups,
            noun=await noun_for(self._store, (group.workflows[0] for group in groups)),
            failures={workflow: await self._store.failure(workflow) for workflow in examples},
            survey=await survey_of(Families(self._store, most=MOST_RELATIVES), shown),
            may_change=self._may_change,
        )
        return self._renderer.render(
            request,
            await self._renderer.read_frame("failed", counts),
            page=page,
            suggested=await self._renderer.suggest_names(),
            similar=[] if groups else await similar_names(self._store, selection.name),
            search=search,
            fields=search.fields,
            retries=retries,
            is_retry_unknown=bool(own) and all(entry.id != own for entry in retries),
            since=since,
            text=text,
            reason=reason,
        )
