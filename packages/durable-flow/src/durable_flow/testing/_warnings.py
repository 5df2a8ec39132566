"""The warnings of a crash test or a simulation."""

import warnings

_CALLER = 3  # the stack level of the test that awaits `crash_everywhere`


def warn(message: str) -> None:
    """Warns, and never raises: the workflow may be right all the same."""
    warning = UserWarning(message)
    try:
        warnings.warn(warning, stacklevel=_CALLER)
    except UserWarning:  # a filter has turned warnings into errors
        warnings.showwarning(warning, UserWarning, __file__, 0)
