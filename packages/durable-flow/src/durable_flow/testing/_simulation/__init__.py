"""`simulate`: runs a test once for each fault. A *trial* is one run of the test's scenario.

| module | job |
| --- | --- |
| `api` | `simulate` and `Simulation` |
| `search`, `sampling` | runs a trial for each fault; chooses their places |
| `report`, `advice` | the message of a failure |
| `hooks` | puts a trial in the place of the process's stores |
| `clients`, `transactions` | the store as the application sees it |
| `wrapping`, `proxies`, `shapes`, `lazy` | wraps a fake for `Simulation.service` |
| `injection`, `inside` | lets a fault strike around a step; at its calls of a wrapped fake |
| `outside` | finds I/O outside a step, for `fail_on_io` |
| `workers` | runs the workflows, and moves the clock |
| `absences`, `schedules` | keeps the workers away from a message; starts periodic jobs |
| `trial` | the state of a trial, and what has happened in it |
| `steps`, `services`, `faults` | what a step calls; the wrapped fakes; the kinds of fault |
| `frames`, `real_time` | the application's lines; a frozen clock, and the lines of progress |
"""
