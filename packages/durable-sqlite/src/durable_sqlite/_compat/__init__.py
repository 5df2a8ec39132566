"""Keeps the programs and files of the first release working.

Each module is loaded when it is needed.
"""
