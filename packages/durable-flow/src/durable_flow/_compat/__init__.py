"""Keeps programs and stored values of earlier releases working.

Each module is loaded only when it is needed. `modules` holds the former paths of modules.
"""
