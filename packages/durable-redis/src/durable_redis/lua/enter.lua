#!lua
-- enter: takes one of the places under a name.
-- KEYS: the places, as a sorted set. The score is the time when a place ends or, if it ends with a pass, the negated token of that pass
-- ARGV: the place, how many there are, the token or '', for how many microseconds or '', then places that have ended, each followed by its score
-- returns: 1; 0 when a later pass has this place; or, when all are taken, the clock, and each place followed by its score
-- The claims of those who have a place may be in another slot: the caller asks for them. A pass that runs a step again removes the place that
-- a dead worker had for it. [PLC-MOST] [PLC-END] [PLC-REPEAT] [PLC-FULL]
--@include clock
local places, place, token = KEYS[1], ARGV[1], ARGV[3]
for at = 5, #ARGV, 2 do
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
  return {clock, redis.call('ZRANGE', places, 0, -1, 'WITHSCORES')}
elseif token ~= '' then
  redis.call('ZADD', places, '-' .. token, place)
  redis.call('PERSIST', places)
else
  redis.call('ZADD', places, int(now + tonumber(ARGV[4])), place)
  if redis.call('ZCOUNT', places, '-inf', '(0') == 0 then -- a name that nobody uses again leaves nothing behind
    redis.call('PEXPIREAT', places, int(math.ceil(redis.call('ZRANGE', places, -1, -1, 'WITHSCORES')[2] / 1000)))
  end
end
return 1
