-- The functions that have to differ on Citus, and where each function runs. The migrations describe those that are replaced here.
--
-- Citus delegates a call to the node of its workflow if the call is a whole transaction. Inside a transaction block it runs on the coordinator.

-- When Citus rewrites a table, as in `alter_distributed_table`, it drops the functions that return rows of a view. They are created again here.
@dropped@
-- ---------------------------------------------------------------------------------------------------------------------------------------- locks

-- An advisory lock exists on one node. These take it on the workflow's, whether or not the call was delegated. The DELETE finds no row: like
-- every write, it keeps the shard from moving until the commit.
CREATE OR REPLACE FUNCTION @schema@.workflow_lock_v1(w text) RETURNS void LANGUAGE plpgsql AS $durable$
DECLARE
    patience text := current_setting('lock_timeout');
BEGIN
    DELETE FROM @schema@.workflow_guard g WHERE g.workflow = w AND g.id = 0;
    PERFORM set_config('lock_timeout', patience, true), pg_advisory_xact_lock(hashtextextended(w, @lock@)), count(*)
    FROM @schema@.workflow_guard g WHERE g.workflow = w AND g.id = 0;
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_try_lock_v1(w text) RETURNS boolean LANGUAGE plpgsql AS $durable$
DECLARE
    is_locked boolean;
    unused bigint;
BEGIN
    DELETE FROM @schema@.workflow_guard g WHERE g.workflow = w AND g.id = 0;
    SELECT pg_try_advisory_xact_lock(hashtextextended(w, @lock@)), count(*) INTO is_locked, unused
    FROM @schema@.workflow_guard g WHERE g.workflow = w AND g.id = 0;
    RETURN is_locked;
END $durable$;

-- ------------------------------------------------------------------------------------------------------------- transactions of the application

-- Runs just before the commit of a transaction that the store shares with the application. It refuses the commit of an effect as the guard
-- would, whose error Citus does not pass on. And it makes the commit atomic if an ordinary table of the coordinator was written.
CREATE OR REPLACE FUNCTION @schema@.workflow_committing_v1() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $durable$
BEGIN
    IF current_setting('durable.effect', true) <> '' THEN
        RAISE foreign_key_violation USING MESSAGE = 'an effect must not commit its transaction', TABLE = 'workflow_guard';
    END IF;
    IF txid_current_if_assigned() IS NULL THEN
        RETURN;
    END IF;
    -- A sequence also gives the transaction an id.
    PERFORM FROM pg_locks l JOIN pg_class c ON c.oid = l.relation
    WHERE l.pid = pg_backend_pid() AND l.mode NOT IN ('AccessShareLock', 'RowShareLock') AND c.relkind = 'r' AND c.relpersistence <> 't'
        AND NOT EXISTS (SELECT FROM pg_dist_partition d WHERE d.logicalrelid = c.oid);
    IF FOUND THEN
        PERFORM @schema@.workflow_anchor_v1();
    END IF;
END $durable$;

-- The query of a cursor WITH HOLD runs at the commit. Unlike a deferred trigger, it needs no write on the coordinator.
CREATE OR REPLACE FUNCTION @schema@.workflow_watch_commit_v1() RETURNS text LANGUAGE plpgsql AS $durable$
DECLARE
    name_ text := 'durable_commit_@lock@';
    declared timestamptz := (SELECT c.creation_time FROM pg_cursors c WHERE c.name = name_);
BEGIN
    IF declared >= now() THEN
        RETURN '';
    ELSIF declared IS NOT NULL THEN  -- by an earlier transaction of this session
        EXECUTE format('CLOSE %I', name_);
    END IF;
    EXECUTE format('DECLARE %I CURSOR WITH HOLD FOR SELECT %s.workflow_committing_v1()', name_, '@literal@');
    RETURN '';
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_check_v1(alone boolean) RETURNS text LANGUAGE sql AS $durable$
    SELECT CASE WHEN current_setting('transaction_isolation') <> 'read committed' THEN @schema@.workflow_refuse_v1()
        WHEN alone THEN set_config('lock_timeout', '50ms', true) ELSE @schema@.workflow_watch_commit_v1() END $durable$;

-- Make the commit fail if it needs two phases: Postgres does not prepare a transaction that has sent a notification.
CREATE OR REPLACE FUNCTION @schema@.workflow_pin_v1(w text) RETURNS void LANGUAGE plpgsql AS $durable$
BEGIN
    PERFORM pg_notify('durable_single_node', ''), count(*) FROM @schema@.workflow_guard g WHERE g.workflow = w AND g.id = 0;
END $durable$;

-- The guard's id is random, and kept in a setting that ends with the transaction.
CREATE OR REPLACE FUNCTION @schema@.workflow_transact_v1(w text, t bigint, k text) RETURNS text @owner@ AS $durable$
DECLARE
    stored text := @schema@.workflow_check_v1(false);
    guard bigint := hashtextextended(gen_random_uuid()::text, 0) & 9223372036854775807 | 1;
    moment timestamptz := clock_timestamp();
BEGIN
    SELECT (SELECT p.value FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = k) INTO stored
    FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t;
    IF NOT FOUND THEN
        RETURN '!';
    ELSIF stored IS NULL THEN
        INSERT INTO @schema@.workflow_guard (workflow, id) VALUES (w, guard);
        PERFORM set_config('durable.effect', guard::text, true);
        RETURN '+' || current_setting('role');
    END IF;
    UPDATE @schema@.workflow_claim c SET seen = moment WHERE c.workflow = w AND c.token = t AND c.held AND moment - c.seen >= c.alive / 3;
    RETURN ':' || stored;
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_transacted_v1(w text, t bigint, k text, val text, took_ interval) RETURNS void @owner@ AS $durable$
DECLARE
    guard bigint := nullif(current_setting('durable.effect', true), '');
    state text;
BEGIN
    DELETE FROM @schema@.workflow_guard g WHERE g.workflow = w AND g.id = guard;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'the effect ended its transaction' USING ERRCODE = 'DU003';
    END IF;
    PERFORM set_config('durable.effect', '', true), set_config('lock_timeout', '10s', true), @schema@.workflow_check_v1(false);
    PERFORM @schema@.workflow_lock_v1(w);
    PERFORM 1 FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR UPDATE;  -- waits for joined transactions
    state := @schema@.workflow_record_v1(w, t, k, val, took_, true);
    IF state IS NOT NULL THEN
        RAISE EXCEPTION 'the effect is undone' USING ERRCODE = CASE state WHEN '!' THEN 'DU002' ELSE 'DU004' END;
    END IF;
END $durable$;

-- ----------------------------------------------------------------------------------------------------------------------------- taking workflows

-- The first half of `workflow_begin_v2`: what may be taken, from all shards and without locks. `is_cut` says that more may be due than the
-- `most` of each kind. `urgent` are the wakeups to be moved ahead first, and `next_due` is when to look again.
CREATE OR REPLACE FUNCTION @schema@.workflow_due_v1(
    q text, most integer, worker_ text, asks boolean,
    OUT workflows text[], OUT is_cut boolean, OUT urgent text[], OUT at timestamptz, OUT next_due timestamptz
) @owner@ SET citus.max_adaptive_executor_pool_size = 1 AS $durable$
DECLARE
    leases integer := 0;
    last_renewal timestamptz;
    set_back text[] := '{}';
    free text[] := '{}';
    one record;
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    at := clock_timestamp();
    workflows := '{}';
    is_cut := false;
    urgent := '{}';
    IF asks THEN
        PERFORM @schema@.workflow_seen_v1(worker_);
        INSERT INTO @schema@.workflow_asked (queue, at) VALUES (q, at) ON CONFLICT (queue) DO UPDATE SET at = excluded.at;
    END IF;
    IF EXISTS (SELECT FROM @schema@.workflow_paused x WHERE x.queue = q) THEN
        RETURN;
    END IF;
    PERFORM @schema@.workflow_restore_ranks_v1(q, '-infinity', at);
    FOR one IN SELECT x.workflow FROM @schema@.workflow_priority x WHERE x.queue = q AND x.due <= at ORDER BY x.due LIMIT 1000 LOOP
        urgent := urgent || one.workflow;
    END LOOP;
    -- Each query is a statement on every shard. They cannot be one: without its own LIMIT, a node may read all wakeups.
    FOR one IN SELECT x.workflow, x.look, x.lease FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look IS NOT NULL ORDER BY x.look LIMIT most LOOP
        leases := leases + 1;
        last_renewal := one.look - one.lease;
        IF one.look <= at THEN
            workflows := workflows || one.workflow;
        ELSE
            next_due := least(next_due, one.look);
        END IF;
    END LOOP;
    IF leases = most THEN  -- the last lease may not be among them
        SELECT x.look - x.lease INTO last_renewal FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look IS NOT NULL ORDER BY x.look DESC LIMIT 1;
    END IF;
    IF last_renewal > at + interval '1 second' THEN  -- the clock was set back [CKP-CLAIM-BACK]
        set_back := ARRAY(SELECT x.workflow FROM @schema@.workflow_queue x
            WHERE x.queue = q AND x.look > at + x.lease + interval '1 second' LIMIT most);
    END IF;
    FOR one IN SELECT x.workflow, x.due FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look IS NULL AND x.reason IS NULL ORDER BY x.due LIMIT most LOOP
        IF one.due <= at THEN
            free := free || one.workflow;
        ELSE
            next_due := least(next_due, one.due);
        END IF;
    END LOOP;
    is_cut := most IN (cardinality(set_back), cardinality(workflows), cardinality(free));
    workflows := set_back || workflows || free;
END $durable$;

-- Move the wakeup of one of the `urgent` ahead. [STA-AHEAD]
CREATE OR REPLACE FUNCTION @schema@.workflow_urge_v1(w text, q text) RETURNS void @owner@ AS $durable$
DECLARE
    due_ timestamptz;
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    SELECT x.due INTO due_ FROM @schema@.workflow_priority x WHERE x.workflow = w AND x.queue = q;
    IF due_ <= clock_timestamp() THEN
        PERFORM @schema@.workflow_promote_v1(w, q, due_);
    END IF;
END $durable$;

-- The second half: take one workflow if it can still run. `token` is NULL if not. `again` is when to look at it next, if ever.
-- The instants are in UTC, because a session's own zone could push them out of Python's range.
CREATE OR REPLACE FUNCTION @schema@.workflow_take_v1(
    w text, q text, lease_ interval, budget interval, room integer, worker_ text,
    OUT token bigint, OUT at timestamp, OUT attempt bigint, OUT lapses bigint, OUT due timestamp, OUT again timestamp, OUT keys text[], OUT vals text[]
) @owner@ AS $durable$
DECLARE
    moment timestamptz := clock_timestamp();
    r @schema@.workflow_queue;
    claim record;
    ends timestamptz;
    lapsed integer;
    size_ bigint;
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    IF EXISTS (SELECT FROM @schema@.workflow_paused x WHERE x.queue = q) THEN
        RETURN;
    END IF;
    SELECT * INTO r FROM @schema@.workflow_queue x WHERE x.workflow = w AND x.queue = q AND x.reason IS NULL FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        SELECT coalesce(x.look, x.due) INTO ends FROM @schema@.workflow_queue x WHERE x.workflow = w AND x.queue = q AND x.reason IS NULL;
        again := ends AT TIME ZONE 'UTC';
        RETURN;
    ELSIF r.look > moment + r.lease + interval '1 second' THEN  -- the clock was set back: the lease counts from now
        r.look := moment + r.lease;
        UPDATE @schema@.workflow_queue x SET look = r.look, seen = least(x.seen, moment) WHERE x.workflow = w AND x.queue = q;
    END IF;
    again := coalesce(r.look, r.due) AT TIME ZONE 'UTC';
    IF coalesce(r.look, r.due) > moment THEN
        RETURN;
    ELSIF budget IS NOT NULL AND EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:') THEN
        DELETE FROM @schema@.workflow_queue x WHERE x.workflow = w AND x.queue = q;
        again := NULL;
        RETURN;
    ELSIF r.receipt IS NOT NULL AND moment < r.seen + r.lease THEN
        ends := r.seen + r.lease;
    ELSIF budget IS NULL THEN
        ends := @schema@.workflow_held_until_v1(w, r.receipt);
        IF ends IS NULL OR ends <= moment THEN
            token := greatest(r.receipt + 1, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint);
        END IF;
    ELSIF @schema@.workflow_try_lock_v1(w) THEN
        claim := @schema@.workflow_claim_v1(w, budget, lease_, worker_);
        token := claim.token;
        moment := claim.at;
        ends := claim.ends;
        IF token IS NULL THEN
            UPDATE @schema@.workflow_claim c SET wanted = true WHERE c.workflow = w AND c.token IS DISTINCT FROM r.receipt AND NOT c.wanted;
        END IF;
    ELSE
        RETURN;
    END IF;
    IF token IS NULL THEN
        r.lease := CASE WHEN r.receipt IS NULL THEN ends - moment ELSE r.lease END;
        UPDATE @schema@.workflow_queue x SET look = ends, lease = r.lease WHERE x.workflow = w AND x.queue = q;
        again := ends AT TIME ZONE 'UTC';
        RETURN;
    END IF;
    lapsed := CASE WHEN r.receipt IS NULL THEN 0 ELSE 1 END;
    ends := moment + lease_;
    UPDATE @schema@.workflow_queue x SET due = ends, look = ends, seen = moment, lease = lease_, newer = false,
        attempt = x.attempt + lapsed, lapses = x.lapses + lapsed, receipt = token
    WHERE x.workflow = w AND x.queue = q;
    attempt := r.attempt + lapsed;
    lapses := r.lapses + lapsed;
    at := moment AT TIME ZONE 'UTC';
    due := r.due AT TIME ZONE 'UTC';
    again := ends AT TIME ZONE 'UTC';
    -- The size comes first: the server knows it without reading large values.
    SELECT coalesce(sum(100 + octet_length(c.value)), 0) INTO size_
    FROM (SELECT p.value FROM @schema@.workflow_checkpoint p WHERE p.workflow = w LIMIT room / 100 + 1) c;
    IF size_ <= room THEN
        SELECT coalesce(array_agg(p.key ORDER BY p.position), '{}'), array_agg(p.value ORDER BY p.position) INTO keys, vals
        FROM @schema@.workflow_checkpoint p WHERE p.workflow = w;
    END IF;
END $durable$;

-- The lock waits, on every node, for the takers that have seen the queue running.
CREATE OR REPLACE FUNCTION @schema@.workflow_pause_v1(q text, paused boolean) RETURNS void @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true), set_config('lock_timeout', '1s', true);
    LOCK TABLE @schema@.workflow_paused IN ACCESS EXCLUSIVE MODE;
    IF paused THEN
        INSERT INTO @schema@.workflow_paused (queue) VALUES (q) ON CONFLICT DO NOTHING;
    ELSE
        DELETE FROM @schema@.workflow_paused x WHERE x.queue = q;
    END IF;
END $durable$;

-- These commit for many workflows. Only a program that opened the store before it was distributed calls them.
CREATE OR REPLACE FUNCTION @schema@.workflow_begin_v2(
    q text, lease_ interval, budget interval, most integer, room integer, worker_ text, asks boolean
) RETURNS TABLE (
    workflow text, token bigint, at timestamptz, attempt bigint, lapses bigint, due timestamptz, more boolean, keys text[], vals text[]
) @owner@ AS $durable$
BEGIN
    RAISE EXCEPTION 'the store has been moved into the Citus layout: restart this program';
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_add_all_v1(calls jsonb) RETURNS TABLE (key text, stored text, state text, waits jsonb) @owner@
AS $durable$
BEGIN
    RAISE EXCEPTION 'the store has been moved into the Citus layout: restart this program';
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_begin_v3(
    q text, lease_ interval, budget interval, most integer, room integer, worker_ text, asks boolean, resume_ timestamptz, since timestamptz
) RETURNS TABLE (
    workflow text, token bigint, at timestamptz, attempt bigint, lapses bigint, due timestamptz, more boolean, keys text[], vals text[],
    resume timestamptz
) @owner@ AS $durable$
BEGIN
    RAISE EXCEPTION 'the store has been moved into the Citus layout: restart this program';
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_finish_all_v1(calls jsonb) RETURNS TABLE (stored text, met boolean) @owner@ AS $durable$
BEGIN
    RAISE EXCEPTION 'the store has been moved into the Citus layout: restart this program';
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_record_all_v1(calls jsonb) RETURNS SETOF text @owner@ AS $durable$
BEGIN
    RAISE EXCEPTION 'the store has been moved into the Citus layout: restart this program';
END $durable$;

-- ------------------------------------------------------------------------------------------------------------------------------------- sweeping

-- It discards nothing: the caller gives each workflow to `workflow_expire_v1`.
CREATE OR REPLACE FUNCTION @schema@.workflow_sweep_v1(before timestamptz, after_at timestamptz, after_workflow text, most integer)
RETURNS TABLE (at timestamptz, workflow text, swept boolean) @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    DELETE FROM @schema@.workflow_places p WHERE p.ends <= clock_timestamp() AND after_workflow = '';
    RETURN QUERY SELECT p.at, p.workflow, false FROM @schema@.workflow_checkpoint p
    WHERE p.key = 'outcome:' AND p.position > 0 AND (p.at, p.workflow) > (after_at, after_workflow) AND p.at < before
    ORDER BY p.at, p.workflow LIMIT most;
END $durable$;

-- Discard a workflow that finished before an instant, unless somebody uses it. Gives whether it is gone. [CAT-SWEEP]
CREATE OR REPLACE FUNCTION @schema@.workflow_expire_v1(w text, before timestamptz) RETURNS boolean @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    IF NOT @schema@.workflow_try_lock_v1(w) THEN
        RETURN false;
    END IF;
    PERFORM 1 FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR UPDATE SKIP LOCKED;
    IF NOT FOUND OR NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:' AND p.at < before)
        OR EXISTS (SELECT FROM @schema@.workflow_queue r WHERE r.workflow = w)
        OR EXISTS (SELECT FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.held AND clock_timestamp() < least(c.seen + c.alive, c.until))
    THEN
        RETURN false;
    END IF;
    PERFORM @schema@.workflow_discard_v1(w, NULL, true);
    RETURN true;
END $durable$;

-- -------------------------------------------------------------------------------------------------------------------------------------- reading

-- From the tables, because Citus does not pass a grant on a view on to the nodes.
CREATE OR REPLACE FUNCTION @schema@.workflow_state_v1(w text) RETURNS TABLE (state text, waiting jsonb) LANGUAGE plpgsql STABLE AS $durable$
DECLARE
    claim @schema@.workflow_claim;
    r @schema@.workflow_queue;
BEGIN
    SELECT * INTO claim FROM @schema@.workflow_claim c WHERE c.workflow = w;
    SELECT * INTO r FROM @schema@.workflow_queue x WHERE x.workflow = w ORDER BY x.reason IS NULL, x.queue LIMIT 1;
    waiting := claim.waiting;
    state := CASE WHEN r.reason IS NOT NULL THEN 'failed'
        WHEN claim.held AND now() < least(claim.seen + claim.alive, claim.until) OR now() < r.seen + r.lease THEN 'running'
        WHEN r.due <= now() THEN 'due'
        WHEN r.due > now() THEN CASE WHEN claim.reason IS NULL THEN 'sleeping' ELSE 'retrying' END END;
    IF EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:') THEN
        state := 'finished';
    ELSIF state IS NULL THEN
        SELECT 'waiting' INTO state FROM @schema@.workflow_waiting x WHERE x.workflow = w;
    END IF;
    IF state IS NOT NULL THEN
        RETURN NEXT;
    END IF;
END $durable$;

-- The lapses of a listed workflow. Citus cannot join a table to the rows of a function.
CREATE OR REPLACE FUNCTION @schema@.workflow_lapses_v1(w text, q text, state_ text) RETURNS bigint LANGUAGE plpgsql STABLE AS $durable$
BEGIN
    IF state_ IN ('finished', 'waiting') THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT r.lapses + (r.receipt IS NOT NULL AND state_ <> 'running')::integer FROM @schema@.workflow_queue r
        WHERE r.workflow = w AND r.queue = q);
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_tagged_v1(ids text[], name_ text, value_ text) RETURNS text[] LANGUAGE plpgsql STABLE AS $durable$
BEGIN
    RETURN ARRAY(SELECT x.workflow FROM @schema@.workflow_tag x WHERE x.workflow = ANY (ids) AND x.name = name_ AND x.value = value_);
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_changed_v1(probes jsonb) RETURNS SETOF integer LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET jit = off AS $durable$
DECLARE
    awaited text[] := ARRAY(SELECT probe ->> 0 FROM jsonb_array_elements(probes) AS probe WHERE probe ->> 1 IS NULL);
    ended text[];
    w text;
    after_ bigint;
    place_ integer;
BEGIN
    ended := ARRAY(SELECT p.workflow FROM @schema@.workflow_checkpoint p WHERE p.workflow = ANY (awaited) AND p.key = 'outcome:'
        UNION ALL SELECT r.workflow FROM @schema@.workflow_queue r WHERE r.workflow = ANY (awaited) AND r.reason IS NOT NULL);
    FOR w, after_, place_ IN SELECT x.probe ->> 0, x.probe ->> 1, x.place - 1 FROM jsonb_array_elements(probes) WITH ORDINALITY AS x (probe, place) LOOP
        IF after_ IS NULL THEN
            CONTINUE WHEN w <> ALL (ended);
        ELSE
            CONTINUE WHEN NOT EXISTS (SELECT FROM @schema@.workflow_stream s WHERE s.workflow = w AND s.number > after_);
        END IF;
        RETURN NEXT place_;
    END LOOP;
END $durable$;

-- One statement for each state, because Citus would run the subqueries of all branches of a CASE. And it has no WITH RECURSIVE.
CREATE OR REPLACE FUNCTION @schema@.workflow_page_v1(state_ text, after_ text, first_ text, last_ text, most integer)
RETURNS SETOF @schema@.workflow_overview LANGUAGE plpgsql STABLE SET jit = off AS $durable$
DECLARE
    ids text[];
    count_ integer;
BEGIN
    LOOP
        IF state_ = 'failed' THEN
            ids := ARRAY(SELECT q.workflow FROM @schema@.workflow_queue q WHERE q.reason IS NOT NULL
                AND q.workflow > after_ AND q.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most);
        ELSIF state_ = 'retrying' THEN
            ids := ARRAY(SELECT c.workflow FROM @schema@.workflow_claim c WHERE c.reason IS NOT NULL
                AND c.workflow > after_ AND c.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most);
        ELSIF state_ IN ('due', 'sleeping') THEN
            ids := ARRAY(SELECT q.workflow FROM @schema@.workflow_queue q WHERE q.reason IS NULL AND (q.due > now()) = (state_ = 'sleeping')
                AND q.workflow > after_ AND q.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most);
        ELSIF state_ = 'running' THEN
            ids := ARRAY(
                (SELECT c.workflow FROM @schema@.workflow_claim c WHERE c.held AND now() < least(c.seen + c.alive, c.until)
                    AND c.workflow > after_ AND c.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most)
                UNION (SELECT q.workflow FROM @schema@.workflow_queue q WHERE q.look IS NOT NULL
                    AND q.workflow > after_ AND q.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most)
                ORDER BY 1 LIMIT most);
        ELSIF state_ = 'finished' THEN
            ids := ARRAY(SELECT p.workflow FROM @schema@.workflow_checkpoint p WHERE p.key = 'outcome:'
                AND p.workflow > after_ AND p.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most);
        ELSIF state_ = 'waiting' THEN
            ids := ARRAY(SELECT x.workflow FROM @schema@.workflow_waiting x
                WHERE x.workflow > after_ AND x.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most);
        ELSE
            ids := ARRAY(
                (SELECT p.workflow FROM @schema@.workflow_checkpoint p WHERE p.position = 1
                    AND p.workflow > after_ AND p.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most)
                UNION (SELECT DISTINCT q.workflow FROM @schema@.workflow_queue q
                    WHERE q.workflow > after_ AND q.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most)
                UNION (SELECT c.workflow FROM @schema@.workflow_claim c
                    WHERE c.workflow > after_ AND c.workflow BETWEEN first_ AND last_ ORDER BY 1 LIMIT most)
                ORDER BY 1 LIMIT most);
        END IF;
        EXIT WHEN cardinality(ids) = 0;
        RETURN QUERY SELECT * FROM @schema@.workflow_overview o
            WHERE o.workflow = ANY (ids) AND (state_ IS NULL OR o.state = state_) ORDER BY o.workflow LIMIT most;
        GET DIAGNOSTICS count_ = ROW_COUNT;
        EXIT WHEN cardinality(ids) < most OR count_ = most;
        most := most - count_;
        after_ := ids[cardinality(ids)];
    END LOOP;
END $durable$;

-- ---------------------------------------------------------------------------------------------------------------------- where each function runs

DECLARE
    -- Their first argument is the workflow, and Citus sends the call to its node.
    delegated text[] := '{workflow_record_v1, workflow_make_due_v1, workflow_add_v1, workflow_cancel_v1, workflow_discard_v1, workflow_claim_v1,
        workflow_renew_v1, workflow_waits_v1, workflow_keep_v1, workflow_finish_v1, workflow_restart_v1, workflow_end_v1, workflow_publish_v1,
        workflow_tag_v1, workflow_start_v1, workflow_deliver_or_start_v1, workflow_revive_v1, workflow_delete_v1, workflow_load_v1,
        workflow_result_v1, workflow_exists_v1, workflow_take_v1, workflow_urge_v1, workflow_expire_v1}';
    -- The delegated ones call these, so every node has them.
    on_nodes text[] := '{workflow_refuse_v1, workflow_check_v1, workflow_watch_commit_v1, workflow_lock_v1, workflow_try_lock_v1, workflow_state_v1,
        workflow_waiting_v1, workflow_look_v1, workflow_ranked_v1, workflow_promote_v1, workflow_set_tags_v1, workflow_wake_v1, workflow_clear_v1,
        workflow_held_until_v1}';
    -- These read many workflows, use a table of the coordinator, or run in a transaction block.
    on_coordinator text[] := '{workflow_transact_v1, workflow_transacted_v1, workflow_committing_v1, workflow_anchor_v1, workflow_pin_v1,
        workflow_due_v1, workflow_seen_v1, workflow_pause_v1, workflow_begin_v1, workflow_begin_v2, workflow_record_all_v1, workflow_sweep_v1,
        workflow_page_v1, workflow_recent_v1, workflow_find_v1, workflow_tagged_v1, workflow_lapses_v1, workflow_changed_v1, workflow_enter_v1,
        workflow_leave_v1, workflow_lock_slots_v1, workflow_vacancy_v1, workflow_bring_forward_v1, workflow_advance_v1, workflow_acquire_v1,
        workflow_add_all_v1, workflow_finish_all_v1, workflow_vacate_v1}';
    name_ text;
    function_ regprocedure;
BEGIN
    FOREACH name_ IN ARRAY on_nodes || delegated || on_coordinator LOOP
        function_ := ('@literal@.' || name_)::regproc::oid;
        -- One transaction cannot write a shard as two roles, and Citus plans few statements without the values of their parameters.
        IF (SELECT p.prosecdef OR p.proconfig IS NOT NULL FROM pg_proc p WHERE p.oid = function_) THEN
            EXECUTE format('ALTER FUNCTION %s SECURITY INVOKER RESET plan_cache_mode', function_);
        END IF;
        IF name_ = ANY (delegated) THEN
            PERFORM create_distributed_function(function_, 'w', colocate_with => '@literal@.workflow_checkpoint');
        ELSIF name_ = ANY (on_nodes) THEN
            PERFORM create_distributed_function(function_);
        END IF;
    END LOOP;
END;
