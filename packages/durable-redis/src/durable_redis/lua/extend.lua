#!lua flags=allow-oom
-- extend: grants the holder a budget from now.
-- KEYS: all, or those of the workflow and its partition
-- ARGV: workflow, token, budget, lease, marks
-- returns: 1, or 0 when the claim is lost
-- refuses: LOST when a marked record is gone
-- [CKP-EXTEND-GRANT] [CKP-EXTEND-LAPSED] [CKP-HOLD-LOST] [CKP-FOOTING]
--@include keys
--@include clock
--@include records
--@include claims
--@include footing
if has_lost_records(ARGV[2]) then
  return LOST
end
local claim = while_held(C, ARGV[2], 'u', 'w')
if not claim then
  return 0
end
keep(C, ARGV[1], claim, math.max(tonumber(claim[3]), now + tonumber(ARGV[3])), ARGV[4])
return 1
