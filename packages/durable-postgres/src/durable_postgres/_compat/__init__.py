"""Keeps the programs and tables of the first release working.

Each module is loaded when it is needed.
"""
