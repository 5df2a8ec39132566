"""Lets the kernel go on with a history that the engine of 0.15 or an earlier release has begun.

Most records mean the same to both engines, and a plain history needs nothing of this package. For
the others it computes what the kernel would have recorded: which ending each call has, in which
order, and where the cancellation stands.

**It does so anew in each pass, and writes nothing.** Some endings depend on the code, and a written
mistake would be permanent. It reads only the records before the *boundary*, which the kernel's mark
fixes at its first write. So later records cannot change the translation.

A *position* is the index of a record. An event of the earlier engine stands between two of those.

| module | job |
| --- | --- |
| `earlier` | the records before the boundary, and whether they are plain |
| `order` | gives positions to the events of `life:order:` |
| `cancellation` | which calls have raised `Cancelled` |
| `retries` | the failures that stand, and those that wait for a retry |
| `uses` | how each use of a name has ended |
| `reading` | all of these, for one history |
| `added` | whether a step that a deploy has added comes first |
| `timer_names` | the names that the earlier engine gave to timers of asyncio |
| `timers` | fires the timers that have fired, and restores the deadlines of the others |
| `repeated_waits` | the waits that 0.5 has ended without a record |
| `guide` | hands all that to one replay, as that makes its calls |
| `translation` | what the kernel asks for: one translation for each pass |
"""

from durable_core._translation.translation import Translation

__all__ = ["Translation"]
