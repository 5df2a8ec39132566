#!lua flags=no-writes
-- limit: returns the slots and the waiters of one limit.
-- KEYS: see include/waiters.lua, and then the slots, as in enter
-- ARGV: how many to show
-- returns: the slots that end with a pass, each followed by its score; how many end by time, and the first of them; how many wait, and the first
-- of them, each followed by since when
-- [LIM-LIST]
--@include clock
--@include waiters
local places, later, waiters = KEYS[3], '(' .. clock, {}
for _, workflow in ipairs(redis.call('ZRANGE', LINE, 0, tonumber(ARGV[1]) - 1)) do
  table.insert(waiters, workflow)
  table.insert(waiters, (waiter(workflow)))
end
return {
  redis.call('ZRANGEBYSCORE', places, '-inf', '(0', 'WITHSCORES'),
  redis.call('ZCOUNT', places, later, '+inf'),
  redis.call('ZRANGEBYSCORE', places, later, '+inf', 'LIMIT', 0, ARGV[1]),
  redis.call('ZCARD', LINE),
  waiters,
}
