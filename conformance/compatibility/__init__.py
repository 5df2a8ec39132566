"""Checks that programs and data of every release work with this code: see "Compatibility" in
CONTRIBUTING.md.
"""
