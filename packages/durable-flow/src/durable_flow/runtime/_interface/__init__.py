"""What flow's features and the console may use of the runtime, besides its public names.

They import no other private module of the runtime, which import-linter checks. The exceptions are
sagas, which count as a part of the runtime, and the command on top of `runtime.worker`. The console
shares flow's version, so these names may change in any release.

| module | job |
| --- | --- |
| `steps` | the running attempt, step contexts, and calls of step functions |
| `passes` | the hooks of a run, and workflow functions in other threads |
| `turns` | a feature's part in the turns of a worker |
| `workers` | a whole worker, for tools and frameworks |
| `clients` | the parts of `start`, `send` and `result` |
| `context` | the context that a start takes along |
| `values` | compares a value with its declared type |
| `records` | the runtime's records that features read |
| `later_runs` | which run a message with `start=` belongs to |
| `holds` | the slots that a workflow keeps from pass to pass |
| `histories` | `Inspection`, and what else the readers of whole histories need |
| `operators` | the console's retries and repairs |

Each module only lists names, and imports each at its first use. So a process that only sends loads
no engine, as long as a feature takes the names for a pass with `lazy from`.

Before you add a name, see whether a public name, a hook or a member of `Inspection` can do the job,
or whether the code belongs to your feature.
"""
