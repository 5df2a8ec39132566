"""Random programs, in which a store must return the same results as the memory store.

A `program` is a series of `calls`, drawn from the `table` of methods. The `machine` makes each call
on the store and on the `model`. The contract leaves some things unspecified: `freedoms` has the
calls that are therefore not made, and `views` removes the parts of a result that are not compared.
`losses` adds to both for a server that loses its latest writes.

Hypothesis does not draw or shrink the programs. It needs a failure to repeat from the same choices,
but a correct store may deliver other workflows each time, and what can be drawn next depends on
them. The draws also depend on the `situations` of earlier programs.
"""
