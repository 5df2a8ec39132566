"""Compares typed values, part by part.

| module | job |
| --- | --- |
| `texts` | a text that is the same for equal stored values |
| `parts` | divides a value into its stored parts |
| `narrowing` | refuses a value of which its declared type would drop a part |
| `pickles` | reads a stored pickle of one of our classes that lacks later fields |
| `sure_input` | tells when a start may skip the trial read of its input |
| `differences` | tells a repeated input from another one |
"""
