"""Sees a `finish` that a failed block has not reached. Only advice depends on that."""

import dis
from functools import lru_cache
from itertools import pairwise
from types import CodeType

from durable_core import keys
from durable_core.history import History

_AFTER_ENTRY = ("STORE_", "POP_TOP")  # what a `with` does with its value


def takes_old_path(records: History) -> bool:
    """Returns whether a patch has said no, so that the run may have a shield for a `finish`."""
    return any(key.startswith(keys.PATCH) and not records[key] for key in records)


@lru_cache(maxsize=256)
def ends_with_finish(code: CodeType, offset: int) -> bool:
    """Returns whether a function without a shield calls `finish` on the saga entered at `offset`.

    A call in a helper is not found, so such a block gets the advice that holds for any saga.
    """
    if "shield" in code.co_names:
        return False
    rest = [
        one
        for one in dis.get_instructions(code)
        if one.offset > offset and one.opname != "EXTENDED_ARG"
    ]
    binding = next((one for one in rest if one.opname.startswith(_AFTER_ENTRY)), None)
    if binding is None or binding.opname == "POP_TOP":
        return False
    saga = _names_in(binding)[0]
    for one, following in pairwise(rest):
        names = _names_in(one)
        if one is not binding and one.opname.startswith("STORE_") and names[0] == saga:
            return False  # another block has the variable from here on
        is_method = following.opname in ("LOAD_ATTR", "LOAD_METHOD")
        if is_method and names[-1] == saga and following.argval == "finish":
            return True
    return False


def _names_in(instruction: dis.Instruction) -> list[str]:
    """Since Python 3.13, one instruction may store or load two variables."""
    return instruction.argrepr.split(", ")
