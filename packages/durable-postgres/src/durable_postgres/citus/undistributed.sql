-- For a store whose tables stay on the coordinator: each transaction that it shares with the application commits atomically.

IF to_regclass('@literal@.workflow_layout') IS NOT NULL THEN
    RAISE EXCEPTION 'the schema has the Citus layout, and does not need this';
END IF;

CREATE OR REPLACE FUNCTION @schema@.workflow_check_v1(alone boolean) RETURNS text LANGUAGE sql AS $durable$
    SELECT CASE WHEN current_setting('transaction_isolation') <> 'read committed' THEN @schema@.workflow_refuse_v1()
        WHEN alone THEN set_config('lock_timeout', '50ms', true) ELSE @schema@.workflow_anchor_v1() END $durable$;
