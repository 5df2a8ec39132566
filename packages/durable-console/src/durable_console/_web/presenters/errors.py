"""The page of an error."""

from dataclasses import dataclass

from durable_console._service.status.referrals import Referral
from durable_console._web.refused_forms import RefusedForm, Typed


@dataclass(frozen=True, slots=True)
class ErrorPage:
    """What went wrong, and what the user can do next.

    Attributes:
        message: The error, without the label of an input.
        back: The address of the page that had the form, or "".
        sent: The form that was refused, if it had inputs.
        may_succeed: Whether sending that form again could work.
        wrong: The input that the error is about, if that is known.
        referral: The error, if it refers to another page or a button.
    """

    message: str
    back: str = ""
    sent: RefusedForm | None = None
    may_succeed: bool = False
    wrong: Typed | None = None
    referral: Referral | None = None

    @property
    def sentence(self) -> str:
        """The error, after the label of its input."""
        return self.message if self.wrong is None else f"{self.wrong.label}: {self.message}"

    @property
    def form(self) -> RefusedForm | None:
        """The form to offer again, if any."""
        return self.sent if self.may_succeed else None

    @property
    def unused(self) -> list[Typed]:
        """What was typed into a form that is not offered again, so that it is not lost."""
        if self.sent is None or self.may_succeed:
            return []
        return [one for one in self.sent.typed if one.text]

    def has_focus(self, typed: Typed) -> bool:
        """Returns whether an input is the wrong one, or else the first."""
        return self.sent is not None and typed == (self.wrong or self.sent.typed[0])
