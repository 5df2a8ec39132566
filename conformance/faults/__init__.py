"""Money transfers under faults: lost, doubled, stuck and failed ones are counted from outside."""
