-- After a failover or a restore has lost the latest commits, no pass writes on over the gap, and no stream gives out a number twice. No table
-- changes, and the store also works without this migration.
--
-- `marks` is a JSON list of the latest records that a pass has seen. A history loses only its end, so they prove all earlier ones. A mark is a
-- stamp, a space and the key. The stamp tells the record from a later one under that key: it is the token of the writer, the time of the record,
-- or the digest of its value.

-- Raise DU012 if a record of the marks is gone, and the pass holds its claim. Once the pass has released the claim, its own restart may have
-- removed them: then a write is fenced, and the end of a turn (`is_end`) is a repeat. A superseded pass is left to the caller, as usual.
-- [CKP-FOOTING] [CKP-FOOTING-KEPT]
CREATE FUNCTION @schema@.workflow_require_v1(w text, t bigint, marks jsonb, is_end boolean) RETURNS void LANGUAGE plpgsql AS $durable$
DECLARE
    mark text;
    stamp text;
    k text;
    is_same boolean;
    is_held boolean;
BEGIN
    FOR place IN 0 .. jsonb_array_length(marks) - 1 LOOP
        mark := marks ->> place;
        stamp := split_part(mark, ' ', 1);
        k := substr(mark, length(stamp) + 2);
        SELECT CASE WHEN length(stamp) = 64 THEN stamp = encode(sha256(convert_to(p.value, 'UTF8')), 'hex')
            ELSE stamp IN (p.token::text, encode(timestamptz_send(p.at), 'hex')) END
        INTO is_same FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = k;
        CONTINUE WHEN is_same;
        -- A standby may yet apply the record, and must not judge. It refuses this lock as it would the write, which is then repeated.
        SELECT c.held INTO is_held FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t FOR KEY SHARE;
        IF is_held THEN
            RAISE EXCEPTION 'the latest records of workflow % are lost', w USING ERRCODE = 'DU012';
        ELSIF FOUND AND NOT is_end THEN
            RAISE EXCEPTION 'fenced' USING ERRCODE = 'DU002';
        END IF;
        RETURN;
    END LOOP;
END $durable$;

-- As `workflow_load_v1`, with the stamp of the last record.
CREATE FUNCTION @schema@.workflow_load_v2(w text, skip bigint, OUT keys text[], OUT vals text[], OUT stamp text) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $durable$
DECLARE
    times timestamptz[];
BEGIN
    SELECT coalesce(array_agg(p.key), '{}'), coalesce(array_agg(p.value) FILTER (WHERE p.size_ <= 16000), '{}'), array_agg(p.at)
    INTO keys, vals, times
    FROM (
        SELECT p.key, p.value, p.at, sum(100 + octet_length(p.value)) OVER (ORDER BY p.position ROWS UNBOUNDED PRECEDING) AS size_
        FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position > skip
        ORDER BY p.position LIMIT (SELECT 161)
    ) AS p HAVING coalesce(max(p.size_), 0) <= 16000;
    stamp := encode(timestamptz_send(times[cardinality(times)]), 'hex');
END $durable$;

-- As `workflow_record_v1`, if the records of the marks are there. It reads the last record anyway, which is usually the only mark.
CREATE FUNCTION @schema@.workflow_record_v2(w text, t bigint, k text, val text, took_ interval, marks jsonb, patient boolean) RETURNS text
@owner@ SET lock_timeout = '50ms' AS $durable$
DECLARE
    moment timestamptz;
    maker text;
    is_held boolean;
    seen_ timestamptz;
    window_ interval;
    stored text;
    last integer;
    unproven jsonb;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        PERFORM @schema@.workflow_check_v1(true);
    END IF;
    IF NOT @schema@.workflow_try_lock_v1(w) THEN  -- a condition costs the server less than a PERFORM
        IF NOT patient THEN
            PERFORM @schema@.workflow_require_v1(w, t, marks, false);  -- for the later records of its pass in this statement
            RETURN '?';
        END IF;
        PERFORM @schema@.workflow_lock_v1(w);
    END IF;
    moment := clock_timestamp();
    IF t IS NOT NULL THEN
        SELECT c.worker, c.held, c.seen, c.alive INTO maker, is_held, seen_, window_
        FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t;
        IF NOT FOUND THEN
            PERFORM FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t FOR KEY SHARE;  -- nor may a standby judge the claim
            RETURN '!';
        ELSIF is_held AND seen_ NOT BETWEEN moment - window_ / 3 AND moment THEN
            UPDATE @schema@.workflow_claim c SET seen = moment WHERE c.workflow = w AND c.token = t AND c.held;
        END IF;
    END IF;
    SELECT p.position, marks - ARRAY[p.token::text || ' ' || p.key, encode(timestamptz_send(p.at), 'hex') || ' ' || p.key] INTO last, unproven
    FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position DESC LIMIT 1;
    IF coalesce(unproven, marks) <> '[]' THEN
        PERFORM @schema@.workflow_require_v1(w, t, coalesce(unproven, marks), false);
    END IF;
    -- Why not ON CONFLICT: each record would write more to the server's log.
    SELECT p.value INTO stored FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = k;
    IF FOUND THEN
        RETURN CASE WHEN stored = val THEN '=' ELSE ':' || stored END;
    END IF;
    INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, token, took, worker)
    VALUES (w, k, val, coalesce(last, 0) + 1, moment, t, took_, maker);
    IF k = 'outcome:' THEN
        DELETE FROM @schema@.workflow_waiting x WHERE x.workflow = w;
    ELSIF last IS NULL THEN
        PERFORM @schema@.workflow_waiting_v1(w);
    END IF;
    RETURN NULL;
END $durable$;

-- As `workflow_record_all_v1`, for `workflow_record_v2`. A loss fails the whole statement, so only the first call of a pass needs its marks.
CREATE FUNCTION @schema@.workflow_record_all_v2(calls jsonb) RETURNS SETOF text @owner@ AS $durable$
DECLARE
    locked text[];
    written text[];
    moment timestamptz;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    locked := ARRAY(
        SELECT one ->> 0 FROM jsonb_array_elements(calls) AS one GROUP BY 1
        HAVING count(*) = 1 AND pg_try_advisory_xact_lock(hashtextextended(one ->> 0, @lock@)));
    moment := clock_timestamp();
    WITH usual AS (
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, token, took, worker)
        SELECT one ->> 0, one ->> 2, one ->> 3, last.position + 1, moment, claim.token, (one ->> 4)::interval, claim.worker
        FROM jsonb_array_elements(calls) AS one, LATERAL (
            SELECT c.token, c.worker FROM @schema@.workflow_claim c
            WHERE c.workflow = one ->> 0 AND c.token = (one ->> 1)::bigint AND c.seen BETWEEN moment - c.alive / 3 AND moment LIMIT 1
        ) AS claim, LATERAL (
            SELECT p.position, p.key, p.token, p.at FROM @schema@.workflow_checkpoint p WHERE p.workflow = one ->> 0
            ORDER BY p.position DESC LIMIT 1
        ) AS last
        WHERE one ->> 0 = ANY (locked) AND one ->> 2 <> 'outcome:'
            AND (one ->> 5)::jsonb - ARRAY[last.token::text || ' ' || last.key, encode(timestamptz_send(last.at), 'hex') || ' ' || last.key] = '[]'
            AND (SELECT true FROM @schema@.workflow_checkpoint p WHERE p.workflow = one ->> 0 AND p.key = one ->> 2) IS NULL
        RETURNING workflow
    )
    SELECT array_agg(usual.workflow) INTO written FROM usual;
    RETURN QUERY SELECT CASE WHEN one ->> 0 = ANY (written) THEN NULL
        ELSE @schema@.workflow_record_v2(one ->> 0, (one ->> 1)::bigint, one ->> 2, one ->> 3, (one ->> 4)::interval, (one ->> 5)::jsonb, false) END
    FROM jsonb_array_elements(calls) AS one;
END $durable$;

-- ----------------------------------------------------------------------------------- each of these is its first version, if the records are there

-- One check is enough for a transactional step, because a transaction stays on its server.
CREATE FUNCTION @schema@.workflow_transact_v2(w text, t bigint, k text, marks jsonb) RETURNS text @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(false), @schema@.workflow_require_v1(w, t, marks, false);
    RETURN @schema@.workflow_transact_v1(w, t, k);
END $durable$;

CREATE FUNCTION @schema@.workflow_renew_v2(w text, t bigint, budget interval, window_ interval, marks jsonb) RETURNS boolean @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true), @schema@.workflow_require_v1(w, t, marks, true);
    RETURN @schema@.workflow_renew_v1(w, t, budget, window_);
END $durable$;

CREATE FUNCTION @schema@.workflow_finish_v2(
    w text, t bigint, q text, receipt_ bigint, val text, seen_ text, marks jsonb, OUT stored text, OUT met boolean
) @owner@ AS $durable$
DECLARE
    finished record;
BEGIN
    PERFORM @schema@.workflow_check_v1(true), @schema@.workflow_require_v1(w, t, marks, true);
    finished := @schema@.workflow_finish_v1(w, t, q, receipt_, val, seen_);
    stored := finished.stored;
    met := finished.met;
END $durable$;

CREATE FUNCTION @schema@.workflow_finish_all_v2(calls jsonb) RETURNS TABLE (stored text, met boolean) @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    PERFORM @schema@.workflow_require_v1(one ->> 0, (one ->> 1)::bigint, (one ->> 6)::jsonb, true) FROM jsonb_array_elements(calls) AS one;
    RETURN QUERY SELECT * FROM @schema@.workflow_finish_all_v1(calls);
END $durable$;

CREATE FUNCTION @schema@.workflow_restart_v2(w text, t bigint, q text, receipt_ bigint, val text, life text, after_ text, marks jsonb)
RETURNS void @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true), @schema@.workflow_require_v1(w, t, marks, true);
    PERFORM @schema@.workflow_restart_v1(w, t, q, receipt_, val, life, after_);
END $durable$;

CREATE FUNCTION @schema@.workflow_end_v2(
    w text, t bigint, q text, receipt_ bigint, due_ timestamptz, delay interval, attempt_ bigint, lapses_ bigint, given_up text,
    waiting_ jsonb, reason_ text, trace_ text, marks jsonb
) RETURNS boolean @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true), @schema@.workflow_require_v1(w, t, marks, true);
    RETURN @schema@.workflow_end_v1(w, t, q, receipt_, due_, delay, attempt_, lapses_, given_up, waiting_, reason_, trace_);
END $durable$;

CREATE FUNCTION @schema@.workflow_end_cached_v2(
    w text, t bigint, q text, receipt_ bigint, due_ timestamptz, delay interval, attempt_ bigint, lapses_ bigint, given_up text,
    waiting_ jsonb, reason_ text, trace_ text, keeper_ text, period interval, marks jsonb
) RETURNS boolean @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true), @schema@.workflow_require_v1(w, t, marks, true);
    RETURN @schema@.workflow_end_cached_v1(
        w, t, q, receipt_, due_, delay, attempt_, lapses_, given_up, waiting_, reason_, trace_, keeper_, period);
END $durable$;

-- ---------------------------------------------------------------------------------------------------------------------------------------- streams

-- As in 0005, and the numbers keep up with the clock, so they are above those of lost entries. They jump by multiples of 500, so that old
-- entries still go after every 500 new ones. [STR-PUBLISH-RISING] [STR-PUBLISH-KEEP]
CREATE OR REPLACE FUNCTION @schema@.workflow_publish_v1(w text, t bigint, step_ text, vals text[], keep integer) RETURNS bigint @owner@ AS $durable$
DECLARE
    clock bigint;
    before bigint;
    last bigint;
    too_old bigint;
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    PERFORM @schema@.workflow_lock_v1(w);
    IF NOT EXISTS (SELECT FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t) THEN
        RETURN NULL;
    END IF;
    SELECT s.number INTO before FROM @schema@.workflow_stream s WHERE s.workflow = w ORDER BY s.number DESC LIMIT 1;
    clock := extract(epoch FROM clock_timestamp()) * 1000000;
    before := coalesce(before + greatest(clock - before, 0) / 500 * 500, clock);
    last := before + cardinality(vals);
    INSERT INTO @schema@.workflow_stream (workflow, number, at, step, token, value)
    SELECT w, before + i.place, clock_timestamp(), step_, t, i.val FROM unnest(vals) WITH ORDINALITY AS i (val, place);
    IF last / 500 > before / 500 THEN
        SELECT s.number INTO too_old FROM @schema@.workflow_stream s WHERE s.workflow = w ORDER BY s.number DESC OFFSET keep LIMIT 1;
        DELETE FROM @schema@.workflow_stream s WHERE s.workflow = w AND s.number <= too_old;
    END IF;
    RETURN last;
END $durable$;

REVOKE ALL ON FUNCTION @schema@.workflow_record_v2, @schema@.workflow_record_all_v2, @schema@.workflow_transact_v2, @schema@.workflow_renew_v2,
    @schema@.workflow_finish_v2, @schema@.workflow_finish_all_v2, @schema@.workflow_restart_v2, @schema@.workflow_end_v2,
    @schema@.workflow_end_cached_v2, @schema@.workflow_require_v1, @schema@.workflow_load_v2 FROM PUBLIC;
