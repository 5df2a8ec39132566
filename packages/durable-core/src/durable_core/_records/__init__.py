"""The records of a workflow as one pass knows them, and what it adds. They know no engine.

| module | job |
| --- | --- |
| `records` | reads and writes the records of a pass, under its claim |
| `backlog`, `memory` | the unread messages that a worker need not load again, and their size |
| `kept`, `continuity`, `losses` | the records in the cache, and whether the store still has them |
| `hooks`, `step_events` | what the worker and an observer hear of a pass |
| `attempts`, `failures` | records a failed attempt; makes a `StepFailed` of a record |
| `exception_form`, `caught` | the stored form of an exception, and the records that hold one |
| `early_answers`, `read_answers` | signals, and the answers that a workflow has read |
| `requests` | answers the callers that get no reply from the workflow |
| `telling` | `run.tell`, also if a deploy has added it |
| `watch` | decides which passes of a worker poll the store |
| `losses`, `unasked` | reports records that were lost, or never read |
| `items`, `timer_limit` | limit the items of `each` and `children`, and the timers of asyncio |
"""
