#!lua
-- tag: sets and removes tags as the holder of the claim.
-- KEYS: those of the workflow and its partition
-- ARGV: workflow, token, the changes as in include/tags.lua
-- returns: 1
-- refuses: -1 when the token is not the last one, or there is no claim
-- [TAG-SET]
--@include keys
--@include clock
--@include claims
--@include tags
if not unless_fenced(C, ARGV[2]) then
  return -1
end
change_tags(ARGV[1], ARGV[3])
return 1
