"""The cases of the conformance suite, a module for each method or protocol of the contract.

A function becomes a case with `@shows`. The runner imports every module of this package.
"""
