"""Keeps programs working that were written for an earlier release.

Each module is loaded when such a program needs it. `modules/` has a file for each former path of a
module: those of release 0.1 warn, and those of 0.2 do not.
"""
