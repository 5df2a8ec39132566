#!lua
-- enter: takes one of a limit's slots.
-- KEYS: see include/places.lua
-- ARGV: the slot, how many there are, the token or '', for how many microseconds or '', the name, then slots that have ended, each followed by its score
-- returns: 1; 0 when a later pass has this slot; or, when all are taken, 2
-- The claims of the holders may be in another hash slot: the caller asks for them. A pass that runs a step again removes the slot that
-- a dead worker had for it. [PLC-MOST] [PLC-END] [PLC-REPEAT] [PLC-FULL]
--@include clock
--@include places
local place, token = ARGV[1], ARGV[3]
for at = 6, #ARGV, 2 do
  if redis.call('ZSCORE', PLACES, ARGV[at]) == ARGV[at + 1] then
    redis.call('ZREM', PLACES, ARGV[at])
  end
end
local expired = remove_expired(PLACES, LASTING)
local mine = tonumber(redis.call('ZSCORE', PLACES, place) or nil)
if mine and 0 <= mine and mine <= now then
  mine = nil
elseif mine and token ~= '' and -mine ~= tonumber(token) then
  if -mine > tonumber(token) then
    return 0
  end
  redis.call('ZREM', PLACES, place)
  mine = nil
end
if mine then
  return 1
elseif redis.call('ZCARD', PLACES) - expired >= tonumber(ARGV[2]) then
  return 2
elseif token ~= '' then
  redis.call('ZADD', PLACES, '-' .. token, place)
else
  redis.call('ZADD', PLACES, int(now + tonumber(ARGV[4])), place)
  if tonumber(ARGV[4]) > DAY then
    redis.call('ZADD', LASTING, 0, place)
  end
end
note_use(ARGV[5])
return 1
