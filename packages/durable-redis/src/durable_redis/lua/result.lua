#!lua flags=no-writes
-- result: says how a workflow ended.
-- KEYS: all
-- ARGV: workflow
-- returns: the outcome with its mark or nil, and the reason why it has failed or nil
-- [DUR-RESULT]
--@include keys
--@include records
--@include wakeups
local outcome = stored(OUTCOME)
if outcome then
  return {outcome, false}
end
go_home(ARGV[1])
return {false, given_up(ARGV[1]) or false}
