"""The pages as an ASGI application, over any store with a catalog."""

from __future__ import annotations

import hashlib
import json
import logging
import re
import time
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from importlib.resources import files
from urllib.parse import urlencode

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp

from durable_console._service import encoded, formatting, queries
from durable_console._service.timeline import story
from durable_console.web import pages
from durable_console.web.axis import Axis
from durable_console.web.forms import Acts
from durable_console.web.guard import HEADERS, LOCAL, Guard
from durable_core import Store, status
from durable_core.contract import Listed, Published, State, Streams
from durable_core.errors import DurableError, NotParsed

log: logging.Logger = logging.getLogger("durable_console")

_PAGE = 50
_FEW = 8
_TOLD = 500  # entries that a page may show
# how many workflows are searched for earlier answers, and their most records
_OTHERS, _MOST_RECORDS = 20, 200
_KEPT = 60.0  # seconds for which those answers are cached


class Site:
    """The views. `name` and `product` say which store they show."""

    def __init__(self, store: Store, name: str, product: str, *, may_write: bool) -> None:
        store = encoded.revealing(store)
        self._store, self._acts = store, Acts(store)
        self._known: dict[str, object] = {
            "store": name,
            "product": product,
            "may_write": may_write,
            "states": formatting.STATES,
        }
        self._may_write = may_write
        self._templates = pages.environment()
        self._streams: dict[tuple[str, datetime | None], deque[Published[object]]] = {}
        self._usual: dict[tuple[str, str], tuple[float, list[tuple[str, int]]]] = {}

    def __repr__(self) -> str:
        return f"<Site of {self._store!r}>"

    def routes(self) -> list[Route]:
        """Returns where each view is."""
        views = {
            "overview": self._overview,
            "list": self._list,
            "workflow": self._workflow,
            "failed": self._failed,
        }
        return [
            Route("/", _always(RedirectResponse("overview", headers=HEADERS))),
            *(Route(f"/{name}", self._answering(view)) for name, view in views.items()),
            Route("/{act}", self._answering(self._act), methods=["POST"]),
        ]

    def _answering(
        self, view: Callable[[Request], Awaitable[Response]]
    ) -> Callable[[Request], Awaitable[Response]]:
        """Wraps a view so that what goes wrong is a page with a sentence."""

        async def answer(request: Request) -> Response:
            try:
                return await view(request)
            except NotParsed as unreadable:
                return self._said(encoded.explain(unreadable), 400)
            except (DurableError, ValueError) as refused:
                return self._said(str(refused), 400)
            except Exception:
                log.exception("the store did not answer")
                return self._said(
                    "The store does not answer. The log of the console says why.", 503
                )

        return answer

    def _said(self, sentence: str, status: int) -> Response:
        html = self._templates.get_template("said.html").render(**self._known, sentence=sentence)
        return Response(html, status, HEADERS, "text/html")

    async def _page(
        self,
        request: Request,
        view: str,
        counts: Mapping[State, int] | None = None,
        **known: object,
    ) -> Response:
        """Answers with a page, or with 304 where nothing on it has changed but the time."""
        now = await self._store.scheduler.now()
        counts = counts or await self._store.counts()
        html = self._templates.get_template(f"{view}.html").render(
            **self._known, view=view, now=now, counts=counts, **known
        )
        still = re.sub(r"(<time[^>]*>)[^<]*", r"\1", html)
        tag = f'"{hashlib.blake2b(still.encode(), digest_size=12).hexdigest()}"'
        headers = {**HEADERS, "ETag": tag, "X-Now": now.isoformat()}
        if request.headers.get("if-none-match") == tag:
            return Response(status_code=304, headers=headers)
        return Response(html, headers=headers, media_type="text/html")

    async def _overview(self, request: Request) -> Response:
        """Whether anything needs attention, and what is going on."""
        store, now = self._store, await self._store.scheduler.now()
        began = now.replace(second=0, microsecond=0) - timedelta(minutes=59)
        counts = await store.counts()
        return await self._page(
            request,
            "overview",
            counts,
            hour=pages.hour(await store.ended(began), began),
            late=await queries.late(store, limit=_PAGE),
            asking=await queries.asking(store, counts),
            few=_FEW,
            retrying=await store.workflows(state="retrying", limit=_FEW),
            workers=sorted(
                await store.workers(), key=lambda one: (one.holds > 0, one.at), reverse=True
            ),
            silent=now - queries.SILENT,
        )

    async def _list(self, request: Request) -> Response:
        """Workflows: what changed last, or before some time; or those of a state, or those whose id
        begins with something.
        """
        asked = request.query_params
        prefix, after, text = asked.get("prefix", ""), asked.get("after"), asked.get("before", "")
        state, before = _state(asked.get("state", "")), await queries.moment(self._store, text, UTC)
        if before is not None and (state or prefix):
            raise ValueError(
                "Look for a time, or for a state and an id: the store cannot look for both at once"
            )
        if state is None and not prefix:
            found = await queries.latest(
                self._store, before=None if before is None else (before, after or ""), limit=_PAGE
            )
        else:
            found = list(
                await self._store.workflows(prefix=prefix, state=state, after=after, limit=_PAGE)
            )
        more: dict[str, str] = {}
        if len(found) == _PAGE:
            last = found[-1]
            by_time = (
                {"before": last.moved.isoformat()}
                if last.moved and not state and not prefix
                else {}
            )
            more = {"state": state or "", "prefix": prefix, "after": last.workflow} | by_time
        return await self._page(
            request,
            "list",
            found=found,
            results=await queries.results(self._store, found),
            state=state,
            prefix=prefix,
            before=text if not after else "",
            more=more
            and f"list?{urlencode({name: value for name, value in more.items() if value})}",
        )

    async def _workflow(self, request: Request) -> Response:
        """One workflow, step by step."""
        workflow = request.query_params.get("id", "")
        one = await status(self._store, workflow) if workflow else None
        if one is None:
            return self._said(f"There is no workflow {workflow!r}.", 404)
        now, failure = await self._store.scheduler.now(), await self._store.failure(workflow)
        history = await encoded.read_history(self._store, workflow)
        told = story(one, history, failure, now)
        axis = Axis(told, now, has_ended=one.state in ("finished", "failed"))
        rows, left_out = pages.drawn(told, axis)
        asked = [row for row in told.rows if row.kind == "answer" and row.ended is None]
        types = {wait.key: wait.type for wait in one.waiting}
        return await self._page(
            request,
            "workflow",
            one=one,
            told=told,
            axis=axis,
            rows=rows,
            left_out=left_out,
            asked=asked,
            types=types,
            questions={row.name: queries.asked(history, row.name) for row in asked},
            usual={
                row.name: await self._answers(
                    queries.body_of(workflow), row.name, types.get(row.name, "")
                )
                for row in asked
            },
            failure=failure,
            facts=pages.facts(one, told),
            workers=pages.worker_names(told, axis),
            stream=pages.told(await self._stream(one)),
        )

    async def _stream(self, one: Listed) -> Sequence[Published[object]]:
        """Returns the latest entries that its steps published.

        The stream is read once, and then only what is new.
        """
        streams, name = self._store.checkpointer, (one.workflow, one.first)
        if not isinstance(streams, Streams):
            return ()
        told = self._streams.pop(name, None) or deque[Published[object]](maxlen=_TOLD)
        while entries := await streams.published(
            one.workflow, after=told[-1].number if told else 0
        ):
            told.extend(entries)
        self._streams[name] = told
        if len(self._streams) > _PAGE:
            del self._streams[next(iter(self._streams))]
        return told

    async def _answers(self, body: str, key: str, wanted: str) -> list[tuple[str, int]]:
        """Returns the possible answers if they can be listed, or else the most frequent ones to
        other workflows of this body.

        These become buttons.
        """
        until, known = self._usual.get((body, key), (0.0, []))
        if time.monotonic() < until:
            return known
        choices = formatting.choices(wanted)
        answers = Counter(dict.fromkeys(choices, 0))
        for other in await self._store.workflows(
            prefix=f"{body}/", state="finished", limit=_OTHERS
        ):
            if other.records <= _MOST_RECORDS:
                given = (await self._store.checkpointer.history(other.workflow)).get(key)
                # What a pass recorded is the default, because nobody answered in time.
                if (
                    given is not None
                    and given.token is None
                    and isinstance(given.value, (bool, int, float, str))
                ):
                    answers[json.dumps(given.value, ensure_ascii=False)] += 1
        usual = [(answer, times) for answer, times in answers.most_common(4) if len(answer) <= 40]
        found = [(answer, answers[answer]) for answer in choices] or usual
        self._usual[body, key] = time.monotonic() + _KEPT, found
        return found

    async def _failed(self, request: Request) -> Response:
        """What failed, by reason; also only since some time, or with some text in the reason."""
        text, reason = request.query_params.get("since", ""), request.query_params.get("reason", "")
        since = await queries.moment(self._store, text, UTC)
        groups, jobs = (
            await queries.broken(self._store, since, reason),
            list(self._acts.jobs.values()),
        )
        return await self._page(
            request, "failed", groups=groups, jobs=jobs, since=since, text=text, reason=reason
        )

    async def _act(self, request: Request) -> Response:
        """Changes something, where that is allowed."""
        if not self._may_write:
            return self._said(
                "This console only shows. Start it with --write to change something.", 403
            )
        act = self._acts.by_name.get(request.path_params["act"])
        if act is None:
            return self._said("There is no such thing to do.", 404)
        form = await request.form()
        if isinstance(workflow := form.get("workflow"), str) and workflow:
            await encoded.check_codec(self._store, workflow)
        return RedirectResponse(await act(form), 303, HEADERS)


def _state(name: str) -> State | None:
    found: State | None = next((state for state in formatting.STATES if state == name), None)
    if name and found is None:
        raise ValueError(f"there is no state {name!r}")
    return found


def _always(answer: Response) -> Callable[[Request], Response]:
    def view(_: Request) -> Response:
        return answer

    return view


def console(
    store: Store,
    *,
    name: str = "durable",
    product: str = "",
    may_write: bool = False,
    hosts: frozenset[str] = LOCAL,
    token: str | None = None,
) -> ASGIApp:
    """Returns the console of an open store as an ASGI application, to serve or to mount.

    It only shows, unless `may_write`. It answers to the host names in `hosts`, without their port;
    an empty set means any, for an application that looks after that itself. With `token`, only a
    browser that was opened with `?token=…` gets in. Who may see and change what is otherwise up to
    the application that mounts it.
    """
    routes = Site(store, name, product, may_write=may_write).routes()
    for file, kind in (("console.css", "text/css"), ("console.js", "text/javascript")):
        answer = Response(
            (files("durable_console") / "static" / file).read_bytes(),
            headers=HEADERS,
            media_type=kind,
        )
        routes.append(Route(f"/{file}", _always(answer)))
    return Guard(Starlette(routes=routes), hosts, token)
