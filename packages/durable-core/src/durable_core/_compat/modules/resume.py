"""`durable_core.resume` of the first release, which was a module as well as a function."""

import sys
from types import ModuleType

from durable_core._compat.moved import moved

with moved(f"the module {__name__}", "durable_core.execution"):
    from durable_core.execution import ALIVE, BUDGET, resume

__all__ = ["ALIVE", "BUDGET", "resume"]


class _CallableModule(ModuleType):
    """Importing this module puts it in the place of the function `durable_core.resume`, so it has
    to do that function's work.
    """

    __call__ = staticmethod(resume)


sys.modules[__name__].__class__ = _CallableModule
