-- The functions of migrations 0016 and 0017. In this layout no commit writes for two workflows.

CREATE OR REPLACE FUNCTION @schema@.workflow_any_taken_v1(finished jsonb) RETURNS boolean LANGUAGE plpgsql AS $durable$
BEGIN
    RAISE EXCEPTION 'the store has been moved into the Citus layout: restart this program';
END $durable$;

DECLARE
    on_coordinator text[] := '{workflow_guard_v1, workflow_any_taken_v1, workflow_write_filed_v1, workflow_file_v1,
        workflow_file_and_restart_v1, workflow_deliver_or_start_v2}';
    name_ text;
BEGIN
    FOREACH name_ IN ARRAY on_coordinator LOOP
        EXECUTE format('ALTER FUNCTION %s SECURITY INVOKER RESET plan_cache_mode', ('@literal@.' || name_)::regproc::oid::regprocedure);
    END LOOP;
END;
