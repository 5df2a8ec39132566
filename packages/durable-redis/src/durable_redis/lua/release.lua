#!lua flags=allow-oom
-- release: takes the claim back.
-- KEYS: all, or those of the workflow and its partition
-- ARGV: workflow, token
-- returns: 1
-- [CKP-RELEASE-FREE] [CKP-RELEASE-FINAL]
--@include keys
--@include clock
--@include records
--@include claims
--@include queues
local workflow = ARGV[1]
release(C, workflow, ARGV[2])
if redis.call('ZSCORE', F, workflow) and scores_in(failure_sets(), {workflow})[1] then
  set_apart(workflow) -- it has got an outcome, and is still among the failures [CAT-COUNTS] [CAT-ENDED]
end
return 1
