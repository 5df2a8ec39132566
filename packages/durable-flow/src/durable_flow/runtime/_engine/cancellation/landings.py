"""`Landings`: reports a `Cancelled` that is raised inside a cleanup, and so cuts it short."""

from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.reports import Reports
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.cleanup_blocks import Cleanup
from durable_flow.runtime.history._cancellation import BEGUN


class Landings:
    """Warns of each call in a cleanup that raises `Cancelled`, and remembers that cleanup."""

    def __init__(
        self, calls: Calls, records: Records, cleanups: Cleanups, reports: Reports
    ) -> None:
        self._calls = calls
        self._records = records
        self._cleanups = cleanups
        self._reports = reports
        # The cleanups that were cut short, by the key of the call that raised `Cancelled`.
        self._landed_in: dict[str, Cleanup] = {}

    def cleanup_of(self, key: str) -> Cleanup | None:
        """Returns the cleanup in which a call has raised `Cancelled`, if any."""
        return self._landed_in.get(key)

    def report(self, key: str, cleanup: Cleanup | None) -> None:
        """Warns that a call raises `Cancelled`, if it does so in a cleanup."""
        # A saga itself reports a cancellation of the step at its point of no return.
        if cleanup is not None and BEGUN + key not in self._records:
            self._landed_in[key] = cleanup
            self._reports.report_landing(self._cleanups.name_of(key), cleanup.lines)

    def report_after_yield(self, key: str, line: str) -> None:
        """Warns that a call raises `Cancelled` after the `yield` of a context manager."""
        self._reports.report_landing_after_yield(self._cleanups.name_of(key), line)

    def report_cancelled_task(self, key: str) -> None:
        """Warns if the task of a protected step is cancelled after `Cancelled` was raised.

            finally:
                task = asyncio.create_task(run.step("release", release, retry=RETRY))
                ...
                task.cancel()  # while "release" waits for its retry

        Without a warning, nobody would learn that "release" never succeeded.
        Test: `test_a_cleanup_step_whose_task_is_cancelled_is_reported`.
        """
        if not self._calls.state.is_over:
            self.report(key, self._cleanups.protected.get(key))
