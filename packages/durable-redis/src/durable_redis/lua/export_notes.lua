#!lua flags=no-writes
-- export_notes: continues where export has stopped in the fields of one workflow.
-- KEYS: its R
-- ARGV: the cursor
-- returns: the next cursor or '0', and fields that are no keys, each followed by its value
--@include notes
return {next_notes(KEYS[1], ARGV[1])}
