"""What the cases of the suite are written with."""
