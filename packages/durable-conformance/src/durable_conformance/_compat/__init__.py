"""Keeps programs working that were written for an earlier release.

Each module is loaded when such a program needs it. `modules/` is on the path of the package, so
`durable_conformance.bench` is found there.
"""
