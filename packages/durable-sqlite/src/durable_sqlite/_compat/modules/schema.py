"""The former path of `_schema`, with the name that it has lost."""

import sys

from durable_sqlite import _schema, _sql

_schema.__dict__.update(sql=_sql)
__getattr__ = _schema.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = _schema
