#!lua flags=allow-oom
-- put_back: releases, and requeues with the position and the counts unchanged.
-- KEYS: all
-- ARGV: workflow, token, receipt, due time of the delivery, attempt, lapses
-- returns: 1
-- [QUE-PUT-BACK] [DUR-TURN-FENCED] [DUR-CO-COMMIT]
--@include keys
--@include clock
--@include claims
--@include wakeups
release(C, ARGV[1], ARGV[2])
wake_at(ARGV[1], ARGV[3], math.min(tonumber(ARGV[4]), now), ARGV[5], ARGV[6])
return 1
