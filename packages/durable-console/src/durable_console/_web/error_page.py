"""The page of an error: what went wrong, and what can be done next.

It offers a form again only if that can succeed: after an error about a typed field, or after a
failure of the console or its store. Otherwise it shows what was typed as text.
"""

import logging
from collections.abc import Awaitable, Callable, Collection

from starlette.datastructures import FormData
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from durable_console._service.reading import encoded
from durable_console._service.status.referrals import Referral
from durable_console._web.addresses import page_of_form
from durable_console._web.filters import check_selectors
from durable_console._web.guard import HEADERS
from durable_console._web.presenters.errors import ErrorPage
from durable_console._web.refused_forms import RefusedForm, refused_form
from durable_console._web.rendering import Renderer
from durable_console._web.seen import Changed, Gone
from durable_console._web.typed_fields import Mistyped, about
from durable_core.errors import DurableError, NotParsed

log: logging.Logger = logging.getLogger("durable_console")

type View = Callable[[Request], Awaitable[Response]]

_UNAVAILABLE = 503
_WITHOUT_FORM = (
    "Nothing was done, because this request came without its form. If you had to log in again, go "
    "back and send the form once more."
)


class ErrorPages:
    """Renders errors, with the menu."""

    def __init__(self, renderer: Renderer) -> None:
        self._renderer = renderer

    def around(self, view: View) -> View:
        """Wraps a view so that an exception renders an error page."""

        async def answer(request: Request) -> Response:
            try:
                # A GET has no form, so each refusal is about its query, and the search can be
                # offered again.
                with about():
                    _check_address(request)
                    return await view(request)
            except Exception as error:
                is_search = request.method != "POST"
                search = refused_form("get", _route_of(request), request.query_params)
                return self._of_error(error, search if is_search else None)

        return answer

    def saying(self, sentence: str, status: int) -> Response:
        """Returns a page that has only a sentence."""
        return self._render(ErrorPage(sentence), status)

    def of_action(self, error: Exception, action: str, form: FormData) -> Response:
        """Returns the page of a form whose action has raised an error."""
        back = "" if isinstance(error, Gone) else page_of_form(action, form)
        return self._of_error(error, refused_form("post", action, form), back)

    def of_address(
        self, request: Request, views: Collection[str], actions: Collection[str]
    ) -> Response:
        """Answers a request that no route takes."""
        route = _route_of(request)
        # Redirect to the console's own folder, because the menu and the styles use relative
        # addresses.
        if depth := _depth_of(request):
            return RedirectResponse(f"{'../' * depth}unknown", 307, HEADERS)
        # A GET of a form's address: the browser comes here after a login has interrupted the POST.
        if route in actions:
            back = request.query_params.get("back", "")
            is_page = back.partition("?")[0] in views
            answer = self._render(ErrorPage(_WITHOUT_FORM, back if is_page else ""), 405)
            answer.headers["Allow"] = "POST"
        elif request.method in ("GET", "HEAD"):
            answer = self.saying("The console has no page at this address.", 404)
        else:
            answer = self.saying(f"Nothing was done: this address takes no {request.method}.", 405)
            answer.headers["Allow"] = "GET, HEAD"
        return answer

    def _of_error(self, error: Exception, form: RefusedForm | None, back: str = "") -> Response:
        message, status = _explain(error)
        may_succeed = isinstance(error, Mistyped) or status == _UNAVAILABLE
        wrong = None if form is None else form.input_of(error)
        referral = error if isinstance(error, Referral) else None
        return self._render(ErrorPage(message, back, form, may_succeed, wrong, referral), status)

    def _render(self, page: ErrorPage, status: int) -> Response:
        return self._renderer.render_without_store("said", status, page=page)


def _explain(error: Exception) -> tuple[str, int]:
    """Returns the sentence and the status of an error page. It logs what is not a refusal."""
    match error:
        case NotParsed():
            return encoded.explain(error), 400
        case Changed():
            return str(error), 409
        case Referral():
            return error.fact, 400
        case DurableError() | ValueError():
            return str(error), 400
        case HTTPException():  # a form that cannot be read, as with a field of over 1 MB
            return error.detail, error.status_code
        case _:
            log.error("a request has failed", exc_info=error)
            return "The console's log has the cause.", _UNAVAILABLE


def _route_of(request: Request) -> str:
    return request.url.path.rpartition("/")[2]


def _depth_of(request: Request) -> int:
    """Returns how many folders below the console a browser takes an address to be."""
    path: str = request.scope["path"].removeprefix(request.scope.get("root_path", ""))
    raw_path: bytes = request.scope.get("raw_path") or b""
    return max(path.count("/") - 1 - raw_path.lower().count(b"%2f"), 0)


def _check_address(request: Request) -> None:
    """Refuses a selector in the query that would be ignored. An action reads only its form."""
    route = _route_of(request)
    if request.method == "POST":
        route = f"the address of {route}"
    check_selectors(route, request.query_params.multi_items())
