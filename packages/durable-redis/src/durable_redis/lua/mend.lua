#!lua
-- mend: replaces a torn or unreadable record with its correct value. Its position and its time stay.
-- KEYS: those of the workflow and its partition
-- ARGV: workflow, key, marked encoding, the marked encoding that its caller could not read or ''
-- returns: 1, also when it is there already; else what is stored; nil when nothing is
-- [CKP-TRANSACT-TORN]
--@include keys
--@include clock
--@include records
local found = stored(ARGV[2])
if not found or found == ARGV[3] then
  return found and 1
end
if string.sub(found, 1, 1) ~= 't' and found ~= ARGV[4] then
  return found
end
local place = redis.call('HGET', R, ARGV[2])
local time = string.match(redis.call('LINDEX', L, place), '^%Z*%z.(%Z*)%z')
redis.call('LSET', L, place, ARGV[2] .. '\0' .. string.sub(ARGV[3], 1, 1) .. time .. '\0' .. string.sub(ARGV[3], 2))
return 1
