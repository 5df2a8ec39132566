-- The functions of migration 0015, placed as their first versions are in functions.sql.

CREATE OR REPLACE FUNCTION @schema@.workflow_record_all_v2(calls jsonb) RETURNS SETOF text @owner@ AS $durable$
BEGIN
    RAISE EXCEPTION 'the store has been moved into the Citus layout: restart this program';
END $durable$;

DECLARE
    delegated text[] := '{workflow_load_v2, workflow_record_v2, workflow_renew_v2, workflow_finish_v2, workflow_restart_v2, workflow_end_v2}';
    on_nodes text[] := '{workflow_require_v1}';
    on_coordinator text[] := '{workflow_transact_v2, workflow_record_all_v2, workflow_finish_all_v2, workflow_end_cached_v2}';
    name_ text;
    function_ regprocedure;
BEGIN
    FOREACH name_ IN ARRAY on_nodes || delegated || on_coordinator LOOP
        function_ := ('@literal@.' || name_)::regproc::oid;
        EXECUTE format('ALTER FUNCTION %s SECURITY INVOKER RESET plan_cache_mode', function_);
        IF name_ = ANY (delegated) THEN
            PERFORM create_distributed_function(function_, 'w', colocate_with => '@literal@.workflow_checkpoint');
        ELSIF name_ = ANY (on_nodes) THEN
            PERFORM create_distributed_function(function_);
        END IF;
    END LOOP;
END;
