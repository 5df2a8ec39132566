#!lua
-- enter: takes one of a limit's slots.
-- KEYS: the slots, as a sorted set. The score is the time when a slot expires or, if it ends with a pass, the negated token of that pass.
-- Then the names in use, by when they may be deleted [LIM-LIST]
-- ARGV: the slot, how many there are, the token or '', for how many microseconds or '', the name, then slots that have ended, each followed by its score
-- returns: 1; 0 when a later pass has this slot; or, when all are taken, 2
-- The claims of the holders may be in another hash slot: the caller asks for them. A pass that runs a step again removes the slot that
-- a dead worker had for it. [PLC-MOST] [PLC-END] [PLC-REPEAT] [PLC-FULL]
--@include clock
local places, place, token = KEYS[1], ARGV[1], ARGV[3]
for at = 6, #ARGV, 2 do
  if redis.call('ZSCORE', places, ARGV[at]) == ARGV[at + 1] then
    redis.call('ZREM', places, ARGV[at])
  end
end
redis.call('ZREMRANGEBYSCORE', places, 0, clock)
local mine = tonumber(redis.call('ZSCORE', places, place) or nil)
if mine and token ~= '' and -mine ~= tonumber(token) then
  if -mine > tonumber(token) then
    return 0
  end
  redis.call('ZREM', places, place)
  mine = nil
end
if mine then
  return 1
elseif redis.call('ZCARD', places) >= tonumber(ARGV[2]) then
  return 2
elseif token ~= '' then
  redis.call('ZADD', places, '-' .. token, place)
  redis.call('PERSIST', places)
else
  redis.call('ZADD', places, int(now + tonumber(ARGV[4])), place)
  if redis.call('ZCOUNT', places, '-inf', '(0') == 0 then -- a name that nobody uses again leaves nothing behind
    redis.call('PEXPIREAT', places, int(math.ceil(redis.call('ZRANGE', places, -1, -1, 'WITHSCORES')[2] / 1000)))
  end
end
local WEEK = 7 * 24 * 3600 * 1e6
redis.call('ZREMRANGEBYSCORE', KEYS[2], 0, clock)
redis.call('ZADD', KEYS[2], int(now + WEEK), ARGV[5])
redis.call('PEXPIREAT', KEYS[2], int((now + WEEK) / 1000))
return 1
