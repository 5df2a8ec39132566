-- The body of file_and_restart.lua and restart_and_pause.lua, which differ only in their flags.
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
end_iteration(tonumber(ARGV[4]), true)
local others = add_records(workflow, FIRST_RECORD, maker)
release(C, workflow, token, ARGV[6], '')
if ARGV[5] == '' then
  done(workflow, receipt)
else
  wake_at(workflow, receipt, tonumber(ARGV[5]), '1', '0')
end
add_finished(others, maker, claim[3], ARGV[7])
return 1
