#!lua flags=no-writes
-- outlines: returns the first keys of each of some workflows, and a few whole records.
-- KEYS: all, with the names of an empty id, as in begin
-- ARGV: how many first keys, how many keys follow, the keys of the records to return, then the workflows
-- returns: for each workflow a list of its first keys, and a list of those records
--@include keys
local first, last_key, found = tonumber(ARGV[1]), 2 + tonumber(ARGV[2]), {}
for place = last_key + 1, #ARGV do
  local workflow, keys, records = ARGV[place], {}, {}
  for number, record in ipairs(redis.call('LRANGE', L .. workflow, 0, first - 1)) do
    keys[number] = string.match(record, '^%Z*')
  end
  for wanted = 3, last_key do
    local position = redis.call('HGET', R .. workflow, ARGV[wanted])
    records[#records + 1] = position and redis.call('LINDEX', L .. workflow, position) or nil
  end
  found[#found + 1] = {keys, records}
end
return found
