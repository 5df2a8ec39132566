#!lua flags=no-writes
-- holding: says for how long passes still hold their workflows, if they send no further heartbeat.
-- KEYS: their claims
-- ARGV: the token of each
-- returns: for each how many microseconds, or 0
-- [PLC-END] [PLC-FENCED]
--@include clock
--@include claims
local left = {}
for place, c in ipairs(KEYS) do
  local claim = unless_fenced(c, ARGV[place], 'l', 'a')
  left[place] = 0
  if claim and now < tonumber(claim[2]) then
    left[place] = math.min(tonumber(claim[2]) - now, tonumber(claim[3]))
  end
end
return left
