#!lua
-- privileges: tries the commands that only a migration needs. Redis does not undo, so none may be refused in the middle of a script.
-- KEYS: two keys that are not in use
-- returns: 1
redis.call('HSCAN', KEYS[1], 0)
redis.call('ZSCAN', KEYS[1], 0)
redis.call('PTTL', KEYS[1])
redis.call('SET', KEYS[1], '', 'PX', 60000)
redis.call('RENAME', KEYS[1], KEYS[2])
redis.call('UNLINK', KEYS[2])
return 1
