"""What a message to a keyed counter costs in durable, in Restate and in a hand-written loop."""
