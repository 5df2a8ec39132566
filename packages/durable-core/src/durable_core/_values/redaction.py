"""Says why a stored value was refused, without repeating the value: errors reach the log and the
store.

Clauses: [RUN-PARSE-QUIET]
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, cast

from durable_core._introspection.tracebacks import entry_into_application
from durable_core._marks import path_of
from durable_core._values.classes import fields_of

if TYPE_CHECKING:
    from pydantic import ValidationError

_HIDDEN = "<value>"
_QUOTED = re.compile(r"""(?<!\w)(['"`])(.+?)\1(?!\w)""")
# A value with fewer characters is hidden only where it is a whole word, and not an index in a path.
_SHORT = 4
_MOST_ERRORS = 5
_LONGEST_REASONS = 2_000  # characters for the reasons of all members of a union together
_STAND_INS = (ValueError, TypeError, KeyError, AssertionError)


class Mismatch(ValueError):
    """A stored value is not of the declared type. The message names types, and no value."""


def explain(error: Exception, stored: object) -> str:
    """Returns what is wrong with a stored value, and where."""
    if _is_of_pydantic(error):
        reason = _explain_validation(cast("ValidationError", error))
    elif isinstance(error, Mismatch):
        reason = str(error)
    else:
        reason = redacted(error, stored).removeprefix("ValueError: ") + _raised_in(error)
    return f"at {path_of(error)}: {reason}" if path_of(error) else reason


def explain_all(errors: Iterable[Exception], stored: object) -> str:
    """Returns why each member of a union has refused a value.

    A reason may hold those of a union inside, so the text could double with each level. If it gets
    long, the longest reason stays, which leads furthest into the value, and others as they fit.
    """
    reasons = dict.fromkeys(explain(error, stored) for error in errors)
    longest = max(reasons, key=len)
    room = _LONGEST_REASONS - len(longest)
    shown: list[str] = []
    for reason in reasons:
        if reason is longest:
            shown.append(reason)
        elif len(reason) <= room:
            shown.append(reason)
            room -= len(reason)
    text = "; ".join(shown)
    return text if len(shown) == len(reasons) else f"{text.removesuffix('; ...')}; ..."


def _raised_in(error: object) -> str:
    """Names the constructor, validator or parser through which an error came, and its line.

    Clauses: [RUN-VALUE-CONSTRUCTOR]
    """
    if not isinstance(error, BaseException):
        return ""
    links = (error, error.__cause__)  # msgspec wraps the application's error in its own
    entries = (entry_into_application(link) for link in links if link is not None)
    return next((f" (in {entry})" for entry in entries if entry), "")


def redacted(error: Exception, value: object) -> str:
    """Returns the type and the message of an error of other code, without anything of the value
    that it is about.
    """
    return f"{type(error).__name__}: {_redact(_text_of(error), value)}".removesuffix(": ")


def safe_cause(error: Exception, stored: object) -> Exception:
    """Returns the error as the cause of a refusal; or, if it would show the value, a stand-in with
    the same traceback.
    """
    if not _shows_value(error, stored):
        return error
    kind = next((kind for kind in _STAND_INS if isinstance(error, kind)), Exception)
    message = explain(error, stored).removeprefix(f"{kind.__name__}: ")
    return kind(message).with_traceback(error.__traceback__)


def _shows_value(error: Exception, stored: object) -> bool:
    seen: list[BaseException] = []
    link: BaseException | None = error
    while link is not None and link not in seen:
        text = "\n".join([_text_of(link), *getattr(link, "__notes__", ())])
        if _is_of_pydantic(link) or isinstance(link, BaseExceptionGroup):
            return True
        if not isinstance(link, Mismatch) and _redact(text, stored) != text:
            return True
        seen.append(link)
        link = link.__cause__ if link.__suppress_context__ else link.__context__
    return False


def _is_of_pydantic(error: BaseException) -> bool:
    return type(error).__name__ == "ValidationError" and type(error).__module__.startswith(
        "pydantic"
    )


def _explain_validation(error: ValidationError) -> str:
    problems = error.errors()
    lines = [
        (
            f"{'.'.join(map(str, (error.title, *problem['loc'])))}: "
            f"{_redact(problem['msg'], problem['input'])}"
            f"{_raised_in(problem.get('ctx', {}).get('error'))}"
        )
        for problem in problems[:_MOST_ERRORS]
    ]
    if len(problems) > _MOST_ERRORS:
        lines.append(f"and {len(problems) - _MOST_ERRORS} more")
    return "; ".join(lines)


def _text_of(anything: object) -> str:
    try:
        return str(anything)
    except Exception:  # a broken `__str__` must not hide the refusal
        return ""


def _redact(message: str, stored: object) -> str:
    """Hides the texts and numbers of a value in a message that other code wrote, and any quoted
    piece of them.
    """
    texts = {
        form.lower()
        for leaf in _leaves(stored)
        for form in (leaf, repr(leaf)[1:-1])
        if form.strip()
    }

    def hide_piece(quoted: re.Match[str]) -> str:
        piece = quoted[2].lower().removesuffix("...")
        return _HIDDEN if any(piece in text for text in texts) else quoted[0]

    lowered = message.lower()
    shown = sorted((text for text in texts if text in lowered), key=len, reverse=True)
    message = _QUOTED.sub(hide_piece, message)
    patterns = [
        re.escape(text) if len(text) >= _SHORT else rf"(?<!\w)(?<!at \[){re.escape(text)}(?!\w)"
        for text in shown
    ]
    return (
        re.sub("|".join(patterns), _HIDDEN, message, flags=re.IGNORECASE) if patterns else message
    )


def _leaves(value: object) -> Iterator[str]:
    """Yields the texts and numbers in a value.

    A value that could not be encoded may be any object, and may contain itself.
    """
    pending = [value]
    seen: dict[int, object] = {}
    while pending:
        part = pending.pop()
        if part is None or isinstance(part, bool) or id(part) in seen:
            continue
        seen[id(part)] = part
        if isinstance(part, Mapping):
            pending += cast("Mapping[object, object]", part).values()
        elif isinstance(part, (list, tuple, set, frozenset)):
            pending += cast("list[object]", part)
        elif (fields := fields_of(type(part))) is not None:
            pending += [getattr(part, field.name, None) for field in fields]
        else:
            yield _text_of(part)
