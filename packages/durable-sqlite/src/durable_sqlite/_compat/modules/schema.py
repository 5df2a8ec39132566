"""The former path of `_schema`, with the name that it has lost."""

import sys
from functools import partial

from durable_sqlite import _schema, _sql

_schema.__dict__.update(sql=_sql)
__getattr__ = partial(getattr, _schema)  # for a thread that already holds this module
sys.modules[__name__] = _schema
