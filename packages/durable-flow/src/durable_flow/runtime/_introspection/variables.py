"""What a function does with its variables, as its bytecode shows.

A saga uses this only for advice and for an early error. On a Python that compiles differently
nothing is found, and only those two are lost.
"""

import dis
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from itertools import pairwise
from types import CodeType, FunctionType

from durable_flow.runtime._introspection.cleanup_blocks import Site

_AFTER_ENTRY = ("STORE_", "POP_TOP")  # a `with` stores or drops the result of `__enter__`


def mentions(site: Site, name: str) -> bool:
    """Returns whether the function around a site uses a global or an attribute of this name."""
    code, _ = site
    return name in code.co_names


@lru_cache(maxsize=1_000)
def calls_on_target(site: Site, method: str) -> bool:
    """Returns whether a function calls a method on the `as` target of its `with` at `site`."""
    code, offset = site
    rest = [
        one
        for one in dis.get_instructions(code)
        if one.offset > offset and one.opname != "EXTENDED_ARG"
    ]
    binding = next((one for one in rest if one.opname.startswith(_AFTER_ENTRY)), None)
    if binding is None or binding.opname == "POP_TOP":
        return False
    target = _names_in(binding)[0]
    for one, following in pairwise(rest):
        names = _names_in(one)
        if one is not binding and one.opname.startswith("STORE_") and names[0] == target:
            return False  # the variable is reassigned, so later calls are on another object
        is_method = following.opname == "LOAD_ATTR"
        if is_method and names[-1] == target and following.argval == method:
            return True
    return False


def _names_in(instruction: dis.Instruction) -> list[str]:
    """Returns the variables that an instruction stores or loads, which may be two."""
    return instruction.argrepr.split(", ")


def captured_by(function: object, ignored: tuple[str, ...]) -> Iterator[object]:
    """Returns the values of the outer variables that a nested function uses.

    Reading one of the `ignored` attributes of a variable does not count as using it.
    """
    # an autospec mock passes `inspect.isfunction`, and has no code
    if type(function) is not FunctionType or function.__closure__ is None:
        return
    used = _variables_used_by(function.__code__, ignored)
    for name, cell in zip(function.__code__.co_freevars, function.__closure__, strict=True):
        if name in used:
            with suppress(ValueError):  # the variable has no value yet
                yield cell.cell_contents


@lru_cache(maxsize=1_000)
def _variables_used_by(code: CodeType, ignored: tuple[str, ...]) -> frozenset[str]:
    used: set[str] = set()
    instructions = (one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG")
    for load, following in pairwise(instructions):
        if load.opname == "LOAD_DEREF" and following.argval not in ignored:
            used.add(load.argval)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):  # nested code, such as a comprehension
            used |= _variables_used_by(constant, ignored)
    return frozenset(used)
