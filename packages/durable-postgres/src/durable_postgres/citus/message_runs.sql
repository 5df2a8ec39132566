-- The function of migration 0020, placed as its first version is in functions.sql.

DECLARE
    on_nodes text[] := '{workflow_clear_v2}';
    name_ text;
BEGIN
    FOREACH name_ IN ARRAY on_nodes LOOP
        PERFORM create_distributed_function(('@literal@.' || name_)::regproc::oid::regprocedure);
    END LOOP;
END;
