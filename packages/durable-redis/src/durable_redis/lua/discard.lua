#!lua flags=allow-oom
-- discard: deletes every record.
-- KEYS: all, or those of the workflow and its partition
-- ARGV: workflow, nonce
-- returns: how many records there were
-- [CKP-DISCARD-ALL] [CKP-DISCARD-FENCE] [CKP-DISCARD-FREE] [CKP-DISCARD-UNKNOWN]
--@include keys
--@include clock
--@include claims
--@include tags
--@include discard
local count, repeated = discard(ARGV[1], ARGV[2])
if not repeated and not (Z and redis.call('ZSCORE', Z, ARGV[1])) then
  redis.call('ZREM', I, ARGV[1])
  redis.call('ZREM', U, ARGV[1])
end
return count
