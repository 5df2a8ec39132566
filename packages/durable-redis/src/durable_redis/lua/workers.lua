#!lua flags=no-writes
-- workers: says which workers have sent a heartbeat in any queue, and whose claims there are.
-- KEYS: all, with the names of an empty id, as in begin
-- ARGV: for how long a worker may have been silent
-- returns: the clock, each worker followed by when it last polled, and of each claim the worker, when it expires, its lease and when it was
--   granted
-- [CAT-WORKERS]
--@include keys
--@include clock
local claims = {}
for place, workflow in ipairs(redis.call('ZRANGEBYSCORE', M, int(APART), '+inf')) do
  claims[place] = redis.call('HMGET', C .. workflow, 'o', 'l', 'a', 'g')
end
local polls = {}
for _, queue in pairs(all_queues()) do
  for _, part in ipairs(redis.call('ZRANGEBYSCORE', queue .. 'w', int(now - tonumber(ARGV[1])), '+inf', 'WITHSCORES')) do
    polls[#polls + 1] = part
  end
end
return {clock, polls, claims}
