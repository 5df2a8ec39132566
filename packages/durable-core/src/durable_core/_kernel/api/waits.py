"""`WaitCalls`: implements sleeps, the clock, patches, signals and messages."""

import asyncio
from collections import Counter, defaultdict
from datetime import datetime, timedelta

from durable_core import keys
from durable_core._functions.scope import scope
from durable_core._functions.timeouts import check_timeout
from durable_core._kernel.api.caller import Caller
from durable_core._kernel.api.side_waits import SideWaits
from durable_core._kernel.calls import Clock, Patch, Read, Signal, Sleep
from durable_core._marks import mark_step
from durable_core._records.early_answers import EarlyAnswers
from durable_core._records.read_answers import ReadAnswers
from durable_core._records.requests import Refusals
from durable_core._seam import NOTHING
from durable_core._values.copies import copy_of
from durable_core._values.plain_form import is_same_value
from durable_core._values.readers import moment
from durable_core.contract import Entry, T
from durable_core.errors import Misconfigured, NotParsed
from durable_core.history import _by_hand
from durable_core.history._later_waits import wait_name
from durable_core.hooks._scopes import TIMED_OUT
from durable_core.parsing import Parser, as_declared, check_parser, optional, parsed

_WRONG_MESSAGE = (
    "The message is kept: widen the type, and revive the workflow. To skip such messages, read "
    "with limit=1, catch NotParsed, and continue after its key"
)
_WRONG_ANSWER = (
    "An answer cannot be changed: make the workflow accept it, fork the workflow before this "
    "wait and delete the original, or cancel it. Do not fork inside a saga"
)
_WRONG_CODEC = "Check that this worker has the sender's codec and keys. "


class WaitCalls:
    """The waits and questions of one replay.

    Attributes:
        early: Knows which answers the workflow has asked for, and which it has read.
    """

    def __init__(self, caller: Caller, refusals: Refusals) -> None:
        self.early = EarlyAnswers(caller.records)
        self.read_answers = ReadAnswers(caller.records, self.early.asked)
        self._caller = caller
        self._records = caller.records
        self._workflow = caller.workflow
        self._refusals = refusals
        self.side = SideWaits(caller.machine)
        self._reads: dict[str, tuple[str, str]] = {}  # by key: from where, and how far
        self._timeouts: Counter[str] = Counter()  # how many waits for a signal have had the default
        self._patches: dict[str, bool] = {}
        self._patch_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    @property
    def seen(self) -> str | None:
        """The last message that was read or refused: `""` if none, and `None` without a read."""
        seen = max((last for _, last in self._reads.values()), default=None)
        refused = self._refusals.last
        return max(seen or "", refused) if refused else seen

    def keep_unseen(self) -> None:
        """Leaves to the next iteration what only a task has got at which nothing has looked."""
        for name in self.side.unseen():
            self.early.read.discard(name)
            self.leave_unread(name)
        self.side.log_stopped()

    def leave_unread(self, name: str) -> None:
        """Counts the messages of a read as unread, unless another read has returned them."""
        if name in self._reads:
            after, _ = self._reads[name]
            self._reads[name] = after, after

    # Time and versions

    async def sleep(self, key: str, duration: timedelta | datetime) -> None:
        end = self._checked_end(key, duration)
        self._caller.begin(key)
        await self._caller.call(key, Sleep(end), keys.SLEEP + key)

    def _checked_end(self, key: str, end: object) -> timedelta | datetime:
        if isinstance(end, datetime):
            try:
                return keys.check_moment(end, "the time")
            except ValueError as refused:  # which no further attempt would change
                raise Misconfigured(
                    f"sleep {key!r} of workflow {self._workflow!r}: {refused}"
                ) from None
        if not isinstance(end, timedelta):
            raise Misconfigured(
                f"run.sleep({key!r}, {end!r}) takes a timedelta: write timedelta(seconds=...), or "
                "pass a datetime with a time zone"
            )
        now = self._records.claim.now()
        if end > datetime.max.replace(tzinfo=now.tzinfo) - now:
            raise ValueError(
                f"{key!r} of workflow {self._workflow!r} would last {end}, which ends outside the "
                "years 1 to 9999"
            )
        return max(end, timedelta(0))

    async def now(self, key: str) -> datetime:
        self._caller.begin(key)
        record = keys.CLOCK + key
        await self._caller.call(key, Clock(), record)
        return parsed(self._workflow, record, moment, self._records[record])

    async def is_patched(self, name: str) -> bool:
        """Only the first question about a patch is a call. Others wait for its answer."""
        keys.check_name(name, "the name of a patch", workflow=self._workflow)
        self._caller.check_place(name)
        record = keys.PATCH + name
        async with self._patch_locks[name]:
            if name not in self._patches:
                await self._caller.call(record, Patch(), record)
                self._patches[name] = parsed(self._workflow, record, bool, self._records[record])
        return self._patches[name]

    # Answers

    async def input(self, returns: Parser[T]) -> T:
        key = keys.INPUT
        records = self._records
        parse = check_parser(returns)
        if key in records and isinstance(scope.get(), str):  # a step may read it too
            self._caller.not_awaited.pop(key, None)
            return parsed(self._workflow, key, returns, records[key])
        self._caller.check_place(key)
        if key not in records:  # `resume` may come before the start
            await self._caller.call(key, Signal(parse, None), key)
        stored = records[key]
        try:
            read = parsed(self._workflow, key, returns, stored)
            # a job that leaves its arguments to its thread reads `None`, and judges them there
            if read is not None and _by_hand.is_input_to_judge(records):
                names = _by_hand.mistyped_names(returns, stored, read)
                await self._caller.machine.loop.outside(
                    records.note(_by_hand.MISTYPED + key, names)
                )
            _by_hand.refuse_noted(self._workflow, records, key, returns, stored, read)
        except NotParsed as refused:
            if stored is None:
                refused.advice = (
                    "It was started without an input: delete it, then call `start(store, "
                    f"{self._workflow!r}, value)`"
                )
            raise
        return read

    async def awaiting(
        self, key: str, returns: Parser[T], timeout: timedelta | None, default: object
    ) -> T:
        """After a wait has had its default, the next one for that signal gets a name of its own."""
        if (timeout is None) is not (default is NOTHING):
            raise TypeError(
                f"run.awaiting({key!r}, ...) takes timeout and default together, or neither"
            )
        if timeout is not None:
            timeout = check_timeout(timeout, f"the timeout of {key!r}")
        parse = check_parser(returns)
        self._caller.begin(key)
        if self._timeouts[key] and self._is_repeated(key, Signal(parse, timeout)):
            return self._answer(wait_name(key, self._timeouts[key]), parse)
        name = wait_name(key, self._timeouts[key] + 1)
        stored_default = None if timeout is None else self._stored_default(name, parse, default)
        self.early.note_question(name)
        await self._caller.call(name, Signal(parse, timeout, stored_default), name)
        if default is TIMED_OUT and self._records[name] == TIMED_OUT:
            raise TimeoutError
        value = self._answer(name, parse)
        self.early.read.add(name)
        self.early.lines[name] = self.side.line_of_call()
        self.read_answers.add(name, len(self._caller.machine.calls.made))
        if timeout is not None and self._has_timed_out(key, stored_default):
            self._timeouts[key] += 1
        else:
            self.side.note_return(name)
        return value

    def _is_repeated(self, key: str, work: Signal) -> bool:
        machine = self._caller.machine
        previous = wait_name(key, self._timeouts[key])
        return machine.calls.may_repeat(previous, work) and machine.past.repeats_wait(key, previous)

    def _stored_default(self, name: str, parse: Parser[object], default: object) -> object:
        """A default of the wrong type fails now, and not after days of waiting."""
        if default is TIMED_OUT:
            return default
        declared = as_declared(parse, default)
        if name in self._records:
            return self._records.snapshot(name, declared)
        stored = self._records.as_stored(name, declared)
        parsed(self._workflow, name, parse, copy_of(stored), fresh=True)
        return stored

    def _answer(self, name: str, parse: Parser[T]) -> T:
        advice = _WRONG_CODEC + _WRONG_ANSWER
        try:
            stored = self._records[name]
            advice = _WRONG_ANSWER
            return parsed(self._workflow, name, parse, stored)
        except NotParsed as refused:
            refused.advice = advice
            mark_step(refused, name)
            raise

    def _has_timed_out(self, key: str, default: object) -> bool:
        """If the next wait has begun, a deploy may have changed the default since."""
        number = self._timeouts[key] + 1
        following = wait_name(key, number + 1)
        if following in self._records or keys.UNTIL + following in self._records:
            return True
        return is_same_value(self._records[wait_name(key, number)], default)

    # Messages

    async def read_inbox(
        self,
        key: str,
        returns: Parser[T],
        after: str | None,
        limit: int | None,
        timeout: timedelta | None,
        *,
        wait: bool,
    ) -> tuple[Entry[T], ...]:
        parse = check_parser(returns)
        if after is not None:
            keys.inbox_number(after)
        if limit is not None:
            keys.check_limit(limit)
        if timeout is not None:
            timeout = check_timeout(timeout, f"the timeout of {key!r}")
        self._caller.begin(key)
        records = self._records
        record = keys.READ + key
        self.side.note_messages(None)
        await self._caller.call(key, Read(parse, after, limit, timeout, wait), record)
        last = parsed(self._workflow, record, optional(str), records.get(record))
        self._reads[key] = after or "", last or after or ""
        records.read_upto = max(records.read_upto, last or after or "")
        if last is None:
            return ()
        self.side.note_return(key)
        self.side.note_messages(key)
        entries = self._refusals.without_refused(records.entries(after, upto=last), record)
        try:
            return tuple(
                Entry(entry, _by_hand.parse_message(self._workflow, records, entry, returns))
                for entry in entries
            )
        except NotParsed as refused:
            mark_step(refused, key)
            refused.advice = _WRONG_MESSAGE
            raise
