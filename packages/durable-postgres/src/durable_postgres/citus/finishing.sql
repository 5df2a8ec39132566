-- The function of migration 0022. The store does not call it in this layout, where no commit writes for two workflows.

CREATE OR REPLACE FUNCTION @schema@.workflow_finish_with_v1(calls jsonb) RETURNS SETOF boolean @owner@ AS $durable$
BEGIN
    RAISE EXCEPTION 'the store has been moved into the Citus layout: restart this program';
END $durable$;

DECLARE
    on_coordinator text[] := '{workflow_finish_with_v1}';
    name_ text;
BEGIN
    FOREACH name_ IN ARRAY on_coordinator LOOP
        EXECUTE format('ALTER FUNCTION %s SECURITY INVOKER RESET plan_cache_mode', ('@literal@.' || name_)::regproc::oid::regprocedure);
    END LOOP;
END;
