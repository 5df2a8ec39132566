"""Keeps the programs and files of earlier releases working.

Each module is loaded when it is needed.
"""
