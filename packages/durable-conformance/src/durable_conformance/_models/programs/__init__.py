"""Random programs, in which a store must answer as the memory store does.

A `program` is `calls` from the `table`, and the `machine` makes each on the store and the `model`.
What the contract leaves open is in two places: `freedoms` has the calls that are not made, and
`views` removes the parts of an answer that are not compared. `losses` has what a server that
loses its latest writes adds to both.

Hypothesis does not draw or shrink them. It needs a failure to repeat from the same choices, but a
right store may take other turns each time, and what can be drawn next depends on them. The draws
also depend on the `situations` of earlier programs.
"""
