"""Says on the next page what an action has done.

The sentence travels in a cookie, because another process may serve that page. It is in the past
tense, is shown only on that page, and goes with the first refresh after half a minute.
"""

import hashlib
from typing import NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlsplit

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from durable_console._web.guard import HEADERS

_SECONDS = 30
_MOST_BYTES = 1_200  # A cookie holds 4,096, and a quoted byte takes three.


class Done(NamedTuple):
    """The page to go to after an action, and what it is to say, if anything."""

    address: str
    notice: str = ""


def redirect(request: Request, done: Done) -> Response:
    """Leads to the page, and replaces the notice of any earlier action."""
    answer = RedirectResponse(done.address, 303, HEADERS)
    target = urlsplit(done.address)
    notice = quote(done.notice.encode(errors="replace")[:_MOST_BYTES], safe="")
    answer.set_cookie(
        _cookie_for(request),
        f"{_identify(target.path, target.query)}.{notice}",
        max_age=_SECONDS if notice else 0,
        path=None,  # Without a path, browsers use the console's folder, wherever that is mounted.
        httponly=True,
        secure=request.url.scheme == "https",
    )
    return answer


def notice_for(request: Request) -> str:
    """Returns what the action that has led to this page has done, or ""."""
    page, _, notice = request.cookies.get(_cookie_for(request), "").partition(".")
    view = request.url.path.rpartition("/")[2]
    return unquote(notice, errors="ignore") if page == _identify(view, request.url.query) else ""


def _cookie_for(request: Request) -> str:
    """Returns a cookie name that is unique to this console's host, port and path.

    Browsers share cookies among ports, and with the paths below a console.
    """
    return f"durable-notice-{_digest((request.url.netloc, request.url.path.rpartition('/')[0]))}"


def _identify(view: str, query: str) -> str:
    return _digest((view, parse_qsl(query)))


def _digest(value: object) -> str:
    return hashlib.blake2b(ascii(value).encode(), digest_size=6).hexdigest()
