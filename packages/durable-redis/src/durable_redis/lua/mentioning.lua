#!lua flags=no-writes
-- mentioning: says which of some workflows have a text in the encoding of their record under a key.
-- KEYS: all, with the names of an empty id, as in begin
-- ARGV: the key, the text, then the workflows
-- returns: for each workflow 1 or 0
-- [CKP-MENTIONING]
--@include keys
local key, text, found = ARGV[1], ARGV[2], {}
for place = 3, #ARGV do
  local position = redis.call('HGET', R .. ARGV[place], key)
  local record = position and redis.call('LINDEX', L .. ARGV[place], position)
  local encoding = record and string.match(record, '^%Z*%z%Z*%z()')
  found[place - 2] = encoding and string.find(record, text, encoding, true) and 1 or 0
end
return found
