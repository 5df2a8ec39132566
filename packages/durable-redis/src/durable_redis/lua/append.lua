#!lua
-- append: adds a message to the inbox.
-- KEYS: those of the workflow and its partition
-- ARGV: workflow, marked encoding, the sender's id or this call's nonce, prefixed with 'o' or 'n'
-- returns: the entry's number and its marked encoding
-- refuses: nil when there is no number left below 2^53
-- [CKP-APPEND-KEY] [CKP-APPEND-ABOVE] [CKP-APPEND-ONCE] [CKP-APPEND-REPEAT] [CKP-APPEND-SORTED]
--@include keys
--@include clock
--@include records
local number, found = append(ARGV[1], ARGV[2], ARGV[3])
return number and {number, found}
