"""What blocking code and ORM steps cost on Postgres."""
