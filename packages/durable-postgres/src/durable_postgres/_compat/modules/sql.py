"""The former path of `_sql`."""

import sys
from functools import partial

from durable_postgres import _sql

__getattr__ = partial(getattr, _sql)  # for a thread that already holds this module
sys.modules[__name__] = _sql
