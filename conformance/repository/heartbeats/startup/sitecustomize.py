"""Brings `--heartbeats` to each process that has this folder in its `PYTHONPATH`.

It waits until the process imports the worker, because some tests check what a program imports.
"""

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        sys.path.append(os.path.dirname(__file__))  # `multiprocessing` replaces a child's path
        import_module("forced_ticks").install(module)


class _Finder:
    def find_spec(
        self, name: str, path: Sequence[str] | None, _: object = None, /
    ) -> ModuleSpec | None:
        if name == "durable_flow.runtime.worker._loop.loop" and (
            spec := PathFinder.find_spec(name, path)
        ):
            spec.loader = _Loader(name, str(spec.origin))
            return spec
        return None


sys.meta_path.insert(0, _Finder())
