"""How one run of a case's body has ended."""

from typing import Literal, NamedTuple

type Verdict = Literal["held", "broken", "error", "gap", "closed", "not covered", "not applicable"]


class Judged(NamedTuple):
    """The verdict, what was promised, what was seen, and the traceback of the store's error.

    `left_out` is what the case had no time for, and `is_late` says that a call did not end.
    `member` and `is_moot` are as in `Result`.
    """

    verdict: Verdict
    promised: str = ""
    seen: str = ""
    trace: str = ""
    left_out: str = ""
    is_late: bool = False
    member: str = ""
    is_moot: bool = False
