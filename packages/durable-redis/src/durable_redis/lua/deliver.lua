#!lua
-- deliver: append, then make_due.
-- KEYS: all
-- ARGV: workflow, marked encoding, the sender's id or this call's nonce, prefixed with 'o' or 'n', '1' to write only what somebody can read
-- returns: the entry's number and its marked encoding
-- refuses: nil when there is no number left below 2^53; -1, the clock and the workflow as include/listed.lua gives it, when nobody can read it
-- A finished workflow is not woken: see arrive. [DUR-DELIVER] [DUR-DELIVER-ASKED] [DUR-ARRIVE-QUEUE] [DUR-CO-COMMIT]
--@include keys
--@include clock
--@include records
--@include wakeups
--@include listed
--@include asked
go_home(ARGV[1])
if ARGV[4] == '1' and redis.call('HEXISTS', R, SENT .. ARGV[3]) == 0 and not goes_on(ARGV[1], false) then
  return not_asked(ARGV[1])
end
local number, found = append(ARGV[1], ARGV[2], ARGV[3])
if not number then
  return false
end
local known = redis.call('HMGET', R, OUTCOME, AHEAD)
if not known[1] then
  make_due(ARGV[1], false, 0, known[2])
end
return {number, found}
