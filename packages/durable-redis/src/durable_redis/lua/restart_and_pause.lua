#!lua flags=allow-oom
-- restart_and_pause: is file_and_restart without other workflows. It then adds no more than restart.lua does, so a full server runs it too.
-- KEYS: all
-- ARGV: as in file_and_restart, with only the holder's records
-- returns: as file_and_restart
--@include filing_restart
