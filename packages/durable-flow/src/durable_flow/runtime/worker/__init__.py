"""The worker: takes and runs due workflows, and acknowledges each pass to the store.

A *turn* is one delivery of a workflow to this worker.

| module | job |
| --- | --- |
| `_worker` | `Worker` and `serve` |
| `_loop`, `_startup`, `_os_signals`, `_drain` | takes turns, from the start to the shutdown |
| `_queues`, `_shared_slots` | what it has for each queue, and how queues share the slots |
| `_turn`, `_lease` | runs one turn, renews it, and lists its long steps |
| `_announcements` | tells the store what the worker serves |
| `_routing` | finds the function for an id, and postpones what cannot run here |
| `_admission`, `_head_start` | the checks before a pass; which jobs begin without one |
| `_decisions`, `_pass_results`, `_retries` | what follows a pass: a wait, a retry or the end |
| `_finalization` | what has to happen before the store gets that decision |
| `_features` | what jobs, entities, holds, children and schedules add to a turn |
| `_next_run`, `_timing` | unread messages, delays and deadlines |
| `_backoff` | keeps early wakeups from using up a failing workflow's attempts |
| `_throttling` | slows down a failing workflow that keeps being woken |
| `_background` | retries the steps that fail in background tasks |
| `_failure_log`, `_failure_line` | logs each failure once, with what its attempt has bound |
| `_repeated_tracebacks` | keeps the traceback of a repeated failure from being printed |
| `_cache`, `_affinity` | keeps waiting workflows in memory, and asks for their wakeups |
| `_backlogs` | keeps unread messages in memory from one iteration to the next |
| `_crash_loops`, `_suspects` | workflows that kill their process, and their neighbours |
| `_overrun`, `_outage` | overlong steps, an unavailable store |
| `_left_threads` | the threads that async steps leave behind |
| `_wait_lists` | leaves the wait list of a removed limit |
| `_running`, `_stop_signal` | steps that hold up a worker; attempts that a signal has interrupted |
| `supervision` | what a supervisor of processes needs |
| `_settings` | the configuration, as these modules see it |
"""

from durable_core import Retry
from durable_flow.runtime.worker._worker import Worker, serve

__all__ = ["Retry", "Worker", "serve"]
