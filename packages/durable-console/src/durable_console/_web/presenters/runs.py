"""The page of a name: its latest runs, or those that a search has found."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple
from urllib.parse import urlencode

from durable_console._service.run_history.differences import tell_apart
from durable_console._service.run_history.run_details import Run
from durable_console._service.run_history.run_search import Findings
from durable_console._service.run_history.runs import NameHistory
from durable_console._service.status.remarks import Remarks
from durable_console._service.text.formatting import shortened
from durable_console._web.duration_chart import duration_chart
from durable_console._web.presenters.names import NamesTable

_MOST_QUEUES = 20
_MOST_OF_CONTEXT = 80  # characters
_SEEN_OF_ARGUMENTS = 48  # characters that fit in the column


class RunRow(NamedTuple):
    """A run, and what distinguishes it. `match` is "" if the other columns show the search hit."""

    run: Run
    key: str
    arguments: str
    context: str
    match: str


def _rows(runs: Sequence[Run], matches: Mapping[str, str]) -> list[RunRow]:
    inputs = tell_apart([run.shown_input for run in runs])
    contexts = tell_apart([run.context for run in runs]) if matches else [""] * len(runs)
    rows: list[RunRow] = []
    for run, arguments, whole_context in zip(runs, inputs, contexts, strict=True):
        workflow = run.listed.workflow
        key = workflow.partition("/")[2] or workflow
        context = shortened(whole_context, _MOST_OF_CONTEXT)
        match = matches.get(workflow, "")
        is_seen = match in arguments[:_SEEN_OF_ARGUMENTS] or match in context
        rows.append(RunRow(run, key, arguments, context, "" if is_seen else match))
    return rows


class LatestRuns:
    """How a job or workflow has been doing."""

    def __init__(self, history: NameHistory, remarks: Remarks) -> None:
        self.history = history
        self.remarks = remarks
        self.title = "Some runs" if history.coverage == "sample" else "Latest runs"
        self.rows = _rows([*history.in_flight, *history.ended], matches={})
        self.backlog = NamesTable(history.counts, _MOST_QUEUES)
        self.chart = duration_chart(history.ended)
        self.chart_began = history.ended[-1].ended if len(history.ended) > 1 else None


class RunSearch:
    """What a search in the runs of a name has found."""

    def __init__(self, name: str, found: Findings, remarks: Remarks) -> None:
        self._name = name
        self.found = found
        self.remarks = remarks
        self.rows = _rows(found.runs, found.matches)

    def address(self, texts: Sequence[str], **more: str) -> str:
        """Returns the address of another search in the same runs."""
        query = {"name": self._name, "search": texts, **more}
        return f"runs?{urlencode(query, doseq=True)}"
