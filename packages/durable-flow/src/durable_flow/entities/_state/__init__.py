"""The state of a key and its timers: how they are stored, and what a deploy does to them."""
