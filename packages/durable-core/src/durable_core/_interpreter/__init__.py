"""What core reads from the inside of CPython for its reports and checks. No replay depends on it.

Import each function from its module. The codecs use `decorators` and `tracebacks`, and must not
load asyncio through this file.

| module | what it reads |
| --- | --- |
| `callers`, `tracebacks` | who has called or raised |
| `compiled`, `lazy_imports` | whether a function has bytecode; what a lazy import stands for |
| `decorators` | in bytecode: whether a plain decorator starts an event loop |
| `pools` | the calls that thread pools run for an event loop |
| `references` | whether a step was given a session |
| `stacks` | where a step function hangs |
| `subprocesses` | whether a fork hook is called for a plain subprocess |
| `threads` | what other threads run, and their variables |
| `uncancellable` | nothing: it passes for a future, by a private attribute of asyncio |
"""
