"""A demo shop whose orders are paid, approved, and shipped or refunded while workers crash."""
