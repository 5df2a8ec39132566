"""The deterministic half of a pass: the workflow function, fed with recorded endings.

Nothing here awaits the store or writes a record. The same endings lead to the same state, so a
replay needs no code of its own.

| module | job |
| --- | --- |
| `machine` | takes the workflow's calls, and delivers their endings: rules 1 and 4 |
| `order` | picks the next ending: rule 2 |
| `deploys` | the records that changed code has not reached |
| `lone_waits` | the endings that need no record |
| `timers` | names the timers of asyncio |
| `cancellation` | which calls raise `Cancelled`: rule 5 |
| `failures` | which failures may be withdrawn: rule 6 |
| `ending` | when the workflow is over, and the disposal of its tasks: rule 7 |
| `scopes` | which calls of a saga raise `Stopped`: rule 8 |
| `open_calls` | the calls and their names |
"""
