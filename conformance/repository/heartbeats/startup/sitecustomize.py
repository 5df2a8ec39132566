"""Brings `--heartbeats` to each process that has this folder in its `PYTHONPATH`.

It waits until the process imports the worker, because some tests check what a program imports.
"""

import sys
from importlib.machinery import PathFinder, SourceFileLoader


class _Loader(SourceFileLoader):
    def exec_module(self, module):
        import forced_ticks

        super().exec_module(module)
        forced_ticks.install(module)


class _Finder:
    def find_spec(self, name, path, target=None):
        if name == "durable_core.worker._loop" and (spec := PathFinder.find_spec(name, path)):
            spec.loader = _Loader(name, spec.origin)
            return spec
        return None


sys.meta_path.insert(0, _Finder())
