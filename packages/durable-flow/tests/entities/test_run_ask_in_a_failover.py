"""A `run.ask` reads of a request from a primary whose latest writes are then lost."""

import itertools

import pytest
from asking_bench import LONGEST_LOOK, Shop

from durable_core import Finished
from durable_flow.runtime import Worker


class LostPrimary:
    """Answers the first `reads` of the account, but none after the asker's next write."""

    def __init__(self, lost, checkpointer, reads):
        self.reads_left = reads
        self.has_written = False
        self._lost = lost
        self._excerpt, self._record = checkpointer.excerpt, checkpointer.record
        self._reads = reads
        checkpointer.excerpt, checkpointer.record = self.excerpt, self.record

    async def excerpt(self, workflow, /, *arguments, **options):
        if workflow.startswith("account/") and self.reads_left and not self.has_written:
            self.reads_left -= 1
            return await self._lost.excerpt(workflow, *arguments, **options)
        return await self._excerpt(workflow, *arguments, **options)

    async def record(self, *arguments, **options):
        self.has_written |= self.reads_left < self._reads
        return await self._record(*arguments, **options)


@pytest.mark.parametrize("has_sent", [True, False])
async def test_what_the_failover_has_lost_is_neither_a_reply_nor_a_deletion(has_sent):
    """RUN-ENTITY-RUN-ASK-FAILOVER"""
    ahead = Shop()
    await ahead.run(ahead.pay, 5)
    for reads in itertools.count(1):
        shop = Shop(queue="accounts")
        await shop.pay.start(shop.store, 1, 5)
        if has_sent:
            await shop.work()
        primary = LostPrimary(ahead.store.checkpointer, shop.store.checkpointer, reads)
        shop.clock.advance(LONGEST_LOOK)
        await Worker(shop.store).settle(shop.functions)
        assert await shop.result(shop.pay) is None
        primary.has_written, reads_left = True, primary.reads_left
        await shop.work(queue="accounts")
        await shop.work()
        assert (await shop.result(shop.pay), shop.booked) == (Finished(5), [5])
        assert reads_left < reads
        if reads_left:
            break
