"""Access control: by host name, token and `admit`, and no form from another site."""

import re
import secrets
from collections.abc import Mapping
from urllib.parse import quote, urlencode, urlsplit

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from durable_console._service.text import formatting
from durable_console._web.admission import Admit, check_admit, is_admitted

LOCAL = frozenset({"127.0.0.1", "localhost", "[::1]"})
HEADERS: Mapping[str, str] = {
    "Content-Security-Policy": (
        "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src "
        "data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "X-Content-Type-Options": "nosniff",
    # Not "no-referrer", with which a browser would also hide the origin of a form.
    "Referrer-Policy": "same-origin",
    "Cache-Control": "no-store",
}

_COOKIE = "durable-console"
_PLACEHOLDER = re.compile(
    r"""
    \$\{.*\} | \$\(.*\) | \{.*\} | <.*>  # ${TOKEN}, $(TOKEN), {{ token }}, <no value>
    | \$[A-Z_][A-Z0-9_]* | %[A-Z_][A-Z0-9_]*%
    | (?i: none | null | nil | undefined | true | false )  # as in str(os.getenv("TOKEN"))
    """,
    re.VERBOSE,
)


class Guard:
    """ASGI middleware that passes a request on, or refuses it.

    The host name is checked because another site can point its own name at this machine (DNS
    rebinding). A browser would then treat the console as a part of that site.
    """

    def __init__(
        self, inner: ASGIApp, hosts: frozenset[str], token: str | None, admit: Admit | None = None
    ) -> None:
        check_admit(admit)
        if token is not None:
            _check_token(token)
        elif admit is None:
            raise ValueError(
                "the console has neither admit= nor token=, so every visitor could use it: pass a "
                "function that returns True for your operators' requests, or a secret. FastAPI "
                "runs no dependency for a mount. Only if a middleware or a proxy checks every "
                "request, pass admit=lambda request: True"
            )
        self._inner = inner
        self._hosts = hosts
        self._token = token
        self._admit = admit

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Passes the request on, or refuses it."""
        refused = None
        if scope["type"] == "http":
            request = Request(scope)
            refused = self._intercept(request) or await self._ask_application(request)
        await (refused or self._inner)(scope, receive, send)

    async def _ask_application(self, request: Request) -> Response | None:
        try:
            if self._admit is None or await is_admitted(self._admit, request):
                return None
        except HTTPException as raised:
            # `admit` may raise this to ask for a password, or to redirect to a login page.
            headers = {**HEADERS, **(raised.headers or {})}
            return PlainTextResponse(str(raised.detail), raised.status_code, headers)
        return _refusal("You may not use this console: its `admit` did not return True.", 403)

    def _intercept(self, request: Request) -> Response | None:
        host = request.headers.get("host", "")
        name = re.sub(r":\d+$", "", host)
        if self._hosts and name not in self._hosts:
            shown = formatting.shortened(name, 80)
            return _refusal(
                f"This console does not accept the host name {shown!r}. See `hosts`.", 421
            )
        if request.method not in ("GET", "HEAD") and _is_cross_site(request, host):
            return _refusal("Cross-site requests are refused.", 403)
        cookie = _cookie_for(host)
        if self._token is None or _matches_token(request.cookies.get(cookie), self._token):
            return None
        if _matches_token(request.query_params.get("token"), self._token):
            answer = RedirectResponse(_without_token(request), 303, HEADERS)
            answer.set_cookie(
                cookie,
                self._token,
                httponly=True,
                # A link from another site must work. Cross-site forms are refused above.
                samesite="lax",
                secure=request.url.scheme == "https",
            )
            return answer
        advice = "Open this console with the address that it printed, which ends in ?token=…"
        return _refusal(f"Nothing was done. {advice}" if request.method == "POST" else advice, 401)


def _check_token(token: object) -> None:
    """Refuses an empty or placeholder token, as from an unset variable. Errors never quote it."""
    if not isinstance(token, str):
        raise TypeError(f"the console's token must be a str, and not a {type(token).__name__}")
    bare = token.strip().strip("\"'").strip()
    if not bare or _PLACEHOLDER.fullmatch(bare):
        problem = "looks like a placeholder" if bare else "is empty"
        raise ValueError(
            f"the console's token {problem}, so anyone could guess it: set the variable that it "
            "comes from to a secret, such as the result of secrets.token_urlsafe()"
        )


def _cookie_for(host: str) -> str:
    """Returns the cookie's name. It includes the port, since browsers share cookies among ports."""
    port = re.search(r":(\d+)$", host)
    return f"{_COOKIE}-{port[1]}" if port else _COOKIE


def _without_token(request: Request) -> str:
    """Returns the relative address of a request, without the token in its query."""
    page = quote(request.url.path.rpartition("/")[2]) or "overview"
    others = [pair for pair in request.query_params.multi_items() if pair[0] != "token"]
    return f"./{page}?{urlencode(others)}" if others else f"./{page}"


def _is_cross_site(request: Request, host: str) -> bool:
    """Returns whether a page of another site sent the form.

    Browsers report that, and other clients have no user's cookies.
    """
    site, origin = request.headers.get("sec-fetch-site"), request.headers.get("origin")
    if site is not None:
        return site not in ("same-origin", "none")
    return origin is not None and urlsplit(origin).netloc != host


def _matches_token(given: str | None, token: str) -> bool:
    return given is not None and secrets.compare_digest(given.encode(), token.encode())


def _refusal(sentence: str, status: int) -> Response:
    return PlainTextResponse(sentence, status, HEADERS)
