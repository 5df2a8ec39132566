"""Refuses a store that would lose or leak data, unless `DURABLE_ACCEPT` names that risk.

An unknown name in the variable accepts nothing, and is logged. It is not an error, because a later
release may know it, and the variable has to stay through a rollback.
"""

import os
import re
from collections.abc import Iterator
from typing import Literal, TypeAlias, get_args

from durable_core._exceptions import Misconfigured
from durable_core._log import is_first, log
from durable_core.backend._reading import is_only_reading

Risk: TypeAlias = Literal[
    "async-commit",
    "evictions",
    "file-mount",
    "odd-names",
    "old-schema",
    "volatile-redis",
    "web-roles",
]
"""The names that `DURABLE_ACCEPT` takes."""

_VARIABLE = "DURABLE_ACCEPT"
_KNOWN: tuple[str, ...] = get_args(Risk)


def is_accepted(risk: Risk) -> bool:
    """Returns whether `DURABLE_ACCEPT` names a risk, or a command opens the store only to read it.

    Call it where the store is made or opened, because another thread does not know of the command.
    """
    names = list(_read_names())
    for name in names:
        if name not in _KNOWN and is_first("unknown risk", name):
            log.warning("%s", _explain_unknown(name))
    return risk in names or is_only_reading.get()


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


def _read_names() -> Iterator[str]:
    """Reads the variable as shells, `.env` files and templates leave it."""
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
