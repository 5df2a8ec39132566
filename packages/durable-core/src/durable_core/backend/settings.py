"""Refuses a setting that would be read as something else, such as the text "false" for a switch.

[RUN-SETTING] A switch takes only a `bool`, 1 or 0, and a count only a whole number. A name that a
    template has left unfinished is refused as the risk `odd-names`. The error names the setting.

Settings come from environment variables and templates, which no type checker sees.
"""

import re

from durable_core._exceptions import Misconfigured
from durable_core.backend import risks

_VARIABLE = re.compile(
    r"\$\{|\{\{|\$\(\w+\)"  # ${NAME}, {{ name }} and $(NAME)
    r"|(?<![^-_/:])%[A-Z_]{3,}%"  # %NAME%, but no percent-encoding
    r"|^\S*\$[A-Z_]{2,}\S*$"  # $NAME
)
# What templates print in place of a missing value.
_UNSET = ("None", "undefined", "<nil>", "<no value>")


class _BadNumber(Misconfigured, TypeError, ValueError):
    """An invalid number. It is also a `TypeError` and a `ValueError`, as a caller would expect."""


def check_switch(setting: str, value: object) -> None:
    """Raises `Misconfigured` unless the value is `True` or `False`, or 1 or 0."""
    if value not in (True, False):
        raise Misconfigured(
            f"{setting} must be True or False, not {value!r}, which Python takes for "
            f"{bool(value)}. If it has run like this before, pass {bool(value)} to change nothing"
        )


def whole_number(setting: str, value: object, *, least: int) -> int:
    """Returns the value as an `int`.

    Raises:
        Misconfigured: The value is below `least`, or is a text, a `bool` or a fraction.
    """
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    if not isinstance(value, int) or isinstance(value, bool):
        raise _BadNumber(f"{setting} must be an int of at least {least}, not {value!r}")
    if value < least:
        raise _BadNumber(f"{setting} must be at least {least}, got {value}")
    return value


def check_expanded(setting: str, name: object) -> None:
    """Refuses the name of a queue, a schema or the like that a template has left unfinished.

    Such a name would silently open another, empty store. `DURABLE_ACCEPT=odd-names` allows it.

    Raises:
        Misconfigured: The name has a variable, such as `${QUEUE}`, or is between quotation marks or
            spaces.
    """
    flaw = _find_flaw(name) if isinstance(name, str) else None
    if flaw is not None:
        risks.Guard("odd-names").refuse(
            f"{setting} is {name!r}, which {flaw}: write the plain name. If you already have "
            "workflows under this one, keep it until they have finished or you have moved them"
        )


def _find_flaw(name: str) -> str | None:
    if _VARIABLE.search(name):
        return "has a variable that was not expanded"
    if name in _UNSET:
        return "stands for a variable that is not set"
    if name != name.strip():
        return "begins or ends with white space"
    if re.fullmatch(r"""(["']).*\1""", name):
        return "includes its quotation marks"
    return None
