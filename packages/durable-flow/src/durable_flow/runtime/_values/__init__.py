"""Checks answers and arguments by their declared types.

| module | job |
| --- | --- |
| `mocks` | stands in for the result type where a step function is a mock |
| `given` | keeps type checkers from widening a literal argument |
| `known_keys` | tells which keys of a dict a class drops |
| `typos` | finds those keys in a whole value, and the fields that they may stand for |
| `shapes`, `wait_types`, `shape_checks` | describe the type of a wait, and check an answer by it |
| `narrowing` | refuses a subclass of which the reader would drop fields |
"""
