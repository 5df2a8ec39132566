#!lua flags=allow-oom
-- ended_since: names the workflows of a partition that have finished or failed since an instant, in any queue. It keeps the keys of
-- watch.lua alive.
-- KEYS: all
-- ARGV: the instant or '', how many names at most, for how many milliseconds those keys last
-- returns: the clock, the last entry of the stream `ends`, and the names; nil instead of them without an instant, when there are more, and when the clock was set back
-- [DUR-RESULT]
--@include keys
--@include clock
local since, most = ARGV[1], tonumber(ARGV[2])
local ends = of_partition('ends')
local last = redis.call('XREVRANGE', ends, '+', '-', 'COUNT', 1)[1]
last = last and last[1] or redis.call('XADD', ends, '*', 'w', '')
redis.call('PEXPIRE', ends, ARGV[3])
redis.call('PEXPIRE', of_partition('watched'), ARGV[3])
if since == '' or tonumber(since) > now then
  return {clock, last, false}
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
    return {clock, last, false}
  end
end
return {clock, last, names}
