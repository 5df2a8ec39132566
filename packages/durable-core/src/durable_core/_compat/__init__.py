"""Keeps programs working that were written for the first release.

Each module is loaded when such a program needs it.
"""
