#!lua flags=allow-oom
-- lock: takes or renews the lock of a namespace's migration, or releases it.
-- KEYS: the lock
-- ARGV: the caller's name, for how many milliseconds; 0 releases
-- returns: 1, or 0 when somebody else has it
if (redis.call('GET', KEYS[1]) or ARGV[1]) ~= ARGV[1] then
  return 0
end
if ARGV[2] == '0' then
  redis.call('UNLINK', KEYS[1])
else
  redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
end
return 1
