#!lua
-- publish: adds entries to a workflow's stream.
-- KEYS: the claim, the stream, and the recent calls with the number that each returned. Calls expire after a minute
-- ARGV: token, nonce, step, how many entries to keep, then the marked encodings
-- returns: the number of the last entry
-- refuses: -1 when the token is not the last one, or there is no claim
-- Numbers begin at the clock or the token, whichever is higher, and so they are above those of an earlier iteration. An entry is: step NUL time SPACE token
-- NUL marked encoding.
-- [STR-PUBLISH-FENCED] [STR-PUBLISH-RISING] [STR-PUBLISH-KEEP] [ANY-REPEAT]
--@include clock
--@include claims
--@include trimming
local C, T, CALLS = unpack(KEYS)
local REPEATED, SPARE = 60000000, 500
local token, nonce, keep = ARGV[1], ARGV[2], tonumber(ARGV[4])
if not unless_fenced(C, token) then
  return -1
end
local given = redis.call('ZSCORE', CALLS, nonce)
if given then
  return int(tonumber(given))
end

local last = redis.call('XREVRANGE', T, '+', '-', 'COUNT', 1)[1]
local number = math.max(now, tonumber(token), last and tonumber(string.match(last[1], '^%d+')) + 1 or 0) - 1
for place = 5, #ARGV do
  number = number + 1
  redis.call('XADD', T, int(number), 'e', ARGV[3] .. '\0' .. clock .. ' ' .. token .. '\0' .. ARGV[place])
end
if redis.call('XLEN', T) > keep + SPARE then
  redis.call('XTRIM', T, 'MAXLEN', keep)
end
trim(CALLS, int(now - REPEATED))
redis.call('ZADD', CALLS, int(number), nonce)
redis.call('PEXPIRE', CALLS, REPEATED / 1000)
return int(number)
