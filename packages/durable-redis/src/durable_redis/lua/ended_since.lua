#!lua flags=no-writes
-- ended_since: names the workflows of a partition that have finished or failed since an instant, in any queue.
-- KEYS: all
-- ARGV: the instant or '', how many names at most
-- returns: the clock, and the names; nil instead of them without an instant, when there are more, and when the clock was set back
-- [DUR-RESULT]
--@include keys
--@include clock
--@include queues
local since, most = ARGV[1], tonumber(ARGV[2])
if since == '' or tonumber(since) > now then
  return {clock, false}
end
local sets, names = {F}, {}
for _, queue in pairs(all_queues()) do
  table.insert(sets, queue .. 'b')
end
for _, set in ipairs(sets) do
  for _, workflow in ipairs(redis.call('ZRANGEBYSCORE', set, since, clock, 'LIMIT', 0, most + 1)) do
    table.insert(names, workflow)
  end
  if #names > most then
    return {clock, false}
  end
end
return {clock, names}
