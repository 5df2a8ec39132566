"""Holds a form back until its sender has seen what it does, and has pressed again.

The server decides that for each request, so no page can offer such a change with a single press.
"""

from starlette.datastructures import FormData

from durable_console._service.confirmations.confirmation import Confirmation

CONFIRMED = "confirmed"
"""The hidden field of a confirmation's page, with the token of what that page showed."""


class Unconfirmed(Exception):
    """Raised before a change that needs confirmation. The response is its confirmation page."""

    def __init__(self, change: Confirmation) -> None:
        super().__init__(change.question)
        self.change = change


def require_confirmation(form: FormData, change: Confirmation) -> None:
    """Raises `Unconfirmed`, unless the change is harmless or the form confirms this very one."""
    if change.hazards and not change.is_covered_by(str(form.get(CONFIRMED, ""))):
        raise Unconfirmed(change)
