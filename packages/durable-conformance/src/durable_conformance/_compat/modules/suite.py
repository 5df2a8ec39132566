"""The former path of `_suite` and of its modules.

They all get their former names now, before Python looks for one. It would otherwise run the file
a second time under that name, and register its cases twice.
"""

import sys
from functools import partial
from types import ModuleType

from durable_conformance import _suite
from durable_conformance._runner.discovery import suite_modules

_current = suite_modules()

# The first release had one module for the cases of these.
_durable = ModuleType(f"{__name__}.durable")
for _part in ("begin", "client", "co_commit", "ends", "turns"):
    vars(_durable).update(vars(_current[_part]) | vars(_durable))

_reports = vars(_current["pass_reports"])
_reports["without_seen_it_does_not_look"] = _reports["finish_without_seen_ignores_unread_messages"]

_former = {
    **_current,
    "durable": _durable,
    "machines": _current["histories"],
    "said": _current["pass_reports"],
}
for _name, _module in _former.items():
    sys.modules[f"{__name__}.{_name}"] = _module
    setattr(_suite, _name, _module)
__getattr__ = partial(getattr, _suite)  # for a thread that already holds this module
sys.modules[__name__] = _suite
