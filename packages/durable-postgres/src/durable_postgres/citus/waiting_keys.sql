-- The functions of migration 0012, placed as in functions.sql and coordinator.sql.

DECLARE
    on_nodes text[] := '{workflow_lock_wakeup_v1}';
    -- The migration has replaced these, which gave them their owner's privileges again.
    replaced text[] := '{workflow_deliver_or_start_v1}';
    on_coordinator text[] := '{workflow_reopen_v1}';
    refusing text[] := '{durable_enqueue}';
    name_ text;
BEGIN
    FOREACH name_ IN ARRAY on_nodes || replaced || on_coordinator LOOP
        EXECUTE format('ALTER FUNCTION %s SECURITY INVOKER RESET plan_cache_mode', ('@literal@.' || name_)::regproc::oid::regprocedure);
    END LOOP;
    FOREACH name_ IN ARRAY on_nodes LOOP
        PERFORM create_distributed_function(('@literal@.' || name_)::regproc::oid::regprocedure);
    END LOOP;
END;
