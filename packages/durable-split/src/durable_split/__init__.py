"""Durable workflows on two stores: the records in one, the queue in another."""

from __future__ import annotations

from durable_split._durable import SplitDurable

__all__ = ["SplitDurable"]
