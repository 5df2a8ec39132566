#!lua
-- start: starts a workflow with options, unless it has an input.
-- KEYS: all
-- ARGV: as in include/start.lua
-- returns: 1, or the stored input with its mark if that differs
-- [STA-ATOMIC] [STA-ONCE]
--@include keys
--@include clock
--@include records
--@include wakeups
--@include tags
--@include start
local found = stored(INPUT)
if not found then
  start()
end
return (not found or found == ARGV[2]) and 1 or found
