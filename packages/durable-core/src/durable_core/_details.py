"""Attaches structured details to a failure in memory. `history._details` has their stored form."""

from collections.abc import Mapping
from copy import deepcopy
from dataclasses import dataclass
from typing import cast

from durable_core._exceptions import NotEncodable, TooLarge
from durable_core._values.plain_form import conversion, is_dict, plain
from durable_core.backend.sizes import warn_once
from durable_core.contract import Failed, HasDetails
from durable_core.parsing import Parser, check_parser, parsed

type Details = Mapping[str, object] | None


@dataclass(frozen=True)
class _Carried:
    """The details that are attached to a failure.

    Until they are stored, `details` has the caller's value under "given". Afterwards it has the
    stored form under "value", or under "refused" the reason why there is none.
    """

    details: Mapping[str, object]

    def read[T](self, failure: HasDetails, parse: Parser[T]) -> T:
        """Implements `details_as`."""
        details = self.details
        if "refused" in details:
            kind = TooLarge if details["large"] else NotEncodable
            reason = failure.reason if isinstance(failure, Failed) else failure
            raise kind(f"{details['refused']}. The failure was: {reason}")
        if "given" in details:  # no store is involved, as in a unit test or in eager mode
            stored = plain(conversion.by_value(details["given"]))
        else:
            stored = details["value"]
        workflow = str(details.get("workflow", ""))
        return parsed(workflow, "details", check_parser(parse), deepcopy(stored))


@dataclass(frozen=True)
class _Undecoded:
    """Takes the place of `_Carried` in a client that lacks the workflow's codec."""

    workflow: str
    details: None = None

    def read(self, _failure: HasDetails, _parse: object) -> None:
        """Implements `details_as`."""
        found = "has details that this client cannot decode, so `details_as` returns None"
        warn_once(self.workflow, "details", found, "Open the store with the workflow's codec")


def with_undecoded_details(failed: Failed, workflow: str) -> Failed:
    """Returns a copy of the failure whose `details_as` warns that it cannot decode the details."""
    marked = _FailedWithDetails(failed.reason, failed.cancelled)
    vars(marked)["_durable_details"] = _Undecoded(workflow)
    return marked


def with_saga(failed: Failed, ending: object) -> Failed:
    """Returns a copy of the failure whose property `saga` returns `ending`.

    If `ending` is an exception, the property raises it.
    """
    if ending is None:
        return failed
    marked = _FailedWithDetails(failed.reason, failed.cancelled)
    vars(marked).update(vars(failed), _durable_saga=ending)
    return marked


def details_of(failure: object) -> Details:
    """Returns the details of a failure."""
    while isinstance(failure, BaseExceptionGroup):
        # The cast only supplies the group's type argument.
        failure = cast("BaseExceptionGroup[BaseException]", failure).exceptions[0]
    carried = vars(failure).get("_durable_details") if isinstance(failure, HasDetails) else None
    return None if carried is None else carried.details


def attach_details[H](failure: H, details: object) -> H:
    """Attaches `details` to the failure if they are a dict, and returns the failure."""
    if is_dict(details):
        ended: object = failure  # mypy does not narrow a type variable
        if type(ended) is Failed:
            # The cast holds because `_FailedWithDetails` is a subclass of `Failed`.
            failure = cast("H", _FailedWithDetails(ended.reason, ended.cancelled))
        # The prefix avoids a clash with the attributes of an application's exception class.
        vars(failure)["_durable_details"] = _Carried(cast("Mapping[str, object]", details))
    return failure


def give_details[H](failure: H, given: object) -> H:
    """Implements `with_details`."""
    if not isinstance(failure, HasDetails):
        raise TypeError(f"a {type(failure).__name__} has no details: subclass `DetailedError`")
    details = details_of(given) if isinstance(given, HasDetails) else {"given": given}
    return attach_details(failure, details)


class _FailedWithDetails(Failed):
    """Compares and prints as a `Failed` of the same reason."""

    def __eq__(self, other: object) -> bool:
        return Failed(self.reason, self.cancelled) == other

    def __hash__(self) -> int:
        return hash(Failed(self.reason, self.cancelled))

    def __repr__(self) -> str:
        return repr(Failed(self.reason, self.cancelled))


# Stored pickles name these classes by this module path.
for _pickled in _Carried, _FailedWithDetails, _Undecoded:
    _pickled.__module__ = "durable_core.history._details"
