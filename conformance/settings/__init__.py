"""Each store in every setting that it is for, held to the clauses that the setting touches."""
