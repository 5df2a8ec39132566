#!lua flags=allow-oom
-- delete: cancel, then discard. A repeat of this call leaves alone what has begun since. [ANY-REPEAT]
-- KEYS: all
-- ARGV: workflow, nonce
-- returns: how many records there were
-- [DUR-DELETE] [DUR-CO-COMMIT]
--@include keys
--@include clock
--@include claims
--@include tags
--@include discard
--@include wakeups
go_home(ARGV[1], true)
local count, repeated = discard(ARGV[1], ARGV[2])
if not repeated then
  cancel(ARGV[1])
  use_callers_queue()
  cancel(ARGV[1])
  redis.call('ZREM', I, ARGV[1])
  redis.call('ZREM', U, ARGV[1])
end
return count
