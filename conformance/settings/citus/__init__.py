"""The Postgres store on a Citus coordinator with two workers."""
