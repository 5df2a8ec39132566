#!lua
-- claim: takes a workflow for one pass.
-- KEYS: those of the workflow and its partition
-- ARGV: workflow, nonce, budget, lease, worker
-- returns: the token and when it was granted
-- refuses: nil while another pass holds it, and when a repeat of this call comes after the release
-- [CKP-CLAIM-ONE] [CKP-CLAIM-REFUSED] [CKP-CLAIM-REPEAT] [CKP-CLAIM-KEPT]
--@include keys
--@include clock
--@include claims
local claim = redis.call('HMGET', C, 't', 'l', 'n', 'g', 'a')
if claim[3] == ARGV[2] then
  return claim[2] ~= '0' and {claim[1], claim[4]}
end
if held_until(C, claim[2], claim[5]) then
  return false
end
if claim[1] then -- a finish may have given the records a time to live [CKP-CLAIM-KEPT]
  redis.call('PERSIST', R)
  redis.call('PERSIST', L)
  redis.call('PERSIST', T)
end
return {grant(C, ARGV[1], claim[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5], redis.call('EXISTS', L) == 0), clock}
