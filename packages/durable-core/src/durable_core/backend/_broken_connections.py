"""Tells a broken connection, after which a commit may still land, from an operation's error."""

from traceback import walk_tb

from durable_core._values.step_functions import function_of

_OF_TRANSPORT = ("ConnectionError", "TimeoutError")  # the built-in classes, and those of redis-py


def may_still_commit(error: Exception, effect: object) -> bool:
    """Returns whether the request of a failed `transact` may yet be carried out.

    It cannot if the error comes out of the operation's own function, which precedes the commit.
    """
    kinds = {kind.__name__ for kind in type(error).__mro__}
    is_unanswered = (
        "OperationalError" in kinds and getattr(error, "sqlstate", "") is None
    )  # psycopg
    if kinds.isdisjoint(_OF_TRANSPORT) and not is_unanswered:
        return False
    if not callable(effect):
        return True
    function = function_of(effect)
    code = getattr(function, "__code__", None) or getattr(type(function).__call__, "__code__", None)
    return code is not None and all(
        frame.f_code is not code for frame, _ in walk_tb(error.__traceback__)
    )
