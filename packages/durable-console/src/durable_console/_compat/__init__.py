"""The module paths of version 0.1, as re-exports.

This folder is on the path of the package, so `durable_console.words` is found here.
"""
