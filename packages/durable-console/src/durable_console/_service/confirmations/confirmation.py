"""What a person is shown before a change, and whether they have to confirm it."""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum


class Hazard(StrEnum):
    """A reason to confirm a change. Its value continues a sentence that begins with "This"."""

    OVERRIDES = "overrides a refusal"
    DROPS_WORK = "drops work"
    DROPS_UNDOS = "drops the undos of a saga"
    IS_FINAL = "cannot be undone"


@dataclass(frozen=True, slots=True)
class Subject:
    """A run that a change acts on.

    Attributes:
        caution: Why a plain retry leaves it out, or "".
        detail: What the change drops, repeats or records there, or "".
    """

    workflow: str
    caution: str = ""
    detail: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Confirmation:
    """A change that has not been made yet. It needs confirmation only if it has `hazards`.

    Attributes:
        verb: With `what`, it makes the question: "cancel", "order/7".
        label: The text of the button that makes the change.
        effect: What the change does, in general.
        subjects: The runs that it acts on.
        others: The ids of further runs that it affects, such as descendants.
        notes: What is easily missed about these very runs.
        decisive: What must not change between the prompt and the confirmation, beside the hazards.
            It leaves out what changes while a run works, or nobody could cancel a busy one.
        size: How much work it drops. That may only shrink between the prompt and the confirmation.
        is_spelled_out: Whether its command line names all that it does, so that a script is not
            asked. That is not so if it runs a cleanup, or affects other runs.
    """

    verb: str
    what: str
    label: str
    hazards: Sequence[Hazard]
    effect: str
    subjects: Sequence[Subject] = ()
    others: Sequence[str] = ()
    notes: Sequence[str] = ()
    decisive: object
    size: int = 0
    is_spelled_out: bool = False

    @property
    def question(self) -> str:
        """The question to confirm, such as "Cancel order/7?"."""
        return f"{self.verb.capitalize()} {self.what}?"

    @property
    def warning(self) -> str:
        """A sentence for each hazard, or ""."""
        return " ".join(f"This {hazard}." for hazard in self.hazards)

    @property
    def drops_undos(self) -> bool:
        """Whether a person who confirms it has agreed to drop the undos that a saga owes."""
        return Hazard.DROPS_UNDOS in self.hazards

    @property
    def token(self) -> str:
        """A fingerprint of what a person was shown, for `is_covered_by` to compare later."""
        return f"{self._digest}.{self.size}"

    def is_covered_by(self, token: str) -> bool:
        """Returns whether this change does no more than the one that was shown with `token`."""
        digest, _, size = token.partition(".")
        return digest == self._digest and size.isdecimal() and self.size <= float(size)

    @property
    def _digest(self) -> str:
        confirmed = self.verb, self.hazards, self.decisive
        return hashlib.blake2b(ascii(confirmed).encode(), digest_size=12).hexdigest()
