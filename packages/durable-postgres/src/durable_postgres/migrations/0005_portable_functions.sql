-- The remaining functions of 0002, written so that they also run on tables that Citus has distributed. What they do is unchanged, and described
-- there. Every later function of one workflow keeps the same rules, and is listed in citus/functions.sql:
--
-- - It takes the workflow's lock through `workflow_lock_v1` or `workflow_try_lock_v1`.
-- - Each statement names the workflow by a variable, in every table that it reads.
-- - An UPDATE or a DELETE has no clock and adds no interval to a column: a variable holds the result.
-- - VALUES has no subquery, and WITH changes no rows.
-- - A statement that reads a table calls no function of the store.

CREATE OR REPLACE FUNCTION @schema@.workflow_waiting_v1(w text) RETURNS void LANGUAGE plpgsql AS $durable$
DECLARE
    unused text;
BEGIN
    unused := @schema@.workflow_lock_v1(w);
    INSERT INTO @schema@.workflow_waiting (workflow) SELECT p.workflow FROM @schema@.workflow_checkpoint p
    WHERE p.workflow = w AND p.position = 1
        AND NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint o WHERE o.workflow = w AND o.key = 'outcome:')
    ON CONFLICT DO NOTHING;
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_record_v1(w text, t bigint, k text, val text, took_ interval, patient boolean) RETURNS text
@owner@ SET lock_timeout = '50ms' AS $durable$
DECLARE
    moment timestamptz;
    maker text;
    is_held boolean;
    seen_ timestamptz;
    window_ interval;
    stored text;
    last integer;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        PERFORM @schema@.workflow_check_v1(true);
    END IF;
    IF NOT @schema@.workflow_try_lock_v1(w) THEN  -- a condition costs the server less than a PERFORM
        IF NOT patient THEN
            RETURN '?';
        END IF;
        PERFORM @schema@.workflow_lock_v1(w);
    END IF;
    moment := clock_timestamp();
    IF t IS NOT NULL THEN
        SELECT c.worker, c.held, c.seen, c.alive INTO maker, is_held, seen_, window_
        FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t;
        IF NOT FOUND THEN
            RETURN '!';
        ELSIF is_held AND seen_ NOT BETWEEN moment - window_ / 3 AND moment THEN
            UPDATE @schema@.workflow_claim c SET seen = moment WHERE c.workflow = w AND c.token = t AND c.held;
        END IF;
    END IF;
    -- Why not ON CONFLICT: each record would write more to the server's log.
    SELECT p.value INTO stored FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = k;
    IF FOUND THEN
        RETURN CASE WHEN stored = val THEN '=' ELSE ':' || stored END;
    END IF;
    SELECT p.position INTO last FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position DESC LIMIT 1;
    INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, token, took, worker)
    VALUES (w, k, val, coalesce(last, 0) + 1, moment, t, took_, maker);
    IF k = 'outcome:' THEN
        DELETE FROM @schema@.workflow_waiting x WHERE x.workflow = w;
    ELSIF last IS NULL THEN
        PERFORM @schema@.workflow_waiting_v1(w);
    END IF;
    RETURN NULL;
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_look_v1(w text, ends timestamptz) RETURNS void LANGUAGE plpgsql AS $durable$
DECLARE
    q text;
BEGIN
    FOR q IN SELECT x.queue FROM @schema@.workflow_queue x
        WHERE x.workflow = w AND x.receipt IS NULL AND x.look > coalesce(ends, '-infinity') FOR NO KEY UPDATE SKIP LOCKED
    LOOP
        UPDATE @schema@.workflow_queue r SET look = ends WHERE r.workflow = w AND r.queue = q;
    END LOOP;
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_claim_v1(
    w text, budget interval, window_ interval, worker_ text, OUT token bigint, OUT at timestamptz, OUT ends timestamptz
) @owner@ AS $durable$
DECLARE
    claim @schema@.workflow_claim;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    unused := @schema@.workflow_lock_v1(w);
    SELECT * INTO claim FROM @schema@.workflow_claim c WHERE c.workflow = w FOR NO KEY UPDATE;
    at := clock_timestamp();
    IF claim.held AND claim.seen > at THEN  -- the clock was set back: what is left counts from now on
        ends := claim.until - (claim.seen - at);
        UPDATE @schema@.workflow_claim c SET until = ends, seen = at WHERE c.workflow = w RETURNING * INTO claim;
    END IF;
    ends := least(claim.seen + claim.alive, claim.until);
    IF claim.held AND at < ends THEN
        RETURN;
    END IF;
    token := greatest(claim.token + 1, (extract(epoch FROM at) * 1000000)::bigint);
    INSERT INTO @schema@.workflow_claim AS c (workflow, token, held, until, alive, seen, wanted, moved, worker)
    VALUES (w, token, true, at + budget, window_, at, false, at, worker_)
    ON CONFLICT (workflow) DO UPDATE SET token = excluded.token, held = true, until = excluded.until, alive = excluded.alive,
        seen = excluded.seen, wanted = false, moved = excluded.moved, worker = excluded.worker;
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_renew_v1(w text, t bigint, budget interval, window_ interval) RETURNS boolean @owner@ AS $durable$
DECLARE
    met boolean;
    moment timestamptz := clock_timestamp();
    until_ timestamptz := moment + budget;
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    UPDATE @schema@.workflow_claim c SET alive = window_, seen = moment, until = greatest(c.until, until_)
    WHERE c.workflow = w AND c.token = t AND c.held AND (budget IS NOT NULL OR moment < c.until) RETURNING c.wanted INTO met;
    IF met THEN
        PERFORM @schema@.workflow_look_v1(w, clock_timestamp() + window_);
    END IF;
    RETURN met IS NOT NULL;
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_keep_v1(w text, q text, receipt_ bigint, lease_ interval) RETURNS void @owner@ AS $durable$
DECLARE
    moment timestamptz := clock_timestamp();
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    UPDATE @schema@.workflow_queue r SET seen = moment, lease = lease_
    WHERE r.workflow = w AND r.queue = q AND r.receipt = receipt_;
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_finish_v1(
    w text, t bigint, q text, receipt_ bigint, val text, seen_ text, OUT stored text, OUT met boolean
) @owner@ AS $durable$
DECLARE
    ended boolean;
    has_unread boolean;
    maker text;
    last integer;
    moment timestamptz;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    DELETE FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q AND r.receipt = receipt_;
    unused := @schema@.workflow_lock_v1(w);
    SELECT p.value INTO stored FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:';
    ended := FOUND;
    moment := clock_timestamp();
    UPDATE @schema@.workflow_claim c SET held = false, waiting = NULL, reason = NULL, trace = NULL, failed = NULL,
        moved = CASE WHEN c.held THEN moment ELSE c.moved END
    WHERE c.workflow = w AND c.token = t AND (c.held OR ended) RETURNING c.wanted, c.worker INTO met, maker;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'fenced' USING ERRCODE = 'DU002';
    END IF;
    IF ended THEN
        stored := nullif(stored, val);
    ELSE
        SELECT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key > seen_ AND p.key < 'inbox;'),
            (SELECT p.position FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position DESC LIMIT 1)
        INTO has_unread, last;
        IF has_unread THEN
            RAISE EXCEPTION 'a message is unread' USING ERRCODE = 'DU006';
        END IF;
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, token, worker)
        VALUES (w, 'outcome:', val, coalesce(last, 0) + 1, clock_timestamp(), t, maker);
        DELETE FROM @schema@.workflow_waiting x WHERE x.workflow = w;
    END IF;
    IF met THEN
        PERFORM @schema@.workflow_look_v1(w, NULL);
    END IF;
END $durable$;

CREATE OR REPLACE FUNCTION @schema@.workflow_publish_v1(w text, t bigint, step_ text, vals text[], keep integer) RETURNS bigint @owner@ AS $durable$
DECLARE
    before bigint;
    last bigint;
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    PERFORM @schema@.workflow_lock_v1(w);
    IF NOT EXISTS (SELECT FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t) THEN
        RETURN NULL;
    END IF;
    SELECT s.number INTO before FROM @schema@.workflow_stream s WHERE s.workflow = w ORDER BY s.number DESC LIMIT 1;
    before := coalesce(before, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint);
    last := before + cardinality(vals);
    INSERT INTO @schema@.workflow_stream (workflow, number, at, step, token, value)
    SELECT w, before + i.place, clock_timestamp(), step_, t, i.val FROM unnest(vals) WITH ORDINALITY AS i (val, place);
    IF last / 500 > before / 500 THEN
        DELETE FROM @schema@.workflow_stream s WHERE s.workflow = w AND s.number <= last - keep;
    END IF;
    RETURN last;
END $durable$;

-- Make a failed workflow due in its own queue. Gives whether it had failed. [DUR-REVIVE]
CREATE FUNCTION @schema@.workflow_revive_v1(w text, alone boolean) RETURNS boolean @owner@ AS $durable$
DECLARE
    q text;
BEGIN
    PERFORM @schema@.workflow_check_v1(alone);
    FOR q IN SELECT r.queue FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.reason IS NOT NULL LOOP
        PERFORM @schema@.workflow_make_due_v1(w, q, true, interval '0', alone);
    END LOOP;
    RETURN FOUND;
END $durable$;

-- Forget a workflow with its wakeup, which is in the queue `q` or else in another one. Gives the number of its records. [DUR-DELETE]
CREATE FUNCTION @schema@.workflow_delete_v1(w text, q text, alone boolean) RETURNS bigint @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(alone);
    q := coalesce((SELECT r.queue FROM @schema@.workflow_queue r WHERE r.workflow = w ORDER BY r.queue <> q LIMIT 1), q);
    RETURN @schema@.workflow_discard_v1(w, q, alone);
END $durable$;

REVOKE ALL ON FUNCTION @schema@.workflow_revive_v1, @schema@.workflow_delete_v1 FROM PUBLIC;
