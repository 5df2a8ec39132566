"""Level 1: what core's engine needs. Every store has these protocols."""
