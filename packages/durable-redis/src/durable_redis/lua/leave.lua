#!lua flags=allow-oom
-- leave: releases a slot, unless it expires by time.
-- KEYS: the slots, as in enter
-- ARGV: the slot, the token
-- returns: 1
-- [PLC-END]
if tonumber(redis.call('ZSCORE', KEYS[1], ARGV[1]) or nil) == -tonumber(ARGV[2]) then
  redis.call('ZREM', KEYS[1], ARGV[1])
end
return 1
