"""Says what may be done with a failed run, as facts. The console words them.

These rules add sagas, entities and whole families to what the runtime records as a workflow fails.
Where `revive` or a worker decides the same question, both call one function of the runtime.

| Module | Says |
| --- | --- |
| `members` | what one history shows: what a retry runs, and what has followed a failure |
| `reasons` | which exception a stored failure names |
| `families` | how parents and children are read, each once, and which of them a retry reaches |
| `futility` | why a retry would only replay a failure |
| `hazards` | why a retry has to be forced |
| `reruns` | what a retry, a forced retry and a fork run again |
| `results` | whether a call takes a result from an operator |
| `cancelling` | what a cancellation or a deletion does |
| `cancelled_waits` | which waits for a signal a cancellation ends |
"""
