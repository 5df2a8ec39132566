#!lua flags=allow-oom
-- drop: ends a slot that expires by time.
-- KEYS: see include/places.lua
-- ARGV: the slot, the name
-- returns: 1
-- [PLC-DROP]
--@include clock
--@include places
if redis.call('ZREM', PLACES, ARGV[1]) == 1 then
  redis.call('ZREM', LASTING, ARGV[1])
  note_use(ARGV[2])
end
return 1
