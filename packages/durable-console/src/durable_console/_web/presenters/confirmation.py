"""The page that asks whether to make a change."""

from starlette.datastructures import FormData

from durable_console._service.confirmations.confirmation import Confirmation
from durable_console._web.addresses import page_of_form
from durable_console._web.presenters.shortlist import Shortlist
from durable_console._web.second_press import CONFIRMED

MOST_SUBJECTS = 20


class ConfirmationPage:
    """Repeats the form that was posted to `action`, with the token of what it shows."""

    def __init__(self, change: Confirmation, action: str, form: FormData) -> None:
        self.change = change
        self.action = action
        self.back = page_of_form(action, form)
        self.subjects = Shortlist(change.subjects, MOST_SUBJECTS)
        self.others = Shortlist(change.others, MOST_SUBJECTS)
        self.is_asked_again = CONFIRMED in form
        self.takes_reason = action == "cancel"
        self.reason = str(form.get("why", ""))
        kept = {name: str(value) for name, value in form.items() if name != "why"}
        self.fields = {**kept, CONFIRMED: change.token}
