#!lua flags=no-writes
-- locate: shows one workflow as its own queue does.
-- KEYS: all
-- ARGV: workflow
-- returns: the clock, the workflow as include/listed.lua gives it, and the name of its queue, or '' when that is the caller's
-- [CAT-QUEUE]
--@include keys
--@include clock
--@include records
--@include wakeups
--@include listed
local callers = Z
go_home(ARGV[1])
return {clock, listed(ARGV[1], R, L, C), Z ~= callers and string.match(Z, '}:q:(.*):z$') or ''}
