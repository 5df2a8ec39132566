"""Runs the reads of one page concurrently: on a large store, each may scan an index."""

import asyncio

together = asyncio.gather  # noqa: TID251
"""Not a task group, whose `ExceptionGroup` would hide errors that callers catch, as `NotParsed`."""
