#!lua
-- supply: writes a value from outside any pass.
-- KEYS: those of the workflow and its partition
-- ARGV: workflow, key, marked encoding, number of an inbox key or ''
-- returns: 1, or the stored value with its mark if that differs
-- [CKP-SUPPLY-FREE] [CKP-SUPPLY-ONCE] [CKP-RECORD-STILL]
--@include keys
--@include clock
--@include records
return supply(ARGV[1], ARGV[2], ARGV[3], ARGV[4])
