"""The code around one attempt of a step. It sees the engine only through `CallingStep`.

| module | job |
| --- | --- |
| `awaited` | notices a call that the workflow forgets to await |
| `calling` | finds the step that the caller runs in |
| `wrapping` | puts the step contexts and a `Simulator` around a function |
| `checkpoints` | writes the progress of an attempt |
| `results` | records a result, also that of a mock |
| `transactional`, `transactions` | steps whose writes commit with their record, and that commit |
"""
