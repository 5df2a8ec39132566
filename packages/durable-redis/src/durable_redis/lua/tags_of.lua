#!lua flags=no-writes
-- tags_of: gives the tags of a workflow.
-- KEYS: those of the workflow and its partition
-- ARGV: workflow
-- returns: the tags as include/tags.lua keeps them, or ''
-- [TAG-KEPT]
--@include keys
--@include tags
return redis.call('HEXISTS', R, TAGGED) == 1 and redis.call('HGET', tagged, ARGV[1]) or ''
