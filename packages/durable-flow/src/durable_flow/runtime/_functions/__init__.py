"""Calls the application's workflow functions and step functions, independently of any pass.

[RUN-BODY] A workflow function takes only the run, and returns an awaitable. A function that takes
    the input as a parameter, or is not async and makes the run's calls, is refused with an error
    advising a decorator. A worker refuses the function at startup if the signature shows the
    mistake.
[RUN-COMPILED] A worker refuses at startup a workflow function that is compiled to machine code, as
    by Cython, Nuitka or mypyc. Steps, jobs and entities with `steps=False` may be compiled.

Reason for RUN-COMPILED: The engine finds `finally`, `except` and `with` in bytecode. Without them a
cancellation would skip a cleanup step, and one failure inside `try` could fail the workflow.
"""
