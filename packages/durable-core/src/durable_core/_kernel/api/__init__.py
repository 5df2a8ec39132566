"""What a workflow calls. It checks arguments, makes calls of the machine, and parses their values.

This code runs in the workflow's tasks, so it has to be as deterministic as the workflow. It makes
no call in an `except` or a `finally`, which would protect that call.

| module | job |
| --- | --- |
| `replay` | the calls of one replay, for `Run` |
| `steps`, `waits`, `children` | `step` and `each`; sleeps, signals and messages; children |
| `side_waits` | what `Again` keeps of the signals that tasks have taken |
| `hooks`, `gates` | the hooks of `durable_core.hooks` |
| `relay` | the hook for a workflow function in a thread |
| `scopes` | the hook for flow's sagas |
| `caller` | what all calls have in common |
"""
