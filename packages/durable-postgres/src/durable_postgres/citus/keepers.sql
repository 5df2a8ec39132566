-- The functions of migration 0013. The store gives no hints in this layout, because a pause would then write on two nodes.

CREATE OR REPLACE FUNCTION @schema@.workflow_begin_v4(
    q text, lease_ interval, budget interval, most integer, room integer, worker_ text, asks boolean, resume_ timestamptz, since timestamptz,
    taker text
) RETURNS TABLE (
    workflow text, token bigint, at timestamptz, attempt bigint, lapses bigint, due timestamptz, more boolean, keys text[], vals text[],
    resume timestamptz
) @owner@ AS $durable$
BEGIN
    RAISE EXCEPTION 'the store has been moved into the Citus layout: restart this program';
END $durable$;

DECLARE
    -- These stay on the coordinator, and empty.
    unused_tables text[] := '{workflow_cached, workflow_keeper}';
    on_coordinator text[] := '{workflow_begin_v4, workflow_end_cached_v1, workflow_keeper_of_v1, workflow_tell_workers_v1, workflow_call_keepers_v1,
        workflow_answer_call_v1, workflow_stop_keeping_v1, workflow_expire_cached_v1}';
    name_ text;
BEGIN
    FOREACH name_ IN ARRAY on_coordinator LOOP
        EXECUTE format('ALTER FUNCTION %s SECURITY INVOKER RESET plan_cache_mode', ('@literal@.' || name_)::regproc::oid::regprocedure);
    END LOOP;
END;
