"""Decides what each page shows. The templates only lay it out.

A presenter takes what `_service` has read, and calls no store. It returns plain text, which the
template escapes, or `Markup`, whose `format`, `join` and `+` escape what they are given.

In a template, indentation is dropped, and a backslash at the end of a line joins it with the next.
"""
