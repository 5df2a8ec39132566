"""Checks that programs and data of every release work with this code.

See "Compatibility" in CONTRIBUTING.md.
"""
