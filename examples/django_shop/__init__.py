"""A subscription shop in Django: sign-up, invoice, payment webhook, renewal and cancellation."""
