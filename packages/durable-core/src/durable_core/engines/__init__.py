"""The rules that core's engine and flow's engine share, so that each is written once.

These modules are for `durable-flow` and `durable-console`, which require the same version of core.
Their names may change in any release. Each name is imported when it is first used.

| module | job |
| --- | --- |
| `claim` | how long a pass may still act, and how it repeats a request to the store |
| `crash_loops`, `suspects` | finds the workflow that kills its process, and spares its neighbours |
| `postponing` | leaves a workflow that a worker cannot run to other workers |
| `steps` | checks a step, retries it, and stores its result |
| `failures` | describes, marks and logs a failure |
| `records` | the stored forms of attempts, failures, signals and outcomes |
| `values` | reads declared types, and checks a value against them |
| `stores` | what an engine asks about a store, beyond the contract |
| `exports` | how a package offers its names lazily |
"""
