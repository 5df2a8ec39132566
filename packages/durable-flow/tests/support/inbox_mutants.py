"""The wrong inboxes, for `test_flow_mutants.py`."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

READER = "durable_flow.inbox._reader:Reader"


@breaks("RUN-INBOX", f"{READER}.hand_over", "each branch handles what it has read")
def _(real, reader, messages):
    if messages:
        reader._last = None
    real(reader, messages)


@breaks(
    "RUN-INBOX", "durable_flow.runtime._engine.waits.waits:Waits.leave_unread", "a late read counts"
)
def _(*_):
    pass


@breaks("RUN-INBOX-ERROR", f"{READER}.hand_over", "an error drops the later messages")
def _(real, reader, messages):
    for message in messages:
        real(reader, [message])


@breaks("RUN-INBOX-ERROR", f"{READER}._messages", "a mistyped message drops those beside it")
async def _(_real, _reader, _run, _name, read):
    return await read


@breaks("RUN-INBOX-UNTIL", f"{READER}.pending", "a true condition overtakes a message")
async def _(*_):
    return ()


@breaks("RUN-INBOX-UNTIL", f"{READER}.receive", "each message renews the timeout")
async def _(real, reader, run, deadline):
    if deadline is not None:
        deadline.at = None
    return await real(reader, run, deadline)
