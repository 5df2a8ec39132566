#!lua flags=no-writes
-- queue_names: names the queues of a partition that have a wakeup.
-- KEYS: all, with the names of an empty id, as in begin
-- returns: the names
-- [CAT-NAMED]
--@include keys
--@include clock
local names = {}
for name, queue in pairs(all_queues()) do
  if redis.call('EXISTS', queue .. 'z', queue .. 'b') > 0 then
    table.insert(names, name)
  end
end
return names
