"""Keeps the programs and the data of earlier releases working.

Each module is loaded when one of them needs it.
"""
