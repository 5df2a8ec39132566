#!lua flags=allow-oom
-- watch: notes that somebody waits for the end of a workflow. That end then adds an entry to the stream `ends`, on which the watchers block.
-- KEYS: all
-- ARGV: workflow, for how many milliseconds the note lasts unless `ended_since` renews it
-- returns: 1 if the workflow has ended already; else 0
-- [DUR-RESULT]
--@include keys
--@include records
--@include wakeups
go_home(ARGV[1])
if stored(OUTCOME) or given_up(ARGV[1]) then
  return 1
end
redis.call('SADD', of_partition('watched'), ARGV[1])
redis.call('PEXPIRE', of_partition('watched'), ARGV[2])
return 0
