"""Keeps the programs and the data of the first release working.

Each module is loaded when one of them needs it.
"""
