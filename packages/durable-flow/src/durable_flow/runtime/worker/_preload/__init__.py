"""`--preload`: the supervisor imports the application, and each worker process is a fork of it.

| module | job |
| --- | --- |
| `application` | takes it through each fork |
| `libraries` | closes or renews what well-known libraries keep |
| `descriptors` | parts a fork from the supervisor's connections and files |
| `rotation` | keeps a process from rotating a log that another has rotated |
| `exit_handlers` | names the import's `atexit` handlers, or leaves them to the supervisor |
| `background` | waits for the import's futures, and for Sentry |
| `checks` | refuses what a fork cannot use |
| `threads` | warns of the threads that a fork lacks |
| `subprocesses` | warns of the pipes that forks share |
| `heap` | finds objects, and those that own them |

`_processes.fork` makes the process.
"""
