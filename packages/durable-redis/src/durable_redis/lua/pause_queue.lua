#!lua flags=allow-oom
-- pause_queue: pauses or resumes a queue in one partition.
-- KEYS: all
-- ARGV: name of the queue, '1' to pause it or '' to resume it
-- returns: 1
-- [QUE-PAUSE] [QUE-RESUME]
--@include keys
--@include clock
--@include wakeups
use_queue(of_partition('q:' .. ARGV[1] .. ':z'))
if ARGV[2] == '1' then
  redis.call('HSET', X, PAUSED, '')
  register_queue()
elseif redis.call('HDEL', X, PAUSED) == 1 then
  notify()
end
return 1
