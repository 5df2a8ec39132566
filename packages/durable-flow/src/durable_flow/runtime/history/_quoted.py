"""The pattern of a name in the reason of a failure, which has the name's `repr`."""

QUOTED = r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*\""""
