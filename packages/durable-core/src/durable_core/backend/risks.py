"""Refuses a store that would lose or leak data, unless `DURABLE_ACCEPT` names that risk.

[RUN-RISK] A built-in store that sees one of these risks refuses to open, and the error has the
    remedy and the name that accepts the risk. Only that name accepts it. A command that only reads
    opens the store anyway, and `durable doctor` prints the error.

An unknown name in the variable accepts nothing, and is logged. It is not an error, because a later
release may know it, and the variable has to stay through a rollback.
"""

import os
import re
from collections.abc import Iterator
from typing import Literal, get_args

from durable_core._exceptions import Misconfigured
from durable_core._log import is_first, log
from durable_core.backend._reading import waived

Risk = Literal[
    "async-commit",
    "evictions",
    "file-mount",
    "odd-names",
    "old-schema",
    "public-functions",
    "volatile-file",
    "volatile-redis",
    "web-roles",
]
"""The names that `DURABLE_ACCEPT` takes."""

_VARIABLE = "DURABLE_ACCEPT"
_KNOWN: tuple[str, ...] = get_args(Risk)


class Guard:
    """Refuses a store for one risk, unless that is accepted when the guard is made.

    Make it where the store is made or opened. You can then use it later, and in any thread.
    """

    def __init__(self, risk: Risk) -> None:
        self._risk: Risk = risk
        self._is_named = _is_named(risk)
        self._waived = waived.get()

    def refuse(self, problem: str) -> None:
        """Raises `Misconfigured`, or returns if `DURABLE_ACCEPT` names the risk.

        It also returns for a command that only reads. `durable doctor` then prints the error.

        Args:
            problem: What would be lost, and the command that mends it.
        """
        if self._is_named:
            return
        error = refusal(self._risk, problem)
        if self._waived is None:
            raise error
        self._waived.add(str(error))


def is_accepted(risk: Risk) -> bool:
    """Returns whether `DURABLE_ACCEPT` names a risk, or a command opens the store only to read it.

    Call it where the store is made or opened, because another thread does not know of the command.
    """
    return _is_named(risk) or waived.get() is not None


def refusal(risk: Risk, problem: str) -> Misconfigured:
    """Returns the error for a risk that is not accepted.

    Args:
        risk: The name that accepts it.
        problem: What would be lost, and the command that mends it.
    """
    names = list(_read_names())
    value = ",".join([*(name for name in names if name in _KNOWN), risk])
    acceptance = f"To accept the risk instead, set the environment variable {_VARIABLE}={value}"
    unknown = [_explain_unknown(name) for name in names if name not in _KNOWN]
    return Misconfigured(". ".join([problem, acceptance, *unknown]))


def _is_named(risk: Risk) -> bool:
    names = list(_read_names())
    for name in names:
        if name not in _KNOWN and is_first("unknown risk", name):
            log.warning("%s", _explain_unknown(name))
    return risk in names


def _read_names() -> Iterator[str]:
    """Yields the names in `DURABLE_ACCEPT`, ignoring case, quotes, brackets and comments."""
    text = os.environ.get(_VARIABLE, "").lower().replace("_", "-")
    uncommented = re.sub(r"#.*", "", text)
    for item in re.split(r"""[,;'"\[\]()]""", uncommented):
        words = item.split()
        as_one_name = "-".join(words)
        yield from [as_one_name] if as_one_name in _KNOWN else words


def _explain_unknown(name: str) -> str:
    return (
        f"{_VARIABLE} has the unknown name {name!r}, which accepts nothing: "
        f"the names are {', '.join(_KNOWN)}"
    )
