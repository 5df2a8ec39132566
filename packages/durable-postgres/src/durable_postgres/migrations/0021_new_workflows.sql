-- New workflows are taken together. No table changes, and the store also works without this migration.

-- As before, but new workflows at the front of the queue share three statements, where the loop takes four for each. The Citus layout replaces
-- this function again: see citus/keepers.sql.
CREATE OR REPLACE FUNCTION @schema@.workflow_begin_v4(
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
    first_workflow text;
    front @schema@.workflow_queue[];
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
    SELECT x.due, x.workflow INTO first_due, first_workflow FROM @schema@.workflow_queue x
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
    -- New workflows at the front of the queue are taken together, unless a lease may have expired: that workflow comes first.
    IF budget IS NOT NULL AND most > 1 AND first_due <= moment AND (first_look <= moment) IS NOT TRUE
        AND NOT EXISTS (SELECT FROM @schema@.workflow_claim c WHERE c.workflow = first_workflow)
    THEN
        front := ARRAY(
            SELECT x FROM @schema@.workflow_queue x
            WHERE x.queue = q AND x.look IS NULL AND x.reason IS NULL AND x.due BETWEEN first_due AND moment
            ORDER BY x.due LIMIT most FOR NO KEY UPDATE SKIP LOCKED);
        -- The workflows are locked in a statement of their own, so that the next one sees all that their last writers have committed.
        front := front[:coalesce((
            SELECT x.ordinality - 1 FROM unnest(front) WITH ORDINALITY AS x
            WHERE x.receipt IS NOT NULL OR NOT pg_try_advisory_xact_lock(hashtextextended(x.workflow, @lock@)) LIMIT 1), most)];
        at := clock_timestamp();
        token := (extract(epoch FROM at) * 1000000)::bigint;
        ends := at + lease_;
        size_ := room / most;
        -- New means never claimed, and with no more than the records of a start. None overtakes a workflow that is left to the loop.
        RETURN QUERY WITH read AS (
            SELECT x.workflow, x.attempt, x.lapses, x.due, p.keys, p.vals, bool_and(
                p.is_short AND (SELECT true FROM @schema@.workflow_claim c WHERE c.workflow = x.workflow) IS NULL
            ) OVER (ORDER BY x.ordinality) AS is_leading
            FROM unnest(front) WITH ORDINALITY AS x, LATERAL (
                SELECT array_agg(p.key) AS keys, array_agg(CASE WHEN octet_length(p.value) <= size_ THEN p.value END) AS vals,
                    (count(*) < 4 AND bool_and(p.key <> 'outcome:') AND sum(100 + octet_length(p.value)) <= size_) IS TRUE AS is_short
                FROM (SELECT p.key, p.value FROM @schema@.workflow_checkpoint p WHERE p.workflow = x.workflow ORDER BY p.position LIMIT 4) AS p
            ) AS p
        ), new AS (
            SELECT * FROM read WHERE read.is_leading
        ), claimed AS (
            INSERT INTO @schema@.workflow_claim (workflow, token, held, until, alive, seen, wanted, moved, worker)
            SELECT new.workflow, token, true, at + budget, lease_, at, false, at, worker_ FROM new
        ), leased AS (
            UPDATE @schema@.workflow_queue x SET due = ends, look = ends, seen = at, lease = lease_, newer = false, receipt = token
            WHERE x.workflow = ANY (ARRAY(SELECT new.workflow FROM new)) AND x.queue = q
        )
        SELECT new.workflow, token, at, new.attempt, new.lapses, new.due, more, new.keys, new.vals, resume FROM new;
        GET DIAGNOSTICS taken = ROW_COUNT;
        room := room - taken * size_;
        next_look := least(next_look, CASE WHEN taken > 0 THEN ends END);
    END IF;
    IF taken < most THEN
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
    END IF;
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
