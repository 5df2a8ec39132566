"""Runs one pass of a workflow: the calls of its `Run`, their records, and how the pass ends.

`ARCHITECTURE.md` has a reading order, follows one workflow through the engine, and
defines the common terms. A package states its own terms and its clauses in `__init__.py`. Each
package imports only the packages listed earlier:

| module | job |
| --- | --- |
| `pass_warnings` | what the log says once about a workflow function |
| `branches` | the tasks of a workflow function |
| `lane/` | the callbacks and timers of a pass, on the application's event loop |
| `records/` | reads and writes the records of a pass, under its claim |
| `interception` | what a test tool may observe or replace |
| `suspension/` | keeps the open calls, and finds out when no branch can make progress |
| `order/` | the order in which parallel calls return |
| `cancellation/` | delivers `Cancelled` to a workflow |
| `failures/` | what follows from a step's exception that has no record |
| `added/` | keeps a step that a deploy has added from changing the path of a replay |
| `held/` | holds a step beside an abandoned child, or after the return |
| `dry_run` | lets `replay` find the workflows that a worker would hold |
| `revivable` | which failed calls a retry of the failed workflow runs again |
| `names` | reserves the name of each call |
| `admission` | when a call without a record may begin, or write |
| `replay` | what every call does: it returns its record, or runs |
| `results`, `retried` | reads the result of another workflow; reorders a step that runs again |
| `listening/`, `versions` | what others record during a pass; `patched` |
| `steps/`, `waits/`, `children/` | steps and retries; sleeps, signals and messages; children |
| `patterns` | the calls that are made of other calls |
| `passes/` | builds these parts, and runs one pass to its end or into the cache |
| `hooks/` | gives the layers above what `durable_flow.runtime.hooks` specifies |
"""

import sys

from durable_flow.runtime._introspection.required import require_internals

require_internals(sys.version_info[:2])
