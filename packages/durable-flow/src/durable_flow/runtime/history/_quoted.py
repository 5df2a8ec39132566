"""A regular expression for the `repr` of a name, as it appears in the reason of a failure."""

QUOTED = r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*\""""
