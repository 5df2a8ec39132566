"""What a store for tests says of itself."""

from collections.abc import Callable
from typing import (
    Protocol,
)


class OwnClock(Protocol):
    """A store whose clock need not keep pace with the system's, as in a test. Optional.

    Without this protocol, workers measure durations with `time.monotonic`, and waiting callers
    with the event loop's clock.
    """

    @property
    def monotonic(self) -> Callable[[], float]:
        """Returns seconds.

        [ANY-OWN-CLOCK] The seconds MUST advance with the store's clock, and never go back.
        """
        ...


class StandIn(Protocol):
    """A store that takes the place of a real one in tests. Optional.

    Without this protocol, a transactional step needs a `Host`.
    """

    @property
    def is_test_double(self) -> bool:
        """Whether the store is in the memory of one process.

        A transactional step then runs without a `Host`, also inside a test's own transaction, and
        the step's record is not part of the step's commit. A worker refuses to run several
        processes on such a store.

        [ANY-STAND-IN] `is_test_double` MUST be false for a store that processes can share.
        """
        ...
