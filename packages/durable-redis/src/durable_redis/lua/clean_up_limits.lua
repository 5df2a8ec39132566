#!lua flags=allow-oom
-- clean_up_limits: removes what is left of the limits of a partition whose slots have all expired.
-- KEYS: as in include/places.lua, with an empty name
-- returns: 1 if there may be more, else 0
-- It picks the limits itself, so their keys are not in KEYS, but they are in the same slot.
--@include clock
--@include places
local MOST = 100 -- so that the server does other things in between
return clean_up_due(MOST) == MOST and 1 or 0
