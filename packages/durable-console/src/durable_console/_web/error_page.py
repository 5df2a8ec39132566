"""The page of an error: what went wrong, and what can be done next."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

from starlette.datastructures import FormData
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from durable_console._service.actions.operations import AnswerCancelled
from durable_console._service.reading import encoded
from durable_console._web.addresses import page_of_form
from durable_console._web.filters import (
    check_selectors,
)
from durable_console._web.refused_forms import RefusedForm, refused_form
from durable_console._web.rendering import Renderer
from durable_console._web.seen import Changed
from durable_core.errors import DurableError, NotParsed

log: logging.Logger = logging.getLogger("durable_console")

type View = Callable[[Request], Awaitable[Response]]


class ErrorPages:
    """Renders errors, with the menu."""

    def __init__(self, renderer: Renderer) -> None:
        self._renderer = renderer

    def around(self, view: View) -> View:
        """Wraps a view so that an exception renders an error page."""

        async def answer(request: Request) -> Response:
            try:
                _check_address(request)
                return await view(request)
            except Exception as error:
                search = refused_form("get", _route_of(request), request.query_params)
                return self._render(*_explain(error), search)

        return answer

    def saying(self, sentence: str, status: int) -> Response:
        """Returns a page that has only a sentence."""
        return self._render(sentence, status)

    def of_action(self, error: Exception, action: str, form: FormData) -> Response:
        """Returns the page of a form whose action has raised an error."""
        return self._render(
            *_explain(error),
            refused_form("post", action, form),
            page_of_form(action, form),
            has_changed=isinstance(error, (Changed, AnswerCancelled)),
        )

    def _render(
        self,
        sentence: str,
        status: int,
        form: RefusedForm | None = None,
        back: str = "",
        *,
        has_changed: bool = False,
    ) -> Response:
        return self._renderer.render_without_store(
            "said", status, sentence=sentence, form=form, back=back, has_changed=has_changed
        )


def _explain(error: Exception) -> tuple[str, int]:
    """Returns the sentence and the status of an error page. It logs what is not a refusal."""
    match error:
        case NotParsed():
            return encoded.explain(error), 400
        case Changed():
            return str(error), 409
        case DurableError() | ValueError():
            return str(error), 400
        case HTTPException():  # a form that cannot be read, as with a field of over 1 MB
            return error.detail, error.status_code
        case _:
            log.error("a request has failed", exc_info=error)
            return "The console's log has the cause.", 503


def _route_of(request: Request) -> str:
    return request.url.path.rpartition("/")[2]


def _check_address(request: Request) -> None:
    """Refuses a selector in the query that would be ignored. An action reads only its form."""
    route = _route_of(request)
    if request.method == "POST":
        route = f"the address of {route}"
    check_selectors(route, request.query_params.multi_items())
