"""Checks that programs and data of every release work with this code.

See README.md in this folder.
"""
