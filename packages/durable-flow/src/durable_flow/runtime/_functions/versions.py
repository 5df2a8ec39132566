"""The versions of a workflow function, and which of them runs a workflow.

[RUN-VERSION] A run is executed only by the version with which it began. A run that has not begun,
    as after `Again`, takes the newest version at hand that can read its input. A version above 1 is
    recorded before its function is called, and version 1 records nothing.
[RUN-VERSION-TRIED] If a pass has failed or lost its worker before anything was recorded, the run
    takes version 1, provided that this is at hand and can read the input. If the catalog names a
    step that has failed or was running, the run has begun with version 1.

Reason for RUN-VERSION-TRIED: Version 1 may have been in its first step. But a worker may also have
died before it recorded its version, and then the run must not wait for code that was deleted.
"""

from collections.abc import Iterable, Mapping
from copy import copy

from durable_core import keys
from durable_core.engines.records import History
from durable_core.errors import Misconfigured, NotParsed
from durable_flow.runtime.history._versions import Beginning


class VersionMissing(Misconfigured):
    """None of the available versions of a function may run a workflow.

    Attributes:
        wanted: What is missing, as words that follow the function's name, such as "of version 2".
        refusals: Why each version cannot read the input, as sentences to append. May be empty.
    """

    def __init__(self, workflow: str, wanted: str, function: object, refusals: str = "") -> None:
        self.wanted: str = wanted
        self.at_hand: str = ", ".join(f"version {one}" for one in sorted(versions_of(function)))
        self.refusals: str = refusals
        self.problem: str = (
            f"it needs a function {wanted}, and this code has {self.at_hand}{refusals}"
        )
        super().__init__(f"workflow {workflow!r} cannot run: {self.problem}")


def version_of(function: object) -> int:
    """Returns the `version=` of a `@workflow`, and 1 for any other function."""
    return getattr(function, "_workflow_version", 1)


def versions_of[F](function: F) -> Mapping[int, F]:
    """Returns the versions of a function by number. There are several only after `combine`."""
    older: Mapping[int, F] = getattr(function, "_older_versions", {})
    return {**older, version_of(function): function}


def combine[F](first: F, second: F) -> F | None:
    """Merges two versions of one workflow function, or returns `None` if they are not that.

    The result is a copy of the newest version, so code that does not run workflows sees only that.
    """
    if not all(getattr(type(one), "_has_versions", False) for one in (first, second)):
        return None
    if versions_of(first).keys() & versions_of(second).keys():
        return None
    versions = {**versions_of(first), **versions_of(second)}
    combined = copy(versions.pop(max(versions)))
    vars(combined)["_older_versions"] = versions
    return combined


def group_by_name[F](functions: Iterable[F]) -> dict[str, F] | None:
    """Returns one function for each name, or `None` if two have the same name and version."""
    named: dict[str, F] = {}
    for function in functions:
        name: str = getattr(function, "__name__", "")
        combined = combine(named[name], function) if name in named else function
        if combined is None:
            return None
        named[name] = combined
    return named


def as_first_version[F](function: F) -> F:
    """Returns a function as version 1, which records no version, for tools that choose none."""
    if version_of(function) == 1:
        return function
    first = copy(function)
    vars(first).update(_workflow_version=1, _older_versions={})
    return first


def choose_version[F](function: F, workflow: str, records: History, beginning: Beginning) -> F:
    """Returns the version that runs a workflow. Raises: `VersionMissing`. [RUN-VERSION]"""
    versions = versions_of(function)
    if beginning.version is not None:
        if beginning.version not in versions:
            raise VersionMissing(workflow, f"of version {beginning.version}", function)
        return versions[beginning.version]
    preferred = sorted(versions, reverse=True)
    if beginning.was_tried and 1 in versions:  # [RUN-VERSION-TRIED]
        preferred.insert(0, 1)
    refusals: dict[int, str] = {}
    for version in preferred:
        try:
            read_input(versions[version], workflow, records)
        except NotParsed as refused:
            refusals[version] = f". Version {version}: {refused.reason}"
        else:
            return versions[version]
    if keys.CANCEL in records:
        # A run that is cancelled before it has begun has nothing to undo, and must not wait for a
        # deploy.
        return function
    raise VersionMissing(workflow, "that can read its input", function, "".join(refusals.values()))


def read_input(function: object, workflow: str, records: History) -> None:
    """Parses a run's input, if the function declares its type. Raises: `NotParsed`."""
    parse = getattr(function, "_parse_input", None)
    if parse is not None and keys.INPUT in records:
        parse(workflow, records[keys.INPUT])
