"""Keeps the programs and tables of earlier releases working.

Each module is loaded when it is needed.
"""
