-- The functions of migration 0012, placed as in coordinator.sql.

DECLARE
    on_coordinator text[] := '{workflow_reopen_v1}';
    refusing text[] := '{durable_enqueue}';
    name_ text;
BEGIN
    FOREACH name_ IN ARRAY on_coordinator LOOP
        EXECUTE format('ALTER FUNCTION %s SECURITY INVOKER RESET plan_cache_mode', ('@literal@.' || name_)::regproc::oid::regprocedure);
    END LOOP;
END;
