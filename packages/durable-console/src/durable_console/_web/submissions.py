"""Receives each form that is posted, and passes it to its handler."""

from collections.abc import Mapping

from starlette.requests import Request
from starlette.responses import Response

from durable_console._web import audit, notices
from durable_console._web.error_page import ErrorPages
from durable_console._web.filters import (
    check_selectors,
)
from durable_console._web.forms import Act
from durable_console._web.hidden_fields import restored
from durable_console._web.presenters.confirmation import ConfirmationPage
from durable_console._web.rendering import Renderer
from durable_console._web.second_press import Unconfirmed
from durable_console._web.seen import check_unchanged
from durable_core import Store


class Submissions:
    """The view behind all actions. `acts` has their handlers by route."""

    def __init__(
        self,
        store: Store,
        acts: Mapping[str, Act],
        renderer: Renderer,
        errors: ErrorPages,
        *,
        may_write: bool,
    ) -> None:
        self._store = store
        self._acts = acts
        self._renderer = renderer
        self._errors = errors
        self._may_write = may_write

    async def submit(self, request: Request) -> Response:
        """Makes a change, if that is allowed, and logs who made it."""
        if not self._may_write:
            return self._errors.saying(
                "This console is read-only. Start it with --write to allow changes.", 403
            )
        action: str = request.path_params["act"]
        act = self._acts.get(action)
        if act is None:
            return self._errors.saying("There is no such action.", 404)
        form = restored(await request.form())
        try:
            check_selectors(action, form.multi_items())
            await check_unchanged(self._store, action, form)
            done = await act(form)
        except Unconfirmed as asked:
            page = ConfirmationPage(asked.change, action, form)
            frame = await self._renderer.read_frame("confirm")
            return self._renderer.render(request, frame, page=page)
        except BaseException as error:
            # Log only the exception's class, because its message may contain a workflow's values.
            audit.record(request, action, form, f"failed with {type(error).__name__}")
            if not isinstance(error, Exception):
                raise
            return self._errors.of_action(error, action, form)
        audit.record(request, action, form, "accepted")
        return notices.redirect(request, notices.Done(done) if isinstance(done, str) else done)
