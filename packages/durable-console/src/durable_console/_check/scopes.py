"""Modules, classes and functions, and where their variables get their values."""

import ast
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cached_property
from pathlib import Path

from durable_console._check.syntax import (
    COMPREHENSIONS,
    DEFINITIONS,
    FUNCTIONS,
    LOOPS,
    TRIES,
    calls_in,
    children,
    field_of,
    receiver,
    start,
    variable_name,
    walk,
)

# At most this many assignments are examined for each use of a variable. Without a bound, a long
# function would take quadratic time.
_MOST_BINDINGS = 20
_BRANCHING = (ast.If, ast.match_case, ast.ExceptHandler, *LOOPS, *TRIES)
type Body = ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


class Scope:
    """A module, a class or a function."""

    def __init__(self, node: Body, path: Path, outer: Scope | None = None) -> None:
        self.node = node
        self.path = path
        self.outer = outer
        self._final_origins: dict[str, list[tuple[Scope, ast.AST]]] = {}

    @cached_property
    def nodes(self) -> list[ast.AST]:
        """The nodes of its body."""
        return list(self.parents)

    @cached_property
    def calls(self) -> list[ast.Call]:
        """The calls in its body, in the order of the text."""
        return sorted((node for node in self.nodes if isinstance(node, ast.Call)), key=start)

    @cached_property
    def parents(self) -> dict[ast.AST, ast.AST]:
        """The parent of each node of its body, in the order of `walk`."""
        parents: dict[ast.AST, ast.AST] = {}
        left: list[tuple[ast.AST, ast.AST]] = [(one, self.node) for one in reversed(self.node.body)]
        while left:
            node, parent = left.pop()
            parents[node] = parent
            for child in reversed(children(node)):
                left.append((child, node))
        return parents

    @cached_property
    def tries(self) -> dict[ast.Try | ast.TryStar, list[ast.Call]]:
        """Its `try` statements, with the calls that each guards."""
        return {node: calls_in(*node.body) for node in self.nodes if isinstance(node, TRIES)}

    @cached_property
    def inner(self) -> dict[ast.AST, Scope]:
        """The functions and classes that it defines."""
        definitions = [node for node in self.nodes if isinstance(node, DEFINITIONS)]
        return {node: Scope(node, self.path, self) for node in definitions}

    @cached_property
    def parameters(self) -> list[ast.arg]:
        """The parameters of a function, positional ones first."""
        if not isinstance(self.node, FUNCTIONS):
            return []
        args = self.node.args
        named = [*args.posonlyargs, *args.args, *args.kwonlyargs]
        return named + [one for one in (args.vararg, args.kwarg) if one]

    @cached_property
    def bindings(self) -> dict[str, list[ast.AST]]:
        """The nodes that give each name a value. An attribute is listed as `self.name`."""
        found: dict[str, list[ast.AST]] = defaultdict(list)
        for node in [*self.parameters, *self.nodes]:
            if name := _bound_name(node):
                found[name].append(node)
        return {name: sorted(nodes, key=start) for name, nodes in found.items()}

    @cached_property
    def attributes(self) -> dict[str, list[tuple[Scope, ast.AST]]]:
        """Where the methods of a class assign to each `self.name`."""
        found: dict[str, list[tuple[Scope, ast.AST]]] = defaultdict(list)
        for method in self.inner.values():
            for name, nodes in method.bindings.items():
                if name.startswith("self."):
                    found[name] += [(method, node) for node in nodes]
        return dict(found)

    @cached_property
    def _reads(self) -> dict[str, list[tuple[Scope, ast.AST]]]:
        found: dict[str, list[tuple[Scope, ast.AST]]] = defaultdict(list)
        for reader in self, *self.functions():
            for node in reader.nodes:
                if isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load):
                    found[variable_name(node)].append((reader, node))
        return found

    @cached_property
    def _reads_of_binding(self) -> dict[ast.AST, list[tuple[Scope, ast.AST]]]:
        found: dict[ast.AST, list[tuple[Scope, ast.AST]]] = defaultdict(list)
        for name in self.bindings:
            for reader, read in self._reads[name]:
                for _, binding in reader.origins(read):
                    found[binding].append((reader, read))
        return found

    def reads(self, target: ast.AST) -> list[tuple[Scope, ast.AST]]:
        """Returns where the value is read that is assigned to a variable or to `self.name`."""
        name = variable_name(target)
        if name.startswith("self.") and self.outer:
            is_only_value = len(self.outer.attributes.get(name, [])) == 1
            return self.outer._reads[name] if is_only_value else []
        return self._reads_of_binding[target]

    @cached_property
    def methods_called(self) -> set[str]:
        """The names of the methods that this scope calls, including its nested functions."""
        own = {call.func.attr for call in self.calls if isinstance(call.func, ast.Attribute)}
        return own.union(*(scope.methods_called for scope in self.inner.values()))

    @cached_property
    def is_generator(self) -> bool:
        """Whether it has a `yield`."""
        return any(isinstance(node, ast.Yield | ast.YieldFrom) for node in self.nodes)

    @property
    def decorators(self) -> list[ast.expr]:
        """Its decorators, without their arguments."""
        written = [] if isinstance(self.node, ast.Module) else self.node.decorator_list
        return [one.func if isinstance(one, ast.Call) else one for one in written]

    @property
    def decorator_calls(self) -> list[ast.Call]:
        """The decorators that are called with arguments."""
        written = [] if isinstance(self.node, ast.Module) else self.node.decorator_list
        return [one for one in written if isinstance(one, ast.Call)]

    def functions(self) -> Iterator[Scope]:
        """Yields the functions inside it, at any depth."""
        for scope in self.inner.values():
            if isinstance(scope.node, FUNCTIONS):
                yield scope
            yield from scope.functions()

    def around(self, node: ast.AST) -> Iterator[tuple[ast.AST, ast.AST]]:
        """Yields each ancestor of a node, innermost first, with its child that holds the node."""
        while node in self.parents:
            yield self.parents[node], node
            node = self.parents[node]

    def is_inside(self, node: ast.AST, kind: type | tuple[type, ...]) -> bool:
        """Returns whether a node has an ancestor of that kind."""
        return any(isinstance(ancestor, kind) for ancestor, _ in self.around(node))

    def are_alternatives(self, first: ast.AST, second: ast.AST) -> bool:
        """Returns whether `first` and the later `second` exclude each other, as if and else do."""
        around_second = dict(self.around(second))
        for node, child in self.around(first):
            if node in around_second:
                if not isinstance(node, ast.If | ast.IfExp | ast.Match):
                    return False
                fields = {field_of(node, child), field_of(node, around_second[node])}
                return fields in ({"body", "orelse"}, {"cases"})
            if (
                isinstance(node, ast.If)
                and child in node.body
                and isinstance(node.body[-1], ast.Return)
            ):
                return True
        return False

    def origins(self, name: ast.AST) -> Iterator[tuple[Scope, ast.AST]]:
        """Yields the places from which a variable may have its value, the last one first."""
        if not isinstance(name, ast.Name):
            return
        if own := self.bindings.get(name.id):
            around = dict(self.around(name))
            if target := _loop_variable(name.id, around):
                yield self, target
                return
            if earlier := bisect_left(own, start(name), key=start):
                yield from self._last_bindings(name.id, earlier, around)
                return
        outer: Scope | None = self
        while outer:
            if name.id in outer.bindings and not isinstance(outer.node, ast.ClassDef):
                yield from outer.final_origins(name.id)
                return
            outer = outer.outer

    def final_origins(self, name: str) -> list[tuple[Scope, ast.AST]]:
        """Returns the places from which a variable may have its value at the end of the body."""
        if name not in self._final_origins:
            count = len(self.bindings.get(name, []))
            self._final_origins[name] = list(self._last_bindings(name, count, {}))
        return self._final_origins[name]

    def _last_bindings(
        self, name: str, count: int, around_use: dict[ast.AST, ast.AST]
    ) -> Iterator[tuple[Scope, ast.AST]]:
        """Yields a name's first `count` bindings backwards, up to one that is on every path."""
        for index in reversed(range(count)[-_MOST_BINDINGS:]):
            binding = self.bindings[name][index]
            parent = self.parents.get(binding)
            is_unfinished = isinstance(parent, ast.Assign | ast.AnnAssign) and parent in around_use
            if is_unfinished or self.is_inside(binding, ast.comprehension):
                continue
            yield self, binding
            if self._is_on_every_path(binding, around_use):
                return

    def _is_on_every_path(self, binding: ast.AST, around_use: dict[ast.AST, ast.AST]) -> bool:
        for node, child in self.around(binding):
            if not isinstance(node, _BRANCHING):
                continue
            if node not in around_use:
                return False
            is_in_head = isinstance(child, ast.expr)
            return is_in_head or field_of(node, child) == field_of(node, around_use[node])
        return True


def _loop_variable(name: str, ancestors: Iterable[ast.AST]) -> ast.AST | None:
    """Returns where the nearest comprehension binds a name."""
    for node in ancestors:
        if isinstance(node, COMPREHENSIONS):
            for target in walk(*(loop.target for loop in node.generators)):
                if variable_name(target) == name:
                    return target
    return None


def _bound_name(node: ast.AST) -> str | None:
    match node:
        case ast.Name(id=name, ctx=ast.Store()) | ast.arg(arg=name):
            return name
        case ast.Attribute(value=ast.Name(id="self"), ctx=ast.Store()):
            return f"self.{node.attr}"
        case ast.alias():
            return node.asname or node.name.partition(".")[0]
        case ast.Call():  # `shuffle` and `sort` change a list, so they count as assignments
            if receiver(node, "shuffle") and node.args:
                return variable_name(node.args[0])
            return variable_name(receiver(node, "sort"))
        case _:  # a definition, `except ... as name`, or a pattern
            defined = getattr(node, "name", None)
            return defined if isinstance(defined, str) else None
