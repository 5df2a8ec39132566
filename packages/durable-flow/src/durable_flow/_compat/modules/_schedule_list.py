"""The former path of `schedule._listing`, under which a codec may have pickled its classes."""

import sys
from functools import partial

from durable_flow.schedule import _listing

__getattr__ = partial(getattr, _listing)  # for a thread that already holds this module
sys.modules[__name__] = _listing
