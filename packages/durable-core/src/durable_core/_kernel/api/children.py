"""`ChildCalls`: implements `child`."""

from collections.abc import Awaitable, Iterable, Sequence
from typing import cast

from durable_core import history, keys
from durable_core._children.options import ChildOptions
from durable_core._kernel.api.caller import Caller
from durable_core._kernel.calls import Child
from durable_core._records.failures import parse_child_result
from durable_core.contract import Start, T
from durable_core.errors import NotEncodable
from durable_core.history._children import is_start_requested, read_child_result
from durable_core.parsing import Parser, check_parser


class ChildCalls:
    """The children of one replay."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._records = caller.records

    async def call(
        self,
        key: str,
        child: str,
        value: object,
        returns: Parser[T] | None,
        queue: str = "",
        options: ChildOptions | None = None,
        *,
        cancellable: bool | None = False,
        is_failure_returned: bool = False,
        refusals: Sequence[NotEncodable] = (),
    ) -> T:
        """Without `returns` the result is the stored form."""
        records = self._records
        keys.check_workflow(child)
        if returns is not None:
            check_parser(returns)
        self._caller.begin(key)
        if keys.CHILD + key not in records or is_start_requested(records, key):
            value = records.snapshot(keys.INPUT, value, child)
        start = Start(child, value, queue, **options) if options else Start(child, value, queue)
        await self._caller.machine.call(key, Child(start, cancellable, refusals))
        first = read_child_result(records.get(history.child_end_key(records, key) or ""))
        result = records[key] if first is None else first.value  # that of a retry is under the key
        return cast("T", result) if returns is None else self.read_result(key, returns, result)

    def read_result(self, key: str, returns: Parser[T], stored: object) -> T:
        with self._caller.parsing(stored):
            return parse_child_result(self._caller.workflow, key, returns, stored)

    async def as_batch(self, calls: Awaitable[T]) -> T:
        with self._caller.batch():
            return await calls

    def note_failures(self, calls: Iterable[str]) -> None:
        """Does nothing: the end of the batch reveals them."""
