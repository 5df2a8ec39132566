"""The interruptions that the kit lacks: anyio's cancel scopes, and exceptions in blocking code."""

import itertools
import sys

import anyio

from durable_conformance._support.cancelling import Cancellation, at_each_turn, cancellations


class ByScope(Cancellation):
    """Cancels a scope of anyio around the call, as Starlette does when a client disconnects."""

    def __str__(self):
        return f"{super().__str__()}, by a scope of anyio"

    async def _run(self, call):
        self._scope = anyio.CancelScope()

        async def call_in_scope():
            with self._scope:
                await call()

        await super()._run(call_in_scope)

    def _strike(self, task, turn):
        if turn == self.turn:
            self._scope.cancel()


def all_cancellations():
    """Yields the kit's cancellations of one call, and then those by a scope."""
    yield from cancellations()
    yield from at_each_turn(ByScope)


class TimeLimit(Exception):
    """What a task queue raises from the handler of a signal."""


class Signal:
    """Raises an error at one of the points where Python runs the handler of a signal.

    Those are the start of a function and the end of a built-in one, except the `__enter__` of a
    `with` statement. Only the calls that certain modules make are counted.
    """

    def __init__(self, error, modules, point):
        self._error = error
        self._modules = modules
        self._points_left = point
        self.place = None

    def __str__(self):
        return f"interrupted by {self._error.__name__} at {self.place}"

    def interrupt(self, call):
        report = sys.unraisablehook

        def report_others(unraisable):  # Python drops the error if it strikes a finalizer
            if unraisable.exc_type is not self._error:
                report(unraisable)

        sys.unraisablehook = report_others
        try:
            sys.setprofile(self._count)
            call()
        except self._error:
            if self.place is None:
                raise
        finally:
            sys.setprofile(None)
            sys.unraisablehook = report

    def _count(self, frame, event, built_in):
        if event == "c_return" and built_in.__name__ == "__enter__":
            return
        caller = {"call": frame.f_back, "c_return": frame}.get(event)
        module = caller.f_globals.get("__name__", "") if caller else ""
        if not module.startswith(self._modules):
            return
        if self._points_left == 0:
            self.place = f"{module}, line {caller.f_lineno}"
            raise self._error  # which also ends the profiling
        self._points_left -= 1


def signals(error, modules):
    """Yields a signal for each point of a call. Each must be used before the next is taken."""
    for point in itertools.count():
        signal = Signal(error, modules, point)
        yield signal
        if signal.place is None:
            assert point > 0, f"the call runs nothing in {modules}"
            return
