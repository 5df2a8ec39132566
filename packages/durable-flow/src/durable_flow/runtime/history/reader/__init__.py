"""Reads a history as calls and their endings. The console, forks and the test kit use it too.

A tool that uses a `Reader` instead of record keys keeps working when a release stores a call in
another way. A reader does no I/O, and copies nothing: over a pass's `Notes`, it sees each new
record. Where it names a key, `checkpointer.history` has the time and the worker of that record.

Example:
    reader = Reader(await store.checkpointer.load("order/1"))
    for call in reader.calls():
        print(call.name, call.kind, call.ending.how if call.ending else "open")
"""

from durable_flow.runtime.history.reader._call import Ending, RecordedCall
from durable_flow.runtime.history.reader._cancellation import Cancellation
from durable_flow.runtime.history.reader._events import Event
from durable_flow.runtime.history.reader._reader import Reader

__all__ = ["Cancellation", "Ending", "Event", "Reader", "RecordedCall"]
