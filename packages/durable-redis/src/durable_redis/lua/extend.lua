#!lua flags=allow-oom
-- extend: grants the holder a budget from now.
-- KEYS: all, or those of the workflow and its partition
-- ARGV: workflow, token, budget, lease
-- returns: 1, or 0 when the claim is lost
-- [CKP-EXTEND-GRANT] [CKP-EXTEND-LAPSED] [CKP-HOLD-LOST]
--@include keys
--@include clock
--@include claims
local claim = while_held(C, ARGV[2], 'u', 'w')
if not claim then
  return 0
end
keep(C, ARGV[1], claim, math.max(tonumber(claim[3]), now + tonumber(ARGV[3])), ARGV[4])
return 1
