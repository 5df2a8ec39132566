"""Everything that the full engine reads from the inside of CPython and asyncio.

asyncio does not report what a task waits for, or who else may wake the task. A sandbox would know,
but workflows run on the application's own event loop. So the engine inspects private details, and
only in this package. Each function says why it is needed, and what it returns on a Python that
lacks the detail. Not all fallbacks are safe. So on a Python that is newer than the tested one, the
engine's import warns, and fails if asyncio lacks a detail that suspension or the order of a replay
depends on. No block is found in compiled code, so a compiled workflow function is refused.

Import each function from its module, so that a client loads only what it uses.

| module | what it reads |
| --- | --- |
| `required` | whether asyncio has the details that the others need |
| `tasks`, `futures` | what a task waits for, and what is around a future |
| `awaiters` | which tasks wait for a task |
| `owners`, `callers`, `tracebacks` | whose code a frame runs, and who has called or raised |
| `blocks`, `cleanup_blocks`, `unwinding` | in bytecode: the `except`, `finally` and `with` blocks |
| `handlers` | in bytecode: the `except asyncio.CancelledError` that `Cancelled` passes by |
| `work` | in bytecode: whether a handler calls a step, also through helpers |
| `habits` | the frames that have such a handler |
| `completions` | the `as_completed` that has called the event loop, and its argument |
| `groups` | the task group that has called the event loop, and its sets |
| `exception_table` | in bytecode: where an exception goes from an instruction |
| `decorators` | in bytecode: whether a plain decorator starts an event loop |
| `variables` | in bytecode: how a function uses its outer variables, or the target of a `with` |
| `compiled`, `lazy_imports` | whether a function has bytecode; the lazy imports of a module |
| `stacks` | where a step function hangs |
| `threads` | what other threads run, and their variables |
| `receivers` | who has got the exception of a task |
| `references`, `sharing`, `heap` | whether other workflows can reach a lock or a queue |
| `uncancellable` | nothing: it passes for a future, by a private attribute of asyncio |
"""
