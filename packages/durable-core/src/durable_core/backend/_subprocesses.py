"""Whether a fork is that of a plain subprocess, which Python does not tell a fork hook.

If asyncio or anyio renames what this looks for, the answer is no, and the hook runs as at any fork.
"""

import sys

# The functions that ask the event loop for a subprocess, each with the name of its local variable
# that holds the options. uvloop is compiled and has no frames, so one of these is the direct caller
# of a fork hook. Other callers of `loop.subprocess_exec` do not show whether they pass
# `preexec_fn`.
_OPTIONS = {
    ("asyncio.subprocess", "create_subprocess_exec"): "kwds",
    ("asyncio.subprocess", "create_subprocess_shell"): "kwds",
    ("anyio._backends._asyncio", "open_process"): "kwargs",
}


def is_starting_plain_subprocess(hooks_module: str) -> bool:
    """Returns whether the caller of a module's hooks starts a subprocess without `preexec_fn`."""
    caller = sys._getframe().f_back  # pyright: ignore[reportPrivateUsage]
    while caller is not None and caller.f_globals.get("__name__") == hooks_module:
        caller = caller.f_back
    if caller is None:
        return False
    function = caller.f_globals.get("__name__", ""), caller.f_code.co_name
    if (variable := _OPTIONS.get(function)) is None:
        return False
    options = caller.f_locals.get(variable)
    return options is not None and options.get("preexec_fn") is None
