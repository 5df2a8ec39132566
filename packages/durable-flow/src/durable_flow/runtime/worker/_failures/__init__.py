"""What a worker does when a workflow fails: retries it, slows it down, and logs the failure.

| module | job |
| --- | --- |
| `retries` | whether and when a failed turn is retried |
| `backoff` | keeps early wakeups from using up a failing workflow's attempts |
| `throttling` | slows down a failing workflow that keeps being woken |
| `background` | retries the steps that fail in background tasks |
| `held` | retries a held workflow until its code lets it continue |
| `crash_loops` | workflows that kill their process |
| `failure_log`, `failure_line` | logs each failure once, with the context of its attempt |
| `repeated_tracebacks` | keeps the traceback of a repeated failure from being printed |
"""
