"""The error of a workflow that goes on after it has got `Cancelled` as a value.

    await asyncio.gather(run.awaiting("paid", bool), return_exceptions=True)  # is cancelled
    await run.step("tickets", send_tickets)  # must not run, because nobody has paid

Raising `Cancelled` at that step would be wrong too: the step may be a refund, which would be
skipped silently.
Tests: `test_cancel_seen.py`.

[RUN-CANCEL-WENT-ON] If the workflow has got `Cancelled` from a task without raising it, as from
    `gather(return_exceptions=True)`, its next new call or its `return` fails it permanently with
    `Swallowed`, which it cannot catch. The calls of cleanups, of shields that have begun and of a
    saga's undos still run. A retry with code that raises `Cancelled` runs the cleanup. A workflow
    that an earlier release has let go on, or whose choice has the first rules, keeps going, with
    a warning in its history.
"""

from durable_core.errors import Swallowed
from durable_flow.runtime.history._cancellation import dismiss_command


class CancellationSwallowed(Swallowed):
    """The error of a workflow that continues after it has got `Cancelled` as a value.

    `keys` has the refused call, or is empty for a `return`. `hidden` is the source line at which
    the workflow got the value.
    """

    def __str__(self) -> str:
        following = f"go on with {self.keys[0]!r}" if self.keys else "return"
        return (
            f"workflow {self.workflow!r} is cancelled, and was about to {following}. It got "
            f"Cancelled as a value in {self.hidden}, as from gather(return_exceptions=True). Raise "
            "it there, clean up in `except Cancelled`, and retry the workflow. Or end it with "
            f"`{dismiss_command(self.workflow)}`, and then undo by hand what is left"
        )
