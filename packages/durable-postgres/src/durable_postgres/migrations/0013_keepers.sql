-- Hints that give a cached workflow to the worker that has it in memory, its keeper. Workers of 0.9 ignore them, and take any wakeup.
--
-- The tables are unlogged: to lose them costs one replay for each workflow. Nothing else refers to them, and the Citus layout leaves them empty.
-- A standby cannot read them. Its callers must get the error for a write instead, by which they notice a failover.

-- A row may outlast the deletion of its workflow, so it does not hold the id. [AFF-FIRST]
CREATE UNLOGGED TABLE @schema@.workflow_cached (
    digest bigint PRIMARY KEY,
    token bigint NOT NULL,
    until timestamptz NOT NULL,
    keeper text COLLATE "C" NOT NULL
) WITH (fillfactor = 70);
COMMENT ON TABLE @schema@.workflow_cached IS 'Which keeper has a workflow in its cache, and until when.';
COMMENT ON COLUMN @schema@.workflow_cached.digest IS 'A hash of the id of the workflow.';
COMMENT ON COLUMN @schema@.workflow_cached.token IS 'The row counts while this is the token of the claim.';

-- [AFF-GRACE] [AFF-ABSENT]
CREATE UNLOGGED TABLE @schema@.workflow_keeper (
    queue text COLLATE "C" NOT NULL,
    keeper text COLLATE "C" NOT NULL,
    room integer NOT NULL DEFAULT 1,
    deadline timestamptz,
    PRIMARY KEY (queue, keeper)
) WITH (fillfactor = 30);
COMMENT ON TABLE @schema@.workflow_keeper IS 'The workers of each queue that have cached workflows, and have not stopped.';
COMMENT ON COLUMN @schema@.workflow_keeper.keeper IS 'Its address in notifications: the rotation of its queue, a colon, and its process.';
COMMENT ON COLUMN @schema@.workflow_keeper.deadline IS 'Until when others leave wakeups to it. NULL while none waits.';
COMMENT ON COLUMN @schema@.workflow_keeper.room IS 'How many turns it could take after its last poll: 32 at most, so that few polls write.';

-- As `workflow_end_v1`, and the caller becomes the keeper. Its turn ends, so it has room. [AFF-FIRST]
CREATE FUNCTION @schema@.workflow_end_cached_v1(
    w text, t bigint, q text, receipt_ bigint, due_ timestamptz, delay interval, attempt_ bigint, lapses_ bigint, given_up text,
    waiting_ jsonb, reason_ text, trace_ text, keeper_ text, period interval
) RETURNS boolean @owner@ AS $durable$
DECLARE
    again boolean := @schema@.workflow_end_v1(w, t, q, receipt_, due_, delay, attempt_, lapses_, given_up, waiting_, reason_, trace_);
BEGIN
    INSERT INTO @schema@.workflow_cached AS c (digest, token, until, keeper) VALUES (hashtextextended(w, 0), t, clock_timestamp() + period, keeper_)
    ON CONFLICT (digest) DO UPDATE SET token = t, until = excluded.until, keeper = keeper_ WHERE c.token < t;
    IF NOT EXISTS (SELECT FROM @schema@.workflow_keeper k WHERE k.queue = q AND k.keeper = keeper_ AND k.room > 0) THEN
        INSERT INTO @schema@.workflow_keeper (queue, keeper) VALUES (q, keeper_) ON CONFLICT (queue, keeper) DO UPDATE SET room = 1;
    END IF;
    RETURN again;
END $durable$;

-- The keeper to which a wakeup is left, if any. `earlier` has the keeper of each wakeup that was left before it. A deadline that is further
-- away than the grace is from before the clock was set back. [AFF-GRACE] [AFF-ONLY] [AFF-ROOM]
CREATE FUNCTION @schema@.workflow_keeper_of_v1(w text, q text, earlier text[]) RETURNS text LANGUAGE plpgsql AS $durable$
DECLARE
    cached @schema@.workflow_cached;
BEGIN
    SELECT * INTO cached FROM @schema@.workflow_cached c WHERE c.digest = hashtextextended(w, 0);
    IF NOT FOUND OR cached.until <= clock_timestamp() THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT k.keeper FROM @schema@.workflow_keeper k WHERE k.queue = q AND k.keeper = cached.keeper
        AND k.room > cardinality(array_positions(earlier, cached.keeper))
        AND (k.deadline IS NULL OR k.deadline BETWEEN clock_timestamp() AND clock_timestamp() + interval '500 milliseconds')
        AND EXISTS (SELECT FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = cached.token));
END $durable$;

-- Send a word to the workers: see _notifications.py.
CREATE FUNCTION @schema@.workflow_tell_workers_v1(word text) RETURNS void LANGUAGE plpgsql AS $durable$
DECLARE
    schema_ text := (parse_ident('@literal@'))[1];
BEGIN
    PERFORM pg_notify('durable_' || left(encode(sha256(convert_to(schema_, 'UTF8')), 'hex'), 16), 'sql #' || pg_current_xact_id() || ' ' || word);
END $durable$;

-- Wake some keepers, and begin the grace of each that has none. Gives when to look again. [AFF-FIRST] [AFF-GRACE]
CREATE FUNCTION @schema@.workflow_call_keepers_v1(q text, keepers text[]) RETURNS timestamptz LANGUAGE plpgsql AS $durable$
DECLARE
    grace CONSTANT interval := '450 milliseconds';  -- the rotation has given the keeper the first 50: see _idle_workers.py
    moment timestamptz := clock_timestamp();
    keeper_ text;
    ends timestamptz;
    again timestamptz;
BEGIN
    FOR keeper_ IN SELECT DISTINCT unnest(keepers) LOOP
        SELECT k.deadline INTO ends FROM @schema@.workflow_keeper k WHERE k.queue = q AND k.keeper = keeper_ AND k.room > 0 FOR NO KEY UPDATE SKIP LOCKED;
        IF NOT FOUND THEN  -- its state is changing
            ends := moment;
        ELSIF ends IS NULL THEN
            ends := moment + grace;
            UPDATE @schema@.workflow_keeper k SET deadline = ends WHERE k.queue = q AND k.keeper = keeper_;
        END IF;
        PERFORM @schema@.workflow_tell_workers_v1('kept:' || keeper_);
        again := least(again, greatest(ends, moment));
    END LOOP;
    RETURN again;
END $durable$;

-- Note that a keeper has polled. If it is full and more is due, others may have left that to it: wake them. [AFF-ABSENT]
CREATE FUNCTION @schema@.workflow_answer_call_v1(q text, keeper_ text, room_ integer, first_due timestamptz) RETURNS void LANGUAGE plpgsql AS $durable$
DECLARE
    moment timestamptz;
BEGIN
    UPDATE @schema@.workflow_keeper k SET room = room_, deadline = NULL WHERE k.queue = q AND k.keeper = keeper_;
    moment := clock_timestamp();
    IF room_ = 0 AND EXISTS (SELECT FROM @schema@.workflow_queue x
        WHERE x.queue = q AND x.look IS NULL AND x.reason IS NULL AND x.due BETWEEN first_due AND moment)
    THEN
        PERFORM @schema@.workflow_tell_workers_v1('due:' || split_part(keeper_, ':', 1));
    END IF;
END $durable$;

-- Leave the wakeups of a keeper to others. [AFF-ABSENT]
CREATE FUNCTION @schema@.workflow_stop_keeping_v1(q text, keeper_ text) RETURNS void @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    PERFORM @schema@.workflow_answer_call_v1(q, keeper_, 0, '-infinity');
    DELETE FROM @schema@.workflow_keeper k WHERE k.queue = q AND k.keeper = keeper_;
END $durable$;

-- Delete the hints that have ended, and the keepers that have none left. Both tables are small.
CREATE FUNCTION @schema@.workflow_expire_cached_v1() RETURNS void LANGUAGE plpgsql AS $durable$
BEGIN
    DELETE FROM @schema@.workflow_cached c
    WHERE c.digest = ANY (ARRAY(SELECT o.digest FROM @schema@.workflow_cached o WHERE o.until <= now() FOR UPDATE SKIP LOCKED));
    DELETE FROM @schema@.workflow_keeper k WHERE k.keeper = ANY (ARRAY(
        SELECT o.keeper FROM @schema@.workflow_keeper o WHERE o.keeper NOT IN (SELECT c.keeper FROM @schema@.workflow_cached c) FOR UPDATE SKIP LOCKED));
END $durable$;

-- It also names the keepers of the workflows, which then poll first. [AFF-FIRST]
CREATE OR REPLACE FUNCTION @schema@.workflow_hint_v1(channel text, payload text, changed jsonb) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $durable$
DECLARE
    workflows text[] := ARRAY(SELECT one ->> 1 FROM jsonb_array_elements(changed) AS one WHERE one ->> 0 = 'workflow');
    queues text[];
    name_ text;
    waiter record;
    is_for_all boolean := false;
    words text;
BEGIN
    queues := ARRAY(SELECT r.queue FROM @schema@.workflow_queue r WHERE r.workflow = ANY (workflows));
    FOR name_ IN SELECT one ->> 1 FROM jsonb_array_elements(changed) AS one WHERE one ->> 0 = 'wait list' LOOP
        -- Those who were woken come first, and then one with a timer.
        FOR waiter IN SELECT x.queue, x.asks FROM @schema@.workflow_waiter x WHERE x.name = name_ ORDER BY x.ticket LOOP
            EXIT WHEN waiter.asks IS NULL;
            queues := queues || waiter.queue;
            is_for_all := cardinality(queues) > 1000;
            EXIT WHEN is_for_all;
        END LOOP;
    END LOOP;
    SELECT string_agg(DISTINCT ' due:' || left(encode(sha256(convert_to(q, 'UTF8')), 'hex'), 12), '') INTO words FROM unnest(queues) AS q;
    IF is_for_all OR length(words) > 800 THEN
        words := ' due:*';
    ELSIF length(words) < 400 AND NOT pg_is_in_recovery() THEN
        SELECT concat(words, string_agg(' kept:' || called.keeper, '')) INTO words FROM (
            SELECT DISTINCT c.keeper FROM @schema@.workflow_cached c
            WHERE c.digest = ANY (ARRAY(SELECT hashtextextended(w, 0) FROM unnest(workflows) AS w)) AND c.until > clock_timestamp() LIMIT 10
        ) AS called;
    END IF;
    PERFORM pg_notify(channel, payload || coalesce(' ready' || words, ''));
END $durable$;

-- As `workflow_begin_v3` in 0008. A caller that waits gives its name as `taker`, and leaves up to 200 wakeups to their keepers.
-- [AFF-FIRST] [AFF-ONLY] [AFF-SAME]
CREATE FUNCTION @schema@.workflow_begin_v4(
    q text, lease_ interval, budget interval, most integer, room integer, worker_ text, asks boolean, resume_ timestamptz, since timestamptz,
    taker text
) RETURNS TABLE (
    workflow text, token bigint, at timestamptz, attempt bigint, lapses bigint, due timestamptz, more boolean, keys text[], vals text[],
    resume timestamptz
) @owner@ SET enable_bitmapscan = off SET enable_sort = off AS $durable$
DECLARE
    moment timestamptz := clock_timestamp();
    commit_time CONSTANT interval := '250 milliseconds';  -- a wakeup is dated before its commit, mostly by less than this
    first_due timestamptz;
    first_look timestamptz;
    next_look timestamptz;
    -- Some whose holder may have died, then all that are due. A cursor meets each row once, and locks no more than it gives.
    rows_ CURSOR FOR SELECT * FROM (
        SELECT * FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look BETWEEN first_look AND moment
        ORDER BY x.look LIMIT 50 FOR NO KEY UPDATE SKIP LOCKED
    ) AS held UNION ALL SELECT * FROM (
        SELECT * FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look IS NULL AND x.reason IS NULL AND x.due BETWEEN first_due AND moment
        ORDER BY x.due FOR NO KEY UPDATE SKIP LOCKED
    ) AS free;
    taken integer := 0;
    passed integer := 0;
    busy boolean;
    ends timestamptz;
    lapsed integer;
    size_ bigint;
    claim record;
    is_first boolean;
    last record;
    is_paused boolean;
    has_urgent boolean;
    has_waiters boolean;
    start_ timestamptz := coalesce(resume_, '-infinity');
    entries bigint;
    has_keepers boolean := false;
    own @schema@.workflow_keeper;
    keeper_ text;
    skipped text[] := '{}';
    their_keepers text[] := '{}';
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    busy := NOT pg_try_advisory_xact_lock_shared(hashtextextended(q, @lock@ - 1));  -- somebody pauses or resumes the queue
    IF taker IS NOT NULL AND NOT pg_is_in_recovery() THEN
        has_keepers := EXISTS (SELECT FROM @schema@.workflow_keeper k WHERE k.queue = q);
    END IF;
    IF has_keepers THEN
        SELECT * INTO own FROM @schema@.workflow_keeper k WHERE k.queue = q AND k.keeper = taker;
        IF own.deadline > moment THEN  -- what is left to it may be dated earlier
            resume_ := NULL;
            start_ := '-infinity';
        END IF;
    END IF;
    since := coalesce(since - commit_time, '-infinity');
    SELECT EXISTS (SELECT FROM @schema@.workflow_paused x WHERE x.queue = q),
        resume_ IS NULL AND EXISTS (SELECT FROM @schema@.workflow_priority x WHERE x.queue = q AND x.due <= moment),
        EXISTS (SELECT FROM @schema@.workflow_rank k WHERE k.queue = q AND k.due BETWEEN since AND moment)
    INTO is_paused, has_urgent, has_waiters;
    IF asks THEN
        PERFORM @schema@.workflow_seen_v1(worker_);
        INSERT INTO @schema@.workflow_asked AS x (queue, at) VALUES (q, moment) ON CONFLICT (queue) DO UPDATE SET at = excluded.at;
    END IF;
    IF is_paused OR busy THEN
        at := moment;
        due := CASE WHEN busy THEN moment END;
        RETURN NEXT;
        RETURN;
    END IF;
    IF has_urgent THEN
        PERFORM @schema@.workflow_promote_v1(urgent.workflow, q, urgent.due) FROM (
            SELECT x.workflow, x.due FROM @schema@.workflow_priority x WHERE x.queue = q AND x.due <= moment ORDER BY x.due LIMIT 1000
        ) AS urgent;
    END IF;
    IF has_waiters THEN
        start_ := least(start_, @schema@.workflow_restore_ranks_v1(q, since, moment));
    END IF;
    entries := @schema@.workflow_entries_read_v1();
    SELECT x.due INTO first_due FROM @schema@.workflow_queue x
    WHERE x.queue = q AND x.look IS NULL AND x.reason IS NULL AND x.due >= start_ ORDER BY x.due LIMIT 1;
    IF resume_ IS NOT NULL OR @schema@.workflow_entries_read_v1() - entries > 256 THEN
        resume := least(first_due, moment - commit_time);
    END IF;
    IF resume_ IS NULL THEN
        -- Beside a snapshot, each pass that has ended within the last lease has left an entry in the future. Those are not searched.
        next_look := CASE WHEN resume IS NOT NULL THEN moment + interval '5 seconds' END;
        SELECT x.look INTO first_look FROM @schema@.workflow_queue x
        WHERE x.queue = q AND x.look <= coalesce(next_look, 'infinity') ORDER BY x.look LIMIT 1;
        -- `look` is at most one lease away, unless the clock was set back. In that case the lease counts from now. [CKP-CLAIM-BACK]
        IF (SELECT x.look > moment + x.lease + interval '1 second' FROM @schema@.workflow_queue x
            WHERE x.queue = q AND x.look >= coalesce(first_look, moment + lease_) ORDER BY x.look DESC LIMIT 1)
        THEN
            UPDATE @schema@.workflow_queue x SET look = moment + x.lease, seen = least(x.seen, moment)
            WHERE x.queue = q AND x.look > moment + x.lease;
            first_look := least(first_look, moment);
        END IF;
    END IF;
    FOR r IN rows_ LOOP
        IF has_keepers AND r.look IS NULL AND cardinality(skipped) < 200 THEN
            keeper_ := @schema@.workflow_keeper_of_v1(r.workflow, q, their_keepers);
            IF keeper_ <> taker THEN
                skipped := skipped || r.workflow;
                their_keepers := their_keepers || keeper_;
                CONTINUE;
            END IF;
        END IF;
        token := NULL;
        ends := NULL;
        at := moment;
        IF budget IS NOT NULL AND EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = r.workflow AND p.key = 'outcome:') THEN
            DELETE FROM @schema@.workflow_queue x WHERE x.workflow = r.workflow AND x.queue = q;
        ELSIF r.receipt IS NOT NULL AND moment < r.seen + r.lease THEN
            ends := r.seen + r.lease;
        ELSIF budget IS NULL THEN
            SELECT least(c.seen + c.alive, c.until) INTO ends FROM @schema@.workflow_claim c
            WHERE c.workflow = r.workflow AND c.token = r.receipt AND c.held AND moment < least(c.seen + c.alive, c.until);
            IF ends IS NULL THEN
                token := greatest(r.receipt + 1, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint);
            END IF;
        ELSIF pg_try_advisory_xact_lock(hashtextextended(r.workflow, @lock@)) THEN
            at := clock_timestamp();
            token := (extract(epoch FROM at) * 1000000)::bigint;
            -- the first claim of a workflow, as `workflow_claim_v1` would make it
            INSERT INTO @schema@.workflow_claim (workflow, token, held, until, alive, seen, wanted, moved, worker)
            VALUES (r.workflow, token, true, at + budget, lease_, at, false, at, worker_) ON CONFLICT DO NOTHING;
            is_first := FOUND;
            IF NOT is_first THEN
                claim := @schema@.workflow_claim_v1(r.workflow, budget, lease_, worker_);
                token := claim.token;
                at := claim.at;
                ends := claim.ends;
            END IF;
            IF token IS NULL THEN
                UPDATE @schema@.workflow_claim c SET wanted = true
                WHERE c.workflow = r.workflow AND c.token IS DISTINCT FROM r.receipt AND NOT c.wanted;
            END IF;
        ELSE
            busy := true;
        END IF;
        IF token IS NOT NULL THEN
            taken := taken + 1;
            lapsed := CASE WHEN r.receipt IS NULL THEN 0 ELSE 1 END;
            workflow := r.workflow;
            attempt := r.attempt + lapsed;
            lapses := r.lapses + lapsed;
            due := r.due;
            ends := at + lease_;
            UPDATE @schema@.workflow_queue x SET due = ends, look = ends, seen = at, lease = lease_, newer = false,
                attempt = x.attempt + lapsed, lapses = x.lapses + lapsed, receipt = token
            WHERE x.workflow = r.workflow AND x.queue = q;
            keys := NULL;
            vals := NULL;
            IF is_first THEN  -- then it has mostly its input and nothing else
                SELECT p.position, p.key, 100 + octet_length(p.value) AS size_, CASE WHEN p.position = 1 AND octet_length(p.value) <= room THEN p.value END AS value
                INTO last FROM @schema@.workflow_checkpoint p WHERE p.workflow = r.workflow ORDER BY p.position DESC LIMIT 1;
                IF last.position = 1 AND last.size_ <= room THEN
                    room := room - last.size_;
                    keys := ARRAY[last.key];
                    vals := ARRAY[last.value];
                END IF;
            END IF;
            IF keys IS NULL THEN
                -- The size comes first: the server knows it without reading large values.
                SELECT coalesce(sum(100 + octet_length(c.value)), 0) INTO size_
                FROM (SELECT p.value FROM @schema@.workflow_checkpoint p WHERE p.workflow = r.workflow LIMIT room / 100 + 1) c;
                IF size_ <= room THEN
                    room := room - size_;
                    SELECT coalesce(array_agg(p.key), '{}'), array_agg(p.value) INTO keys, vals FROM (
                        SELECT p.key, p.value FROM @schema@.workflow_checkpoint p WHERE p.workflow = r.workflow ORDER BY p.position
                    ) AS p;
                END IF;
            END IF;
            RETURN NEXT;
        ELSE
            passed := passed + 1;
            IF ends IS NOT NULL THEN
                UPDATE @schema@.workflow_queue x SET look = ends,
                    lease = CASE WHEN x.receipt IS NULL THEN ends - moment ELSE x.lease END
                WHERE x.workflow = r.workflow AND x.queue = q;
            END IF;
        END IF;
        next_look := least(next_look, ends);
        EXIT WHEN taken >= most OR passed >= 100;
    END LOOP;
    -- Its own row first: this waits for a lock, and the others do not.
    IF own.deadline IS NOT NULL OR own.room <> least(most - taken, 32) THEN
        PERFORM @schema@.workflow_answer_call_v1(q, taker, least(most - taken, 32), start_);
    END IF;
    IF cardinality(skipped) > 0 THEN
        next_look := least(next_look, @schema@.workflow_call_keepers_v1(q, their_keepers));
    END IF;
    IF asks THEN
        PERFORM @schema@.workflow_expire_cached_v1();
    END IF;
    IF taken < most THEN
        workflow := NULL;
        token := NULL;
        keys := NULL;
        vals := NULL;
        at := clock_timestamp();
        more := passed >= 100;
        IF first_due <= moment THEN
            SELECT x.due INTO first_due FROM @schema@.workflow_queue x
            WHERE x.queue = q AND x.look IS NULL AND x.reason IS NULL AND x.due >= first_due AND x.workflow <> ALL (skipped)
            ORDER BY x.due LIMIT 1;
        END IF;
        IF first_look <= moment THEN
            SELECT x.look INTO first_look FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look >= first_look ORDER BY x.look LIMIT 1;
        END IF;
        due := CASE WHEN busy THEN at ELSE least(first_due, first_look, next_look) END;
        RETURN NEXT;
    END IF;
END $durable$;

-- For a caller that is no keeper, and leaves nothing to one.
CREATE OR REPLACE FUNCTION @schema@.workflow_begin_v3(
    q text, lease_ interval, budget interval, most integer, room integer, worker_ text, asks boolean, resume_ timestamptz, since timestamptz
) RETURNS TABLE (
    workflow text, token bigint, at timestamptz, attempt bigint, lapses bigint, due timestamptz, more boolean, keys text[], vals text[],
    resume timestamptz
) @owner@ AS $durable$
BEGIN
    RETURN QUERY SELECT * FROM @schema@.workflow_begin_v4(q, lease_, budget, most, room, worker_, asks, resume_, since, NULL);
END $durable$;

REVOKE ALL ON FUNCTION @schema@.workflow_end_cached_v1, @schema@.workflow_stop_keeping_v1, @schema@.workflow_begin_v4, @schema@.workflow_keeper_of_v1,
    @schema@.workflow_tell_workers_v1, @schema@.workflow_call_keepers_v1, @schema@.workflow_answer_call_v1, @schema@.workflow_expire_cached_v1 FROM PUBLIC;
