#!lua flags=allow-oom
-- step_aside: lets other workers take the wakeups of a keeper immediately.
-- KEYS: all
-- ARGV: the keeper, 'full' or 'stopped'
-- returns: 1
-- [AFF-ABSENT]
--@include keys
--@include clock
--@include wakeups
--@include keepers
if ARGV[2] == 'full' then
  set_room(ARGV[1], 0)
else
  redis.call('UNLINK', state_key(ARGV[1]))
end
notify()
return 1
