#!lua flags=allow-oom
-- file_and_restart: begins the workflow again as restart.lua does, adds records as file.lua does, and ends the turn as pause.lua does.
-- KEYS: all
-- ARGV: workflow, token, receipt, number of the last message that was read, due time or '', what the pass leaves, retention in milliseconds or '',
--   the records as in include/filing.lua, of which the first is the input; marks
-- returns: 1, also when this pass has done so already; 0 when one of the other workflows is taken
-- refuses: -1 when the pass is superseded, its turn ended otherwise, or the workflow has an outcome; LOST when a marked record is gone
-- [FIL-RESTART] [FIL-RESTART-REPEAT] [FIL-TAKEN] [FIL-FENCED] [CKP-FOOTING]
--@include keys
--@include clock
--@include records
--@include claims
--@include wakeups
--@include lives
--@include filing
--@include footing
local workflow, token, receipt, FIRST_RECORD = ARGV[1], ARGV[2], ARGV[3], 8
if has_lost_records(token) then
  return LOST
end
local claim = while_held(C, token, 'o')
if not claim or redis.call('HEXISTS', R, OUTCOME) == 1 then
  return writer_of(INPUT) == token and 1 or -1
elseif is_any_taken(FIRST_RECORD) then
  return 0
end

local maker = ' ' .. token .. ' ' .. claim[3]
end_iteration(tonumber(ARGV[4]))
local others = add_records(workflow, FIRST_RECORD, maker)
release(C, workflow, token, ARGV[6], '')
if ARGV[5] == '' then
  done(workflow, receipt)
else
  wake_at(workflow, receipt, tonumber(ARGV[5]), '1', '0')
end
add_finished(others, maker, claim[3], ARGV[7])
return 1
