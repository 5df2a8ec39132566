"""Tells callers that their requests get no reply, because they were refused or dropped.

    (request,) = await run.receive("deposit", int, after=None, limit=1)  # a caller asks with "a"

If the read raised, one bad request would fail the workflow for all callers. Tests:
`test_requests_unanswered.py`.

[RUN-ASK-REFUSED] A read skips a request that the read's parser refuses, and continues with the next
    message. The caller gets `NotAsked` with the reason. No later read, of any type, returns the
    request, and a read that has returned the request before still does. A message from `send` has
    no caller to tell, and raises `NotParsed` in the read.
[RUN-ASK-DROPPED] The caller gets `NoReply` when `Again` or the next run of the workflow removes a
    request without a reply, and so does each repeat of the call.
"""

from functools import partial

from durable_core import keys
from durable_core.engines.failures import log
from durable_core.errors import NotParsed
from durable_core.parsing import Parser, parsed
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._replies import reply_key
from durable_flow.runtime.history.messages import Envelope, open_envelope


class Refusals:
    """Refuses the requests that the reads of one pass cannot parse."""

    def __init__(self, records: Records) -> None:
        self._records = records
        # The refused entries whose callers this pass has notified.
        self._confirmed: set[str] = set()
        # The last refused entry that a read has met before finding any message. It counts as read,
        # or it would wake the workflow again and again.
        # Test: `test_a_refused_request_is_no_message_for_a_read_with_a_timeout`.
        self.last = ""

    async def read(
        self, entries: list[str], returns: Parser[object], limit: int | None
    ) -> list[str]:
        """Looks at entries until it has `limit` messages, and refuses the bad requests on the way.

        Returns the entries from the first message to the last entry examined, so that `Again`
        removes the refused requests too. Without a message the list is empty.

            await run.receive("requests", int, after=None)  # takes 1, and refuses "5"
            return Again(state)  # the next iteration may read a type that takes "5"

        Test: `test_again_removes_a_refused_request_at_the_end_of_a_batch`.
        """
        found: list[str] = []
        messages = 0
        noted = None
        for entry in entries:
            if limit is not None and messages >= limit:
                break
            if keys.REFUSED + entry in self._records:
                noted = entry
            elif (reason := self._objection(entry, returns)) is not None:
                await self._confirm(noted)
                await self._refuse(entry, reason)
            else:
                messages += 1
            if messages:
                found.append(entry)
            else:
                self.last = max(self.last, entry)
        await self._confirm(noted)
        return found

    def _objection(self, entry: str, returns: Parser[object]) -> str | None:
        """Returns why a read cannot take a request, or `None` if it can or this is no request."""
        request = _request_at(self._records, entry)
        if request is not None:
            try:
                parsed(self._records.workflow, entry, returns, request.message)
            except NotParsed as refused:
                return refused.reason
        return None

    async def _refuse(self, entry: str, reason: str) -> None:
        # Record the refusal before notifying the caller, so that no later version of the workflow
        # handles a request whose caller was refused.
        await self._records.note(keys.REFUSED + entry, reason)
        await self._confirm(entry)
        number = keys.inbox_number(entry)
        log.warning(
            "%s: refused the request in message %d: %s", self._records.workflow, number, reason
        )

    async def _confirm(self, entry: str | None) -> None:
        """Notifies the caller of a refused request, once in each pass.

        A worker may die after it has recorded a refusal and before it has notified the caller.
        Later reads skip the request, so the caller would never hear. This can only have happened to
        the last recorded refusal.
        Test: `test_a_caller_is_told_of_a_refusal_that_a_pass_noted_before_it_died`.
        """
        if entry is not None and entry not in self._confirmed:
            reason = self._records[keys.REFUSED + entry]
            await _tell_caller(self._records, entry, {"refused": reason})
            self._confirmed.add(entry)

    def without_refused(self, entries: list[str], read: str) -> list[str]:
        """Returns the entries that were not refused when the record `read` was written.

            peeked = await run.receive("peek", object, after=None)  # returns "a" and 1
            numbers = await run.receive("read", int, after=None)  # refuses "a"

        A replay of "peek" finds the marker of "a", and still has to return both.
        Test: `test_a_read_that_has_returned_a_request_returns_it_in_each_replay`.
        """
        refused = {entry for entry in entries if keys.REFUSED + entry in self._records}
        if not refused:
            return entries
        later = self._records.after(read)
        return [one for one in entries if one not in refused or keys.REFUSED + one in later]


def unanswered_requests(records: Records, upto: str | None = None) -> list[str]:
    """Returns the entries up to `upto` whose callers have got neither a reply nor a refusal."""
    return [
        entry
        for entry in records.entries(None, upto)
        if reply_key(entry) not in records
        and keys.REFUSED + entry not in records
        and _request_at(records, entry) is not None
    ]


async def drop_requests(records: Records, entries: list[str], end: str) -> None:
    """Tells the callers that no reply will come. `end` is as in `NoReply`."""
    for entry in entries:
        await _tell_caller(records, entry, {"dropped": end})


async def _tell_caller(records: Records, entry: str, outcome: object) -> None:
    """Writes a substitute for the reply to a request, unless the request has a reply."""
    reply = open_envelope(records[entry]).reply_id(records.workflow, entry)
    write = partial(records.checkpointer.supply, reply, keys.OUTCOME, outcome)
    await records.claim.insist(entry, write)


def _request_at(records: Records, entry: str) -> Envelope | None:
    try:
        envelope = open_envelope(records[entry])
    except NotParsed:  # not a request; a read of this message raises the error
        return None
    return envelope if envelope.request else None
