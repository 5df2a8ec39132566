"""The suite files with a store only if the engine would, or if the store's author wrote `file`."""

from durable_conformance._support import protocols
from durable_conformance._support.protocols import can_file
from durable_conformance.memory import MemoryDurable
from durable_core.backend import _wrappers


class Audited(MemoryDurable):
    async def finish(self, turn, value, /, **options):
        return await super().finish(turn, value, **options)


def test_a_store_that_only_inherits_filing_and_has_its_own_finish_is_not_tested_for_it():
    assert not can_file(Audited())


def test_a_subclass_that_overrides_nothing_is_tested():
    class Plain(MemoryDurable):
        pass

    assert can_file(Plain())


def test_a_store_with_its_own_file_is_tested():
    class Filing(Audited):
        async def file(self, holder, records, finished, /):
            return await super().file(holder, records, finished)

    assert can_file(Filing())


def test_the_suite_and_the_engine_know_the_same_methods():
    assert protocols._BYPASSED_BY_FILING == _wrappers._BYPASSED_BY_FILING
