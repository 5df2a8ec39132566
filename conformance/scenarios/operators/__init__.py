"""Does what an operator is offered, in every order, to families of workflows that have failed.

A *family* is an order and its descendants, on the memory store in virtual time. Whenever it rests,
the explorer reads the log, `durable show` and the console's page of each member. A *move* is one of
the commands that they offer, with a *fate* for each service that is called next: it works, it is
down, or the worker dies in it, for example. Each move must keep the rules.

    python -m conformance.scenarios.operators --help

- `library/` has the families. They are declared with `family`, and call the `services`.
- `offers` finds each `command` in what the `desk` shows of a `state`.
- `move` plays one on a `stage`, under its `fates`, and `search` tries all of them.
- `rules` judges what has happened, and `words` what the product has said.
- `limitations` has the known limitations that excuse a fault.
"""
