"""The former path of `durable_core.run.current`.

The module is here and not in `_compat` so that type checkers see the path.
"""

from durable_core._compat.moved import forward
from durable_core.run.current import current_run
from durable_core.run.current import running as running

__all__ = ["current_run"]

forward(__name__, "durable_core.run.current")
