#!lua
-- finish_with: records a step and the outcome, releases, and acknowledges.
-- KEYS: all
-- ARGV: workflow, token, receipt, key, marked encoding, how long the step took, marked outcome, retention in milliseconds or '', marks
-- returns: 1, also when this pass has done so already; 0 when it has changed nothing
-- refuses: nothing
-- [DUR-WITH] [DUR-WITH-DECLINED] [DUR-WITH-REPEAT] [CKP-FOOTING]
--@include keys
--@include clock
--@include records
--@include claims
--@include wakeups
--@include lives
--@include finishing
--@include footing
local workflow, token, key = ARGV[1], ARGV[2], ARGV[4]
if stored(key) or stored(OUTCOME) then -- which also reads the size
  return writer_of(key) == token and writer_of(OUTCOME) == token and 1 or 0
end
local claim = while_held(C, token, 'o')
if not claim or not is_intact() or has_message_after(0) then
  return 0
end
local maker = ' ' .. token .. ' ' .. claim[3]
add(workflow, key, ARGV[5], ARGV[6] .. maker)
add(workflow, OUTCOME, ARGV[7], maker)
end_with_outcome(workflow, token, ARGV[3], ARGV[8])
return 1
