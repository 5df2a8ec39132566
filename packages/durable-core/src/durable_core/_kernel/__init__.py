"""An engine that runs each workflow on an event loop of its own. Only tests choose it so far.

A pass has two halves, which share nothing but the `journal`:

- The **machine** runs the workflow function, and hands it recorded endings. It only reads.
- The **driver** runs steps, watches the clock and the store, and records endings. It only writes.

So the first run of a workflow and each replay take the same code. A *call* is a step, a child, a
wait or a question. Its *ending* is the record or the event from which it returns or raises.

The rules, each of which stands with its program in one module:

1. A call returns only from its record: `machine.machine`.
2. The history is the order: `machine.order`.
3. Waits end in the order of their causes: `driver.causes`.
4. Suspension is no exception: `Machine.close`.
5. A cancellation is one recorded event: `machine.cancellation`.
6. A failure can be withdrawn until another step or child follows: `machine.failures`.
7. The end waits for open steps, cleanups and awaited shields: `machine.ending`.
8. A scope stops without a record, once its running steps have ended: `machine.scopes`.

Read in this order. A module imports only from those above it:

| module | job |
| --- | --- |
| `history._engine_events` | the stored forms that this engine adds |
| `errors` | its own exceptions |
| `loop/` | the event loop. Its package docstring is enough at first |
| `calls` | what a workflow can ask for |
| `journal` | the records in their order |
| `machine/` | the half that reads |
| `driver/` | the half that writes |
| `api/` | what `Run` calls |
| `verdict`, `retries` | what a retry may withdraw, and whether a pass is one |
| `results`, `failing`, `keeping` | what follows when the function returns, raises or waits |
| `passes` | one pass, for the worker and `resume`. Only it knows of `_translation` |
| `engine` | what `durable_core._seam.new_engine` is set to |

In the repository, `kernel_failures/` lists the promises that this engine does not keep.
"""
