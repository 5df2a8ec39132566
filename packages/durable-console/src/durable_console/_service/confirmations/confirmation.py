"""What a person is shown before a change, and whether they have to confirm it."""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum


class Hazard(StrEnum):
    """A reason to confirm a change. Its value continues a sentence that begins with "This"."""

    OVERRIDES = "overrides a refusal"
    DROPS_WORK = "drops work"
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
    """A change that has not been made yet. Without a hazard, nobody is asked about it.

    Attributes:
        verb: With `what`, it makes the question: "cancel", "order/7".
        label: The text of the button that makes the change.
        effect: What the change does, in general.
        subjects: What it is for.
        others: The ids of further runs that it reaches now, such as descendants.
        notes: What is easily missed about these very runs.
        is_spelled_out: Whether its command line names all that it does, so that a script is not
            asked. That is not so if it runs a cleanup, repeats work or reaches other runs.
    """

    verb: str
    what: str
    label: str
    hazards: Sequence[Hazard]
    effect: str
    subjects: Sequence[Subject] = ()
    others: Sequence[str] = ()
    notes: Sequence[str] = ()
    is_spelled_out: bool = False

    @property
    def question(self) -> str:
        """Such as "Cancel order/7?"."""
        return f"{self.verb.capitalize()} {self.what}?"

    @property
    def warning(self) -> str:
        """A sentence that names the hazards, or ""."""
        return f"This {', and '.join(self.hazards)}." if self.hazards else ""

    @property
    def digest(self) -> str:
        """Identifies what is confirmed.

        It leaves out what changes while a run works, or nobody could cancel a busy one.
        """
        confirmed = self.label, self.hazards, self.subjects
        return hashlib.blake2b(ascii(confirmed).encode(), digest_size=12).hexdigest()
