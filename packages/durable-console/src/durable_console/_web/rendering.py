"""Turns what a view has read into a page, within the frame that all pages share."""

import hashlib
import math
import re
import time
from datetime import UTC, datetime

from starlette.requests import Request
from starlette.responses import Response

from durable_console._service.fleet.state_counts import read_counts
from durable_console._service.reading import estimates
from durable_console._service.reading.known_names import known_names
from durable_console._service.status.nouns import Noun, noun_of_store
from durable_console._web import notices, pages
from durable_console._web.guard import HEADERS
from durable_console._web.presenters.frame import Frame
from durable_core import Store

PAGE_SIZE = 50
MOST_RELATIVES = 200  # histories that a page reads for its advice, at each refresh
CACHE_SECONDS = 60.0  # how long suggestions, and the choice of "job" or "workflow", are cached
_MOST_SUGGESTED = 200  # the most names that a field suggests


class Renderer:
    """Renders the pages of a store. `name` and `product` say which store they show."""

    def __init__(self, store: Store, name: str, product: str, *, may_write: bool) -> None:
        self._store = store
        self._globals: dict[str, object] = {
            "store": name,
            "product": product,
            "may_write": may_write,
        }
        self._templates = pages.environment()
        self._names: list[str] = []
        self._names_expire = -math.inf
        self._noun: Noun = "workflow"
        self._noun_expires = -math.inf

    async def read_frame(self, view: str, counts: estimates.Counts | None = None) -> Frame:
        """Reads what surrounds a page. Pass `counts` if the view has read them already."""
        now = await self._store.scheduler.now()
        counts = counts or await read_counts(self._store)
        return Frame(view, now, counts, await self.choose_noun())

    def render(self, request: Request, frame: Frame, **variables: object) -> Response:
        """Responds with a page, or with 304 where nothing on it has changed but the time."""
        template = self._templates.get_template(f"{frame.view}.html")
        notice = notices.notice_for(request)
        html = template.render(**self._globals, **frame.variables, **variables, done=notice)
        timeless = re.sub(r"(<time[^>]*>)[^<]*", r"\1", html)
        tag = f'"{hashlib.blake2b(timeless.encode(), digest_size=12).hexdigest()}"'
        headers = {**HEADERS, "ETag": tag, "X-Now": frame.now.isoformat()}
        if request.headers.get("if-none-match") == tag:
            return Response(status_code=304, headers=headers)
        return Response(html, headers=headers, media_type="text/html")

    def render_without_store(self, view: str, status: int, **variables: object) -> Response:
        """Responds with a page whose frame reads nothing, because the store may be unavailable."""
        no_time, no_counts = datetime.fromtimestamp(0, UTC), estimates.Counts({"failed": 0})
        frame = Frame(view, no_time, no_counts, self._noun)
        template = self._templates.get_template(f"{view}.html")
        html = template.render(**self._globals, **frame.variables, **variables, done="")
        return Response(html, status, HEADERS, "text/html")

    async def choose_noun(self) -> Noun:
        """Returns what to call the runs of the store, as it was up to a minute ago."""
        if time.monotonic() >= self._noun_expires:
            self._noun = await noun_of_store(self._store)
            self._noun_expires = time.monotonic() + CACHE_SECONDS
        return self._noun

    async def suggest_names(self) -> list[str]:
        """Returns the names for a field, as they were up to a minute ago."""
        if time.monotonic() >= self._names_expire:
            self._names = (await known_names(self._store, _MOST_SUGGESTED)).names
            self._names_expire = time.monotonic() + CACHE_SECONDS
        return self._names
