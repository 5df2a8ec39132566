"""How a message is checked and gets to its key, and how `ask` gets the reply."""
