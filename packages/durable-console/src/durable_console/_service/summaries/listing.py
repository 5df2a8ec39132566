"""All that one page of the list shows."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from durable_console._service.reading import queries
from durable_console._service.reading.concurrency import together
from durable_console._service.reading.search import Page, WorkflowFilter
from durable_console._service.reading.spellings import respell
from durable_console._service.status.left_out import find_missing_undos
from durable_console._service.status.remarks import Remarks, read_remarks
from durable_core import Store

_SECONDS = 1.0  # after this long, a search stops and offers to continue


@dataclass(frozen=True, slots=True)
class Listing:
    """The runs of one page of the list, with what is known of them by id.

    `selection` is the filter that found them. `is_respelled` says that the typed filter found
    nothing, and that this is another spelling of it.
    """

    selection: WorkflowFilter
    is_respelled: bool
    page: Page
    results: Mapping[str, queries.Result]
    remarks: Remarks
    missing_undos: Mapping[str, Sequence[str]]


async def read_listing(
    store: Store, typed: WorkflowFilter, limit: int, after: str | None
) -> Listing:
    """Returns the page that follows the id `after`."""
    selection = typed
    page = await typed.page(store, limit, after, seconds=_SECONDS)
    has_found_nothing = not page.workflows and page.searched_to is None and not after
    if has_found_nothing and (other := await respell(store, typed)):
        selection, page = other, await other.page(store, limit, seconds=_SECONDS)
    results, remarks, missing_undos = await together(
        queries.results(store, page.workflows),
        read_remarks(store, page.workflows),
        find_missing_undos(store, page.workflows),
    )
    return Listing(selection, selection != typed, page, results, remarks, missing_undos)
