"""`durable worker --processes N`: a supervisor, and the worker processes kept running.

Each process is a new interpreter or a fork, in a separate session. With a limit such as
`--max-runs` there is one more interpreter, the *standby*, which imports the application, and waits
to replace the next process that ends.

| module | job |
| --- | --- |
| `supervisor` | decides when to start, replace and stop processes |
| `process`, `groups` | the supervisor's handle on one process, and how it is killed |
| `orphans` | reaps what the processes leave behind |
| `command`, `guard` | what a process runs, and what kills it when the supervisor is gone |
| `fork` | `--preload`: each process is a fork of the supervisor, and there is no standby |
| `messages` | what both sides send each other |
| `child`, `watch` | the other side: runs the worker, and checks its limits |
| `limits` | the values of the flags below |
| `recycling`, `memory` | `--max-runs`, `--max-memory`, and a stalled worker |
| `time_limit` | `--kill-after` |
| `takeover`, `lost_turns` | `--takeover-after` |
| `last_stacks` | the stacks of a process that is killed while blocked |
| `event_loop`, `collector` | a worker process's event loop and garbage collector |
| `init_process` | leaves the duties of a container's first process to a parent |
"""
