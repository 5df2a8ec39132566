-- What every store on a Citus coordinator has, distributed or not.

IF to_regclass('@literal@.workflow_anchor') IS NULL THEN
    CREATE TABLE @schema@.workflow_anchor (unused integer);
    COMMENT ON TABLE @schema@.workflow_anchor IS 'Always empty, and its column is unused. To delete from it makes a commit on several nodes atomic.';
END IF;
IF NOT EXISTS (SELECT FROM pg_dist_partition WHERE logicalrelid = '@literal@.workflow_anchor'::regclass) THEN
    PERFORM citus_add_local_table_to_metadata('@literal@.workflow_anchor');
END IF;

-- Citus commits an ordinary table of the coordinator and one shard one after the other, so a crash can keep only the shard's rows. A write to
-- a table of the coordinator that is in its metadata makes that a two-phase commit.
-- The function stays off the worker nodes: there, a GRANT on it would fail for a schema name that needs quotes.
PERFORM set_config('citus.enable_ddl_propagation', 'off', true);
CREATE OR REPLACE FUNCTION @schema@.workflow_anchor_v1() RETURNS text LANGUAGE plpgsql AS $durable$
BEGIN
    DELETE FROM @schema@.workflow_anchor;
    RETURN '';
END $durable$;
PERFORM set_config('citus.enable_ddl_propagation', 'on', true);
