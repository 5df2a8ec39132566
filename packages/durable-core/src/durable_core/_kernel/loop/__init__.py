"""The event loop of one workflow. It knows tasks and timers, and nothing of calls or records.

| module | job |
| --- | --- |
| `runner` | runs the workflow's callbacks until it is quiet, and knows which task is running |
| `event_loop` | makes its tasks, futures and timers |
| `tasks` | the tasks and futures that the loop makes, which note how they are awaited |
| `branch` | what is known of a task |
| `scopes` | the block of a saga in which code stands |
| `errands` | threads and other outside work, for which the workflow stands still |
| `sites` | whether running code stands in a cleanup |
| `unwinding` | whether a waiting task stands in a block with a cleanup |
| `bytecode` | the handlers of a function: the only reader of bytecode |

These modules use private parts of asyncio: `_enter_task`, `_leave_task`, `_set_running_loop`, a
future's `_loop`, `_log_traceback` and `_asyncio_future_blocking`, a lock's `_loop`, a
group's `_entered` and `_exiting`, the `_children` of `gather`, and the variables of `shield`.
"""
