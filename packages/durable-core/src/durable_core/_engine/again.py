"""Keeps a module path importable by which stored pickles of step results name a class."""

from durable_core._again import Again as Again
