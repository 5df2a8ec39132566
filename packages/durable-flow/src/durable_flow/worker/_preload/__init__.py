"""`--preload`: the supervisor imports the application, and each worker process is a fork of it.

| module | job |
| --- | --- |
| `application` | imports it, and takes it through each fork |
| `libraries` | closes or renews what well-known libraries keep |
| `descriptors` | parts a fork from the supervisor's connections and files |
| `checks` | refuses what a fork cannot use, and warns of the threads that it lacks |
| `heap` | finds objects, and those that own them |

`_processes.fork` makes the process.
"""
