-- Migrates tables of data format 1, which the first release wrote, around the statement that makes the current schema. Where there are
-- none, it runs only that statement. It is one statement itself, so it is applied whole or not at all.
--
-- SQLSTATEs: DU010 a worker of format 1 may be inside a step, DU011 something has to be changed first.
DO $format1$
DECLARE
    namespace oid;
    has_format1 boolean;
    old_tables oid[];
    old_owner regrole;
    writers text[];       -- the roles that could run workflows
    views text[][];       -- the name of each view of the application, and the statement that points it at the new tables
    attached text[][];    -- the same for indexes, triggers and constraints
    grants text[];
    obstacles text;
    detail text;
    statement text;
    one text[];
    found_ record;
    total bigint;
    copied bigint := 0;
    low text := '';
    high text;
    reported timestamptz := clock_timestamp();
    moment timestamptz;
BEGIN
    PERFORM set_config('lock_timeout', '3s', true), pg_advisory_xact_lock(7041988311);
    PERFORM FROM pg_catalog.pg_namespace LIMIT 0;  -- a session learns of changed tables only when it locks one
    namespace := to_regnamespace('@literal@');
    has_format1 := to_regclass('@literal@.workflow_never') IS NOT NULL AND to_regclass('@literal@.workflow_position') IS NOT NULL;

    IF has_format1 THEN
        -- Lock the tables, and refuse what cannot be migrated.
        IF current_setting('transaction_isolation') <> 'read committed' THEN  -- an older snapshot would miss the last records
            RAISE EXCEPTION 'the migration from data format 1 needs READ COMMITTED' USING ERRCODE = 'DU011',
                HINT = 'Add to psql: -c "SET default_transaction_isolation = ''read committed''" -f -';
        END IF;
        LOCK TABLE @schema@.workflow_queue, @schema@.workflow_claim, @schema@.workflow_checkpoint, @schema@.workflow_guard,
            @schema@.workflow_never, @schema@.workflow_schema IN ACCESS EXCLUSIVE MODE;
        moment := clock_timestamp();
        old_owner := (SELECT relowner FROM pg_class WHERE oid = '@literal@.workflow_checkpoint'::regclass);
        old_tables := ARRAY(
            SELECT coalesce(part.relid, c.oid) FROM pg_class c LEFT JOIN LATERAL pg_partition_tree(c.oid) AS part ON true
            WHERE c.relnamespace = namespace AND c.relname IN (
                'workflow_checkpoint', 'workflow_claim', 'workflow_queue', 'workflow_guard', 'workflow_never', 'workflow_schema'));

        FOR found_ IN @leases@ LOOP
            RAISE EXCEPTION 'a worker of the first release may be running workflow %', quote_literal(found_.workflow)
                USING ERRCODE = 'DU010', HINT = format('Stop those workers. The lease expires at %s UTC.', found_.ends);
        END LOOP;

        total := (SELECT count(*) FROM pg_inherits WHERE inhparent = '@literal@.workflow_checkpoint'::regclass);
        IF total > 0 AND @partitions@ = 0 THEN
            RAISE EXCEPTION 'the tables have % partitions, and this SQL makes none', total
                USING ERRCODE = 'DU011', HINT = format('Print it with `python -m durable_postgres schema NAME %s`.', total);
        END IF;

        FOR found_ IN SELECT p.workflow FROM @schema@.workflow_checkpoint p WHERE p.key = 'life:format' LIMIT 1 LOOP
            RAISE EXCEPTION 'workflow % has a step named ''life:format'', which the migration needs for itself',
                quote_literal(found_.workflow)
                USING ERRCODE = 'DU011', HINT = 'Finish and delete that workflow with the first release.';
        END LOOP;

        -- These would be dropped with the old tables in silence. What else depends on them makes DROP TABLE fail.
        SELECT string_agg(DISTINCT lost.name, ', ') INTO obstacles FROM (
            SELECT pg_describe_object(d.classid, d.objid, 0) FROM pg_depend d
            WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = ANY (old_tables) AND (
                d.classid IN ('pg_policy'::regclass, 'pg_publication_rel'::regclass, 'pg_statistic_ext'::regclass)
                OR d.classid = 'pg_rewrite'::regclass AND d.deptype = 'a')
            UNION ALL
            SELECT pg_describe_object('pg_class'::regclass, a.attrelid, a.attnum) FROM pg_attribute a
            WHERE a.attrelid = ANY (old_tables) AND a.attnum > 0 AND NOT a.attisdropped AND a.attinhcount = 0 AND a.attname NOT IN (
                'workflow', 'key', 'value', 'seq', 'at', 'once', 'token', 'held', 'until', 'alive', 'seen', 'wanted', 'queue', 'due',
                'look', 'attempt', 'lapses', 'receipt', 'lease', 'newer', 'reason', 'id', 'version')
            UNION ALL
            SELECT 'row security of table ' || c.oid::regclass FROM pg_class c WHERE c.oid = ANY (old_tables) AND c.relrowsecurity
        ) AS lost (name);
        IF obstacles IS NOT NULL THEN
            RAISE EXCEPTION 'the migration cannot keep %', obstacles USING ERRCODE = 'DU011', HINT = 'Drop that first.';
        END IF;

        -- Save what the application has on the tables, while they still have their names.
        views := ARRAY(
            SELECT ARRAY['view ' || v.oid::regclass, format('CREATE OR REPLACE VIEW %s %s AS %s',
                v.oid::regclass, 'WITH (' || array_to_string(v.reloptions, ', ') || ')', pg_get_viewdef(v.oid))]
            FROM pg_class v WHERE v.relkind = 'v' AND v.oid IN (
                SELECT r.ev_class FROM pg_rewrite r JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = r.oid
                WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = ANY (old_tables)));
        attached := ARRAY(
            SELECT ARRAY[saved.name, saved.statement] FROM (
                SELECT 1, 'index ' || c.relname, replace(pg_get_indexdef(c.oid), ' ON ONLY ', ' ON ')
                FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
                WHERE i.indrelid = ANY (old_tables) AND NOT c.relispartition
                    AND c.relname NOT IN ('workflow_checkpoint_once', 'workflow_checkpoint_outcome', 'workflow_queue_look')
                    AND NOT EXISTS (SELECT FROM pg_constraint k WHERE k.conindid = c.oid AND k.contype <> 'f')
                UNION ALL
                SELECT CASE k.contype WHEN 'f' THEN 3 ELSE 2 END, format('constraint %s on %s', k.conname, k.conrelid::regclass),
                    format('ALTER TABLE %s ADD CONSTRAINT %I %s', k.conrelid::regclass, k.conname, pg_get_constraintdef(k.oid))
                FROM pg_constraint k
                WHERE (k.conrelid = ANY (old_tables) OR k.confrelid = ANY (old_tables)) AND k.contype IN ('c', 'f', 'u', 'x')
                    AND k.conislocal AND k.conparentid = 0
                    AND k.conname NOT IN ('workflow_never_id_check', 'workflow_guard_id_fkey')
                UNION ALL
                SELECT 4, 'trigger ' || t.tgname, pg_get_triggerdef(t.oid) || CASE t.tgenabled WHEN 'O' THEN '' ELSE format(
                    '; ALTER TABLE %s %s TRIGGER %I', t.tgrelid::regclass,
                    CASE t.tgenabled WHEN 'D' THEN 'DISABLE' WHEN 'R' THEN 'ENABLE REPLICA' ELSE 'ENABLE ALWAYS' END, t.tgname) END
                FROM pg_trigger t WHERE t.tgrelid = ANY (old_tables) AND NOT t.tgisinternal AND t.tgparentid = 0
            ) AS saved (turn, name, statement) ORDER BY saved.turn);
        -- Partitions are left out, because the new tables may have others, and so is what the new schema lacks.
        grants := ARRAY(
            SELECT format('GRANT %s %s ON %s TO %s %s', acl.privilege_type, '(' || quote_ident(held.attname) || ')',
                c.oid::regclass, CASE acl.grantee WHEN 0 THEN 'PUBLIC' ELSE acl.grantee::regrole::text END,
                CASE WHEN acl.is_grantable THEN 'WITH GRANT OPTION' END)
            FROM pg_class c, LATERAL (
                SELECT NULL::name, c.relacl UNION ALL
                SELECT a.attname, a.attacl FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attname <> 'seq' AND NOT a.attisdropped
            ) AS held (attname, acls), aclexplode(held.acls) AS acl
            WHERE c.oid = ANY (old_tables) AND NOT c.relispartition AND c.relname <> 'workflow_never' AND acl.grantee <> c.relowner);
        writers := ARRAY(
            SELECT DISTINCT CASE acl.grantee WHEN 0 THEN 'PUBLIC' ELSE acl.grantee::regrole::text END
            FROM pg_class c, aclexplode(c.relacl) AS acl
            WHERE c.oid IN ('@literal@.workflow_checkpoint'::regclass, '@literal@.workflow_queue'::regclass)
                AND acl.privilege_type = 'INSERT' AND acl.grantee <> c.relowner);

        -- Free the names. Without its functions, a process of format 1 can write nothing.
        FOR statement IN
            SELECT format('DROP FUNCTION %s', p.oid::regprocedure) FROM pg_proc p WHERE p.pronamespace = namespace AND p.proname ~ (
                '^workflow_(check|record|record_group|append|make_ready|arrive|deliver|look|cancel|discard|claim|keep|release'
                '|next_ready|renew|answer|begin|keep_turn|finish|end|transact|transacted|sweep)_v1$')
            UNION ALL
            SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', k.conrelid::regclass, k.conname) FROM pg_constraint k
            WHERE k.contype = 'f' AND k.confrelid = ANY (old_tables) AND k.conparentid = 0
            UNION ALL
            SELECT format('ALTER TABLE %s RENAME CONSTRAINT %I TO format1_%s', k.conrelid::regclass, k.conname, k.oid)
            FROM pg_constraint k WHERE k.conrelid = ANY (old_tables) AND k.contype IN ('c', 'n') AND k.coninhcount = 0
            UNION ALL
            SELECT format('ALTER INDEX %s RENAME TO format1_%s', i.indexrelid::regclass, i.indexrelid)
            FROM pg_index i WHERE i.indrelid = ANY (old_tables)
        LOOP
            EXECUTE statement;
        END LOOP;
        FOR found_ IN SELECT c.oid::regclass::text AS name, c.relname FROM pg_class c WHERE c.oid = ANY (old_tables) LOOP
            EXECUTE format('ALTER TABLE %s RENAME TO %I', found_.name, 'format1_' || found_.relname);
        END LOOP;
    END IF;

@migration@
    IF has_format1 THEN
        -- The functions run with the rights of their owner, who must stay the same when a superuser migrates.
        FOR found_ IN
            SELECT CASE c.relkind WHEN 'v' THEN 'VIEW' ELSE 'TABLE' END AS kind, coalesce(part.relid, c.oid)::regclass::text AS name
            FROM pg_class c LEFT JOIN LATERAL pg_partition_tree(c.oid) AS part ON true
            WHERE c.relnamespace = namespace AND c.relname IN (@relations@)
            UNION ALL
            SELECT 'FUNCTION', p.oid::regprocedure::text FROM pg_proc p WHERE p.pronamespace = namespace AND p.proname IN (@functions@)
        LOOP
            EXECUTE format('ALTER %s %s OWNER TO %s', found_.kind, found_.name, old_owner);
            IF cardinality(writers) > 0 THEN
                EXECUTE format('GRANT %s %s TO %s', CASE found_.kind WHEN 'FUNCTION' THEN 'EXECUTE ON FUNCTION' ELSE 'SELECT ON' END,
                    found_.name, array_to_string(writers, ', '));
            END IF;
        END LOOP;
        FOREACH statement IN ARRAY grants LOOP
            EXECUTE statement;
        END LOOP;

        -- Copy each history in order, and mark its end: before the mark, sleeps, clocks and reads have their plain names. Each part
        -- is a range of the old primary key, which the planner must not read by a scan of the whole table.
        total := (SELECT count(*) FROM @schema@.format1_workflow_checkpoint);
        PERFORM set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true);
        LOOP
            SELECT max(part.workflow) INTO high FROM (
                SELECT p.workflow FROM @schema@.format1_workflow_checkpoint p WHERE p.workflow > low ORDER BY p.workflow LIMIT @part@
            ) AS part;
            EXIT WHEN high IS NULL;
            WITH records AS (
                INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, once)
                SELECT p.workflow, p.key, p.value, row_number() OVER (PARTITION BY p.workflow ORDER BY p.seq), p.at, p.once
                FROM @schema@.format1_workflow_checkpoint p WHERE p.workflow > low AND p.workflow <= high
                RETURNING workflow, key, at
            ), histories AS (
                SELECT r.workflow, count(*) AS size, max(r.at) AS last, bool_or(r.key = 'outcome:') AS has_ended
                FROM records r GROUP BY r.workflow
            ), marks AS (
                INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at)
                SELECT h.workflow, 'life:format', '1', h.size + 1, h.last FROM histories h
            ), waiting AS (
                INSERT INTO @schema@.workflow_waiting (workflow) SELECT h.workflow FROM histories h WHERE NOT h.has_ended
                    AND (SELECT true FROM @schema@.format1_workflow_queue q WHERE q.workflow = h.workflow LIMIT 1) IS NULL
            )
            SELECT copied + sum(h.size) INTO copied FROM histories h;
            low := high;
            IF clock_timestamp() - reported >= interval '@progress@ seconds' THEN
                reported := clock_timestamp();
                RAISE INFO '% of % records', copied, total;
            END IF;
        END LOOP;
        SET LOCAL enable_seqscan TO DEFAULT;

        -- Format 1 has no time for the end of a pass: the nearest is its last heartbeat. It has a reason only for a permanent failure,
        -- and a workflow needs one to be listed as retrying.
        INSERT INTO @schema@.workflow_claim (workflow, token, held, moved, until, alive, seen, wanted, reason, trace, failed)
        SELECT c.workflow, c.token, c.held, c.seen, c.until, c.alive, c.seen, c.wanted, f.reason,
            CASE WHEN f.reason IS NOT NULL THEN '' END, CASE WHEN f.reason IS NOT NULL THEN c.seen END
        FROM @schema@.format1_workflow_claim c LEFT JOIN LATERAL (
            SELECT coalesce(q.reason, format('attempt %s failed; data format 1 did not keep the reason', q.attempt - 1)) AS reason
            FROM @schema@.format1_workflow_queue q WHERE q.workflow = c.workflow AND (q.reason IS NOT NULL OR q.attempt > q.lapses + 1)
            ORDER BY q.reason IS NULL LIMIT 1
        ) AS f ON true;

        -- Format 1 has the end of a lease, and format 2 its start and length. The `due` of a failure is when it happened.
        INSERT INTO @schema@.workflow_queue (workflow, queue, due, attempt, lapses, newer, look, receipt, seen, lease, reason)
        SELECT q.workflow, q.queue, CASE WHEN q.reason IS NULL THEN q.due ELSE coalesce(c.seen, least(q.due, moment)) END,
            q.attempt, q.lapses, q.newer, q.lease, q.receipt, q.lease - taken.length, taken.length, q.reason
        FROM @schema@.format1_workflow_queue q LEFT JOIN @schema@.format1_workflow_claim c ON c.workflow = q.workflow
        LEFT JOIN LATERAL (
            SELECT make_interval(secs => greatest(extract(epoch FROM q.lease - moment), 0)) AS length WHERE q.receipt IS NOT NULL
        ) AS taken ON true;
        ANALYZE @schema@.workflow_checkpoint, @schema@.workflow_claim, @schema@.workflow_queue, @schema@.workflow_waiting;

        -- Move the application's objects to the new tables, and drop the old ones.
        FOREACH one SLICE 1 IN ARRAY ARRAY[ARRAY['', '']] || views || attached LOOP
            BEGIN
                EXECUTE one[2];
            EXCEPTION WHEN syntax_error_or_access_rule_violation OR integrity_constraint_violation OR feature_not_supported THEN
                obstacles := concat_ws(', ', obstacles, format('%s (%s)', one[1], SQLERRM));
            END;
        END LOOP;
        IF obstacles IS NULL THEN
            BEGIN
                EXECUTE format('DROP TABLE %s', array_to_string(old_tables::regclass[], ', '));
                DROP SEQUENCE @schema@.workflow_number, @schema@.workflow_position;
            EXCEPTION WHEN dependent_objects_still_exist THEN
                GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
                obstacles := format('what depends on its tables (%s)', replace(replace(detail, 'format1_', ''), E'\n', '; '));
            END;
        END IF;
        IF obstacles IS NOT NULL THEN
            RAISE EXCEPTION 'the migration cannot keep %', obstacles USING ERRCODE = 'DU011', HINT = 'Change or drop that first.';
        END IF;
    END IF;
END $format1$;
