#!lua flags=no-writes
-- workers: says which workers have sent a heartbeat, and whose claims there are.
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
return {clock, redis.call('ZRANGEBYSCORE', W, int(now - tonumber(ARGV[1])), '+inf', 'WITHSCORES'), claims}
