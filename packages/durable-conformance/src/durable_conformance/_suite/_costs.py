"""Measures what calls touch in the store, to compare it at two sizes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from durable_conformance._support.context import Bench

_ATTEMPTS = 8


def allowed_after(touched: int) -> int:
    """Returns what calls may touch in a larger store, given what they touch in a small one."""
    return touched * 2 + 20


async def touched_by_ten(
    bench: Bench, call: Callable[[], Awaitable[object]], earlier: list[int]
) -> int:
    """Returns what ten calls touch. If that is too much after `earlier`, it measures again.

    A server may plan a statement anew at any time, on a new connection or with new statistics.
    That costs once, whereas a cost that grows with the store comes every time.
    """
    touched = 0
    for _ in range(_ATTEMPTS):
        async with bench.harness.meter(bench.at, bench.durable) as meter:
            for _ in range(10):
                await call()
            touched = meter.touched
        if not earlier or touched <= allowed_after(earlier[0]):
            break
    return touched
