"""Crosses each promise about time with each other feature, in virtual time.

A *promise* is a piece of a workflow and a check of its times, such as "a sleep of 30 seconds takes
30 seconds". A *surrounding* puts a feature around or beside it. `pairs` lists the pairs that the
manual excludes, and every other pair is a test.
"""
