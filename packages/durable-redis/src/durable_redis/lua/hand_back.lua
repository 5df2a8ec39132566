#!lua flags=allow-oom
-- hand_back: releases, and requeues with the counts unchanged.
-- KEYS: all
-- ARGV: workflow, token, receipt, delay, attempt, lapses
-- returns: 1
-- [DUR-HAND-BACK] [DUR-TURN-FENCED] [DUR-CO-COMMIT]
--@include keys
--@include clock
--@include claims
--@include wakeups
release(C, ARGV[1], ARGV[2])
local failed = string.find(redis.call('HGET', C, 'p') or '', '^%d+%zf') -- the pass before this one
wake_at(ARGV[1], ARGV[3], now + tonumber(ARGV[4]), ARGV[5], ARGV[6], failed)
return 1
