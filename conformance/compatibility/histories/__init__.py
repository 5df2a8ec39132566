"""Histories that a release has written, stopped at each store call, and what it made of each stop.

| Module | Job |
| --- | --- |
| `layers` | the programs of each layer, and their scripts |
| `random_programs` | the script of a random program |
| `script` | what clients and operators do to a program |
| `outside` | the services that steps call |
| `stage` | runs a script from a stop, in virtual time |
| `snapshots` | a memory store as plain rows, and back |
| `recorder` | finds the stops of a script, and goes on from each |
| `release` | runs the recorder under the release |
| `corpus` | their files |
| `comparison` | goes on from a stop with this code, and says what differs |
| `real_stores` | does that on SQLite, Postgres or Redis |
"""
