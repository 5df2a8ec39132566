#!lua flags=no-writes
-- vacancy: returns the usage of a limit's slots.
-- KEYS: the slots, as in enter
-- ARGV: how many there are, and the caller's slot
-- returns: the clock, how many are taken, the score of the caller's, the first end of those that end by time, and, when all are taken, each slot
-- that ends with a pass, followed by its score
-- [LIM-NEXT] [LIM-LIST]
--@include clock
local places, later = KEYS[1], '(' .. clock
local taken = redis.call('ZCOUNT', places, '-inf', '(0') + redis.call('ZCOUNT', places, later, '+inf')
local first_end = redis.call('ZRANGEBYSCORE', places, later, '+inf', 'WITHSCORES', 'LIMIT', 0, 1)[2]
local held = {}
if taken >= tonumber(ARGV[1]) then
  held = redis.call('ZRANGEBYSCORE', places, '-inf', '(0', 'WITHSCORES')
end
return {clock, taken, redis.call('ZSCORE', places, ARGV[2]), first_end or false, held}
