"""Tells a retry loop from a loop that gets an old result by mistake.

    for number in range(5):
        try:
            return await asyncio.wait_for(run.step(f"fetch {number}", fetch), 60)
        except TimeoutError:
            await run.awaiting("go ahead", bool)  # one signal would answer this in every round

Test: `test_one_signal_does_not_answer_each_wait_after_a_timeout`.
"""

from bisect import bisect

from durable_core.engines.failures import step_of
from durable_flow.runtime._engine.branches import Branch, branch, ticks


class Reuse:
    """Tells a retry from an accidental duplicate, when a workflow uses a call's name again.

    A call that fails or is interrupted frees its name. This tracks when and why, for one pass.

    Attributes:
        freed: How many times a name was freed. After each time, a workflow may repeat earlier
            calls.
    """

    def __init__(self) -> None:
        self.freed: int = 0
        self._waits: set[str] = set()  # the names of the waits for a signal or a message
        self._freed_at: list[int] = []  # when each name was freed, in `ticks`
        self._after_failure = 0  # the value of `freed` after the last failed call
        # The value of `freed` after the last interrupted call that was not a wait.
        self._after_work = 0
        self._last = ""  # the name that was freed last
        self._repeated: set[str] = set()  # the names that were called again
        # The calls that were made only while handling the error of a freed call.
        self._reactions: set[str] = set()

    def mark_wait(self, key: str) -> None:
        """Marks a name as that of a call that waits for a signal or a message."""
        self._waits.add(key)

    def freed_before_round(self, key: str, freed_then: int, then: Branch | None) -> int:
        """Returns the value of `freed` in the round of a loop to which an earlier call belongs.

            await asyncio.gather(book_flight(run), book_hotel(run))  # in a retry loop

        `book_hotel` may make a call only after `book_flight` has raised. That call still belongs to
        the round that has created its task, so the next round's task may repeat it.
        Test: `test_every_pass_leaves_the_loop_alike`.

        So may the creator itself.
        Test: `test_the_creator_of_the_tasks_may_repeat_their_calls`.

        But if a task's first call was not repeated, the task is not part of the loop. It only runs
        beside the failure, and no other task may repeat its calls.
        Test: `test_an_unrelated_failure_lets_no_two_tasks_share_a_name`.
        """
        now = branch.get(None)
        if then is None or now is None or (found := self._find_older(then, now)) is None:
            return freed_then
        older, freed = found
        is_repeated = older.first_call in (None, key) or older.first_call in self._repeated
        return freed if is_repeated else freed_then

    def _find_older(self, then: Branch, now: Branch) -> tuple[Branch, int] | None:
        """Returns the task that may be of an earlier round, and `freed` as of that round."""
        for tick_then, tick_now in zip(then.lineage, now.lineage, strict=False):
            round_then = bisect(self._freed_at, tick_then)
            round_now = bisect(self._freed_at, tick_now)
            if round_then != round_now:
                return (then, round_then) if round_then < round_now else (now, round_now)
        depth = len(now.lineage)
        is_descendant = len(then.lineage) > depth and then.lineage[:depth] == now.lineage
        return (then, bisect(self._freed_at, then.lineage[depth])) if is_descendant else None

    def count_freed(self, key: str, *, has_failed: bool) -> None:
        """Counts a name that is free again, because its call has failed or was interrupted."""
        self.freed += 1
        self._freed_at.append(next(ticks))
        self._last = key
        if has_failed:
            self._after_failure = self.freed
        elif key not in self._waits:
            self._after_work = self.freed

    def classify_call(self, key: str, handled: BaseException | None, *, is_new: bool) -> None:
        """Decides whether a call after a freed name is a repetition, or reacts to the exception."""
        if not is_new:
            self._repeated.add(key)
        is_timeout = isinstance(handled, TimeoutError) and self._after_work == self.freed
        if handled is None or not (is_timeout or step_of(handled) == self._last):
            self._reactions.discard(key)
        elif is_new:
            self._reactions.add(key)

    def is_retry(self, key: str, freed_then: int) -> bool:
        """Returns whether an ended call is repeated by a loop that retries some unfinished work."""
        if self._after_failure > freed_then:
            # Refuse only a wait in the failure's `except` block. A step there may be a fallback.
            return not (key in self._waits and key in self._reactions)
        is_on_the_way = key not in self._waits and key not in self._reactions
        return is_on_the_way and self._after_work > freed_then

    def advice(self, key: str, line: str) -> str:
        """Returns the advice in `DuplicateStep` for a repeated call that is not a retry."""
        remedy = "give each call its own name, in a loop with the index"
        if key in self._waits:
            remedy = (
                "return Again between the waits, or receive messages under a new name each time"
            )
        return (
            f"the call in {line} would return its earlier result at once. If you want that, keep "
            f"the result and skip the call. Otherwise {remedy}"
        )
