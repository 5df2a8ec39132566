#!lua flags=no-writes
-- exist: says which of some workflows the catalog lists.
-- KEYS: all, with the names of an empty id, as in begin
-- ARGV: the workflows
-- returns: for each 1 or 0
-- [CAT-LIST]
--@include keys
--@include clock
local found = {}
for place, workflow in ipairs(ARGV) do
  local is_there = redis.call('EXISTS', L .. workflow) == 1 or redis.call('ZSCORE', Z, workflow) or redis.call('HEXISTS', D, workflow) == 1
    or now < tonumber(redis.call('HGET', C .. workflow, 'l') or '0')
  found[place] = is_there and 1 or 0
end
return found
