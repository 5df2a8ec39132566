#!lua
-- begin: marks a tag as being migrated by the caller. The released versions refuse the layout that it writes.
-- KEYS: layout, migration
-- ARGV: the caller's name, the layout, '1' when workflows with a tag of their own are migrated too
-- returns: 1
redis.call('HSET', KEYS[2], 'holder', ARGV[1], 'split', ARGV[3])
redis.call('SET', KEYS[1], ARGV[2])
return 1
