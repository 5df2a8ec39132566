"""Recognizes a database server that refuses a connection because it has too many clients."""

import re

# Matched by text, because libpq has no SQLSTATE for a refused connection. The last phrase is
# PgBouncer's.
_SERVER_IS_FULL = re.compile(
    "too many clients|too many connections|connection slots are reserved|max_client_conn",
    re.IGNORECASE,
)


def is_server_full(error: object) -> bool:
    """Returns whether an error, or its text, says that a database server has too many clients."""
    return _SERVER_IS_FULL.search(str(error)) is not None
