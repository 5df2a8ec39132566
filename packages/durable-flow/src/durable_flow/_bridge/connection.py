"""The adapters through which the store shares the application's connection and transaction."""

import inspect
import re
from collections.abc import Awaitable

from durable_core.errors import Misconfigured

_COMMENTS = r"(\s|--[^\n]*|/\*.*?\*/)*+"  # tracing tools add SQL comments to statements
_CHECK_ALL = re.compile(
    rf"{_COMMENTS}SET\s+CONSTRAINTS\s+ALL\s+IMMEDIATE{_COMMENTS};?{_COMMENTS}",
    re.IGNORECASE | re.DOTALL,
)
# Checks all deferred constraints except the store's own. The text must have no percent sign or
# colon, which some drivers would take for a placeholder.
_CHECK_OTHERS = """
DO $$
DECLARE
    names text;
BEGIN
    SELECT string_agg(DISTINCT quote_ident(n.nspname) || '.' || quote_ident(k.conname), ', ')
    INTO names
    FROM pg_constraint k
    JOIN pg_namespace n ON n.oid = k.connamespace
    JOIN pg_class c ON c.oid = k.conrelid
    WHERE k.condeferrable AND c.relname !~ '^workflow_guard(_[0-9]+)?$'
        AND has_schema_privilege(n.oid, 'USAGE') AND NOT pg_is_other_temp_schema(n.oid);
    IF names IS NOT NULL THEN
        EXECUTE 'SET CONSTRAINTS ' || names || ' IMMEDIATE';
    END IF;
END $$
"""


def sparing_the_guard(statement: str) -> str:
    """Rewrites `SET CONSTRAINTS ALL IMMEDIATE` so that it leaves out the store's own constraint.

    On Postgres the store keeps a step from committing with a deferred constraint that is violated
    until the step's record is written, so an early check of it would fail. Any other statement is
    returned unchanged.
    """
    return _CHECK_OTHERS if _CHECK_ALL.fullmatch(statement) else statement


def run_here[T](awaitable: Awaitable[T]) -> T:
    """Runs a coroutine of the store in the caller's thread, and returns its result.

    On a blocking connection the coroutine never suspends. [GST-ANYWHERE]
    """
    coroutine = awaitable.__await__()
    try:
        coroutine.send(None)
    except StopIteration as returned:
        result: T = returned.value
        return result
    coroutine.close()
    raise Misconfigured("this connection is async, and the call is not: use the async form")


def is_async_connection(connection: object) -> bool:
    """Returns whether the methods of a connection or a session have to be awaited."""
    close = getattr(connection, "close", None)
    return close is not None and inspect.iscoroutinefunction(close)
