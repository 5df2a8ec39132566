"""The parts of `replay_check`.

| module | job |
| --- | --- |
| `stored` | reads what the store knows of a workflow |
| `dry_pass` | runs a function over a copy of that, up to its first calls without a record |
| `verdict` | says what is wrong with the way in which that pass has gone |
| `inputs` | checks the inputs that no function has read yet |
| `names` | matches `removed=`, and lists calls in a message |
"""
