#!lua flags=allow-oom
-- vacancy: returns the usage of a limit's slots.
-- KEYS: see include/places.lua
-- ARGV: how many there are, the caller's slot, and the name
-- returns: the clock, how many are taken, the score of the caller's, the first end of those that end by time, and, when all are taken, each slot
-- that ends with a pass, followed by its score
-- [LIM-NEXT] [LIM-LIST]
--@include clock
--@include places
if redis.call('PERSIST', PLACES) == 1 then -- it was stored with a time to live, and a waiter calls nothing else on these keys
  note_use(ARGV[3])
end
local later = '(' .. clock
local taken = redis.call('ZCOUNT', PLACES, '-inf', '(0') + redis.call('ZCOUNT', PLACES, later, '+inf')
local first_end = redis.call('ZRANGEBYSCORE', PLACES, later, '+inf', 'WITHSCORES', 'LIMIT', 0, 1)[2]
local held = {}
if taken >= tonumber(ARGV[1]) then
  held = redis.call('ZRANGEBYSCORE', PLACES, '-inf', '(0', 'WITHSCORES')
end
return {clock, taken, redis.call('ZSCORE', PLACES, ARGV[2]), first_end or false, held}
