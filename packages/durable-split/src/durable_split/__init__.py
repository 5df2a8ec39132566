"""Durable workflows on two stores: the records in one, the queue in another."""

from durable_split._durable import SplitDurable

__all__ = ["SplitDurable"]
