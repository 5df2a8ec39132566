-- Options of a start, tags, and paused queues. No existing table changes, so this waits for no transaction and reads no row.
--
-- Some functions of 0002 are replaced under their names, with the same arguments and results. So the programs of the release before also
-- respect a paused queue and a priority, and delete a workflow's tags with it. The rules at the top of 0002 hold here too.

CREATE TABLE @schema@.workflow_tag (
    workflow text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    value text COLLATE "C" NOT NULL,
    PRIMARY KEY (workflow, name)
) /* partitions */;
CREATE INDEX workflow_tag_value ON @schema@.workflow_tag (name, value, workflow);
COMMENT ON TABLE @schema@.workflow_tag IS 'The tags of each workflow: name and value, as plain text.';

CREATE TABLE @schema@.workflow_priority (
    workflow text COLLATE "C" PRIMARY KEY,
    ahead interval NOT NULL,
    queue text COLLATE "C",
    due timestamptz
) /* partitions */;
CREATE INDEX workflow_priority_due ON @schema@.workflow_priority (queue, due) WHERE due IS NOT NULL;
COMMENT ON TABLE @schema@.workflow_priority IS 'The workflows that were started with a priority: each wakeup is queued as if it had come earlier (ahead).';
COMMENT ON COLUMN @schema@.workflow_priority.due IS 'The time of a wakeup that is still to be moved ahead, once it is due.';

CREATE TABLE @schema@.workflow_paused (
    queue text COLLATE "C" PRIMARY KEY
);
COMMENT ON TABLE @schema@.workflow_paused IS 'The queues that are paused: no worker gets their workflows.';

CREATE TABLE @schema@.workflow_asked (
    queue text COLLATE "C" PRIMARY KEY,
    at timestamptz NOT NULL
);
COMMENT ON TABLE @schema@.workflow_asked IS 'When (at) a worker last asked each queue for work, to the minute.';

-- The lock of a workflow, and its state. The planner puts the text of these in the place of their calls. The Citus layout has others.
CREATE FUNCTION @schema@.workflow_lock_v1(w text) RETURNS void LANGUAGE sql AS $durable$
    SELECT pg_advisory_xact_lock(hashtextextended(w, @lock@)) $durable$;
CREATE FUNCTION @schema@.workflow_try_lock_v1(w text) RETURNS boolean LANGUAGE sql AS $durable$
    SELECT pg_try_advisory_xact_lock(hashtextextended(w, @lock@)) $durable$;
CREATE FUNCTION @schema@.workflow_state_v1(w text) RETURNS TABLE (state text, waiting jsonb) LANGUAGE sql STABLE AS $durable$
    SELECT o.state, o.waiting FROM @schema@.workflow_overview o WHERE o.workflow = w $durable$;

-- The `due` of a wakeup at `at_`: earlier by the workflow's priority, if that time has come. Otherwise `workflow_promote_v1` moves it then.
-- [STA-AHEAD]
CREATE FUNCTION @schema@.workflow_ranked_v1(w text, q text, at_ timestamptz) RETURNS timestamptz LANGUAGE plpgsql AS $durable$
DECLARE
    ahead_ interval;
BEGIN
    SELECT x.ahead INTO ahead_ FROM @schema@.workflow_priority x WHERE x.workflow = w;
    IF NOT FOUND THEN
        RETURN at_;
    ELSIF at_ <= clock_timestamp() THEN
        RETURN greatest(at_ - ahead_, '0001-01-01 00:00 UTC');  -- Python has no earlier instant
    END IF;
    UPDATE @schema@.workflow_priority x SET queue = q, due = at_ WHERE x.workflow = w;
    RETURN at_;
END $durable$;

-- Move a wakeup ahead that has become due at `due_`, unless it has changed since. A locked one is left to the next call. [STA-AHEAD]
CREATE FUNCTION @schema@.workflow_promote_v1(w text, q text, due_ timestamptz) RETURNS void LANGUAGE plpgsql AS $durable$
DECLARE
    ranked timestamptz;
BEGIN
    PERFORM 1 FROM @schema@.workflow_priority x WHERE x.workflow = w AND x.due = due_ FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    PERFORM 1 FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q FOR NO KEY UPDATE SKIP LOCKED;
    IF FOUND THEN
        ranked := @schema@.workflow_ranked_v1(w, q, due_);
        UPDATE @schema@.workflow_queue r SET due = ranked
        WHERE r.workflow = w AND r.queue = q AND r.due BETWEEN ranked AND due_ AND r.receipt IS NULL AND r.reason IS NULL;
    ELSIF EXISTS (SELECT FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q) THEN
        RETURN;
    END IF;
    UPDATE @schema@.workflow_priority x SET due = NULL WHERE x.workflow = w;
END $durable$;

-- Set the tags in a JSON object, and remove those whose value is null.
CREATE FUNCTION @schema@.workflow_set_tags_v1(w text, tags jsonb) RETURNS void LANGUAGE plpgsql AS $durable$
DECLARE
    one record;
BEGIN
    FOR one IN SELECT * FROM jsonb_each_text(tags) LOOP
        IF one.value IS NULL THEN
            DELETE FROM @schema@.workflow_tag x WHERE x.workflow = w AND x.name = one.key;
        ELSE
            INSERT INTO @schema@.workflow_tag (workflow, name, value) VALUES (w, one.key, one.value)
            ON CONFLICT (workflow, name) DO UPDATE SET value = excluded.value;
        END IF;
    END LOOP;
END $durable$;

-- Change tags as the holder. False when the pass is fenced. [TAG-SET]
CREATE FUNCTION @schema@.workflow_tag_v1(w text, t bigint, tags jsonb) RETURNS boolean @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    PERFORM @schema@.workflow_lock_v1(w);
    IF NOT EXISTS (SELECT FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t) THEN
        RETURN false;
    END IF;
    PERFORM @schema@.workflow_set_tags_v1(w, tags);
    RETURN true;
END $durable$;

-- Start a workflow that has no input. Gives NULL when it is started, and otherwise the input that it has.
-- [STA-ATOMIC] [STA-ONCE] [STA-QUEUE] [STA-DELAY] [STA-AHEAD]
CREATE FUNCTION @schema@.workflow_start_v1(
    w text, q text, val text, note text, delay interval, ahead_ interval, tags jsonb, alone boolean
) RETURNS text @owner@ AS $durable$
DECLARE
    moment timestamptz := clock_timestamp();
    due_ timestamptz := moment + delay;
    stored text;
    is_new_wakeup boolean;
    shared boolean;
    last integer;
BEGIN
    stored := @schema@.workflow_check_v1(alone);
    SELECT p.value INTO stored FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'input';
    IF FOUND THEN
        RETURN stored;
    END IF;
    -- The wakeup comes first because of the order of locks. It is taken back if another start wins.
    INSERT INTO @schema@.workflow_queue (workflow, queue, due, attempt, lapses, newer) VALUES (w, q, due_, 1, 0, false) ON CONFLICT DO NOTHING;
    is_new_wakeup := FOUND;
    PERFORM 1 FROM @schema@.workflow_queue r WHERE r.workflow = w FOR UPDATE;
    IF alone THEN
        PERFORM @schema@.workflow_lock_v1(w);
    END IF;
    LOOP  -- as in workflow_add_v1: whoever has written the next position is the only writer until the commit
        PERFORM 1 FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR KEY SHARE;
        shared := FOUND;
        SELECT p.position INTO last FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position DESC LIMIT 1;
        IF last IS NOT NULL THEN
            CONTINUE WHEN NOT shared;
            SELECT p.value INTO stored FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'input';
            IF FOUND THEN
                DELETE FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q AND is_new_wakeup;
                RETURN stored;
            ELSIF EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:start') THEN
                note := NULL;
            END IF;
        END IF;
        last := coalesce(last, 0);
        moment := clock_timestamp();
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at)
        VALUES (w, CASE WHEN note IS NULL THEN 'input' ELSE 'life:start' END, coalesce(note, val), last + 1, moment) ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
    END LOOP;
    IF note IS NOT NULL THEN
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at) VALUES (w, 'input', val, last + 2, moment);
    END IF;
    IF tags IS NOT NULL THEN
        PERFORM @schema@.workflow_set_tags_v1(w, tags);
    END IF;
    IF ahead_ > interval '0' THEN
        INSERT INTO @schema@.workflow_priority (workflow, ahead) VALUES (w, ahead_) ON CONFLICT (workflow) DO UPDATE SET ahead = excluded.ahead;
        due_ := @schema@.workflow_ranked_v1(w, q, due_);
    END IF;
    IF ahead_ > interval '0' OR NOT is_new_wakeup THEN
        PERFORM @schema@.workflow_wake_v1(w, q, due_);
    END IF;
    IF last > 0 THEN  -- a message or an answer came before the start, and may have woken it in another queue
        DELETE FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue <> q;
        UPDATE @schema@.workflow_claim c SET queue = q WHERE c.workflow = w AND c.queue <> q;
    END IF;
    RETURN NULL;
END $durable$;

-- Give a workflow a wakeup at `due_`, unless it has an earlier one. [SCH-READY-EVENTUALLY] [SCH-READY-COALESCE]
CREATE FUNCTION @schema@.workflow_wake_v1(w text, q text, due_ timestamptz) RETURNS void LANGUAGE plpgsql AS $durable$
BEGIN
    INSERT INTO @schema@.workflow_queue AS r (workflow, queue, due, attempt, lapses, newer) VALUES (w, q, due_, 1, 0, false)
    ON CONFLICT (workflow, queue) DO UPDATE SET
        newer = r.receipt IS NOT NULL OR r.reason IS NOT NULL,
        due = CASE WHEN r.receipt IS NULL AND r.reason IS NULL THEN least(r.due, excluded.due) ELSE r.due END;
END $durable$;

-- Remove a workflow's records, and remember the keys of its messages up to `after_`. The caller holds the workflow's lock and its first
-- record. With `keeps`, what a restart keeps is written again. Gives the number of those records. [DUR-RESTART-ONCE] [STA-NOTE]
CREATE FUNCTION @schema@.workflow_clear_v1(w text, after_ text, keeps boolean) RETURNS integer LANGUAGE plpgsql AS $durable$
DECLARE
    moment timestamptz := clock_timestamp();
    last_key text;
    was_told boolean := EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'cancelled:');
    one @schema@.workflow_checkpoint;
    count_ integer := 0;
BEGIN
    DELETE FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.at < moment - interval '1 day';
    SELECT max(p.key) INTO last_key FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key < 'inbox;';
    IF last_key IS NOT NULL THEN
        INSERT INTO @schema@.workflow_sent (workflow, once, key, at) VALUES (w, '', last_key, 'infinity')
        ON CONFLICT (workflow, once) DO UPDATE SET key = excluded.key;
        INSERT INTO @schema@.workflow_sent (workflow, once, key, at)
        SELECT p.workflow, p.once, p.key, moment FROM @schema@.workflow_checkpoint p
        WHERE p.workflow = w AND p.once IS NOT NULL AND p.key <= after_;
    END IF;
    DELETE FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND NOT (keeps AND (
        (p.key > after_ AND p.key >= 'inbox:' AND p.key < 'inbox;') OR p.key IN ('parent:', 'life:start') OR (p.key = 'cancel:' AND NOT was_told)));
    FOR one IN SELECT * FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position LOOP
        count_ := count_ + 1;
        -- Not an UPDATE: who waits for a lock on the first record must find it gone, and look again.
        DELETE FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = one.position;
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, token, took, worker, once)
        VALUES (w, one.key, one.value, count_, one.at, one.token, one.took, one.worker, one.once);
    END LOOP;
    RETURN count_;
END $durable$;

-- Add a message, and start the workflow unless it is running; the results are those of `workflow_add_v1`. A finished workflow begins anew with
-- the token `t`, which the caller has encoded as `life`. Without one that is high enough nothing changes, and `token` is one to call again with.
-- [STA-DELIVER] [STA-AGAIN] [STA-REPEAT] [STA-ENDING]
CREATE FUNCTION @schema@.workflow_deliver_or_start_v1(
    w text, q text, val text, note text, delay interval, ahead_ interval, tags jsonb, alone boolean, message text, sender text, t bigint, life text,
    OUT key text, OUT stored text, OUT state text, OUT waits jsonb, OUT token bigint
) @owner@ AS $durable$
DECLARE
    is_repeat boolean;
    is_anew boolean;
    is_running boolean := false;
    last_token bigint;
    moment timestamptz;
BEGIN
    PERFORM @schema@.workflow_check_v1(alone);
    PERFORM 1 FROM @schema@.workflow_queue r WHERE r.workflow = w FOR UPDATE;
    PERFORM @schema@.workflow_lock_v1(w);
    is_repeat := EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.once = sender)
        OR EXISTS (SELECT FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = sender);
    is_anew := NOT is_repeat AND EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:');
    IF is_anew THEN
        SELECT c.token INTO last_token FROM @schema@.workflow_claim c WHERE c.workflow = w;
        IF t IS NULL OR t <= last_token THEN
            token := greatest(last_token + 1, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint);
            RETURN;
        END IF;
        DELETE FROM @schema@.workflow_queue r WHERE r.workflow = w;
        UPDATE @schema@.workflow_claim c SET token = t, held = false, wanted = false, waiting = NULL, queue = NULL, reason = NULL, trace = NULL,
            failed = NULL
        WHERE c.workflow = w;
        PERFORM 1 FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR UPDATE;  -- waits for joined transactions
        PERFORM @schema@.workflow_clear_v1(w, 'inbox;', false);
        DELETE FROM @schema@.workflow_tag x WHERE x.workflow = w;
        DELETE FROM @schema@.workflow_priority x WHERE x.workflow = w;
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at) VALUES (w, 'life:', life, 1, clock_timestamp());
    END IF;
    IF NOT is_repeat THEN
        is_running := @schema@.workflow_start_v1(w, q, val, note, delay, ahead_, tags, alone) IS NOT NULL;
        moment := clock_timestamp();
        UPDATE @schema@.workflow_claim c SET held = false, moved = moment
        WHERE c.workflow = w AND c.held
            AND EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:ending:' || c.token);
    END IF;
    SELECT * INTO key, stored, state, waits
    FROM @schema@.workflow_add_v1(w, CASE WHEN is_running THEN q END, NULL, message, sender, is_running, interval '0', alone);
END $durable$;

-- Pause a queue, or resume it. The lock waits for the takers that have seen it running. [QUE-PAUSE] [QUE-RESUME]
CREATE FUNCTION @schema@.workflow_pause_v1(q text, paused boolean) RETURNS void @owner@ AS $durable$
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    PERFORM set_config('lock_timeout', '1s', true), pg_advisory_xact_lock(hashtextextended(q, @lock@ - 1));
    IF paused THEN
        INSERT INTO @schema@.workflow_paused (queue) VALUES (q) ON CONFLICT DO NOTHING;
    ELSE
        DELETE FROM @schema@.workflow_paused x WHERE x.queue = q;
    END IF;
END $durable$;

-- Those of some workflows that have a tag.
CREATE FUNCTION @schema@.workflow_tagged_v1(ids text[], name_ text, value_ text) RETURNS text[] LANGUAGE plpgsql STABLE AS $durable$
BEGIN
    RETURN ARRAY(
        SELECT id FROM unnest(ids) AS id WHERE (SELECT x.value FROM @schema@.workflow_tag x WHERE x.workflow = id AND x.name = name_) = value_);
END $durable$;

-- A page of the overview, of the workflows that have all `tags` and `part` in their ids. Each round takes the next ids of the tag that is
-- rarest there, and begins at the next workflow that is in the state. So the rarest filter decides what it costs. [TAG-FIND] [TAG-CONTAINS]
CREATE FUNCTION @schema@.workflow_find_v1(state_ text, after_ text, first_ text, last_ text, most integer, tags jsonb, part text)
RETURNS SETOF @schema@.workflow_overview LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_sort = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $durable$
DECLARE
    size_ integer := greatest(most, 100);
    ids text[];
    others text[];
    is_last boolean;
    one record;
    count_ integer;
BEGIN
    LOOP
        IF state_ IS NOT NULL THEN
            SELECT o.workflow INTO first_ FROM @schema@.workflow_page_v1(state_, after_, first_, last_, 1) o;
            EXIT WHEN NOT FOUND;
        END IF;
        ids := NULL;
        FOR one IN SELECT * FROM jsonb_each_text(tags) LOOP
            others := ARRAY(
                SELECT x.workflow FROM @schema@.workflow_tag x WHERE x.name = one.key AND x.value = one.value
                    AND x.workflow > after_ AND x.workflow BETWEEN first_ AND last_ AND strpos(x.workflow, part) > 0
                ORDER BY x.name, x.value, x.workflow LIMIT size_);
            IF ids IS NULL OR cardinality(others) < cardinality(ids) OR others[size_] > ids[size_] COLLATE "C" THEN
                ids := others;
            END IF;
        END LOOP;
        IF ids IS NULL THEN
            ids := ARRAY(
                (SELECT p.workflow FROM @schema@.workflow_checkpoint p WHERE p.position = 1 AND strpos(p.workflow, part) > 0
                    AND p.workflow > after_ AND p.workflow BETWEEN first_ AND last_ ORDER BY p.workflow LIMIT size_)
                UNION (SELECT DISTINCT q.workflow FROM @schema@.workflow_queue q WHERE strpos(q.workflow, part) > 0
                    AND q.workflow > after_ AND q.workflow BETWEEN first_ AND last_ ORDER BY q.workflow LIMIT size_)
                UNION (SELECT c.workflow FROM @schema@.workflow_claim c WHERE strpos(c.workflow, part) > 0
                    AND c.workflow > after_ AND c.workflow BETWEEN first_ AND last_ ORDER BY c.workflow LIMIT size_)
                ORDER BY 1 LIMIT size_);
        END IF;
        is_last := cardinality(ids) < size_;
        after_ := ids[size_];
        FOR one IN SELECT * FROM jsonb_each_text(tags) LOOP
            ids := @schema@.workflow_tagged_v1(ids, one.key, one.value);
        END LOOP;
        IF cardinality(ids) > 0 THEN
            RETURN QUERY SELECT * FROM @schema@.workflow_overview o
                WHERE o.workflow = ANY(ids) AND (state_ IS NULL OR o.state = state_) ORDER BY o.workflow LIMIT most;
            GET DIAGNOSTICS count_ = ROW_COUNT;
            most := most - count_;
        END IF;
        EXIT WHEN is_last OR most = 0;
    END LOOP;
END $durable$;

-- As in 0002, and with the workflow's own priority where that is higher. [STA-AHEAD]
CREATE OR REPLACE FUNCTION @schema@.workflow_make_due_v1(w text, q text, revive boolean, ahead interval, alone boolean) RETURNS void @owner@
AS $durable$
DECLARE
    moment timestamptz := clock_timestamp();
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(alone);
    IF revive THEN
        DELETE FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q AND r.reason IS NOT NULL;
    END IF;
    unused := @schema@.workflow_wake_v1(w, q, least(moment - ahead, @schema@.workflow_ranked_v1(w, q, moment)));
END $durable$;

-- As in 0002, with the workflow's priority. An input is mostly the first record, so that is tried first. [STA-AHEAD]
CREATE OR REPLACE FUNCTION @schema@.workflow_add_v1(
    w text, q text, k text, val text, sender text, asked boolean, ahead interval, alone boolean,
    OUT key text, OUT stored text, OUT state text, OUT waits jsonb
) @owner@ AS $durable$
DECLARE
    shared boolean;
    last integer;
    number bigint;
    moment timestamptz;
    has_priority boolean;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(alone);
    IF q IS NOT NULL THEN
        SELECT coalesce((SELECT c.queue FROM @schema@.workflow_claim c WHERE c.workflow = w),
            (SELECT r.queue FROM @schema@.workflow_queue r WHERE r.workflow = w LIMIT 1), q),
            EXISTS (SELECT FROM @schema@.workflow_priority x WHERE x.workflow = w)
        INTO q, has_priority;
    END IF;
    IF asked THEN  -- these locks hold off whoever ends, gives up or deletes the workflow
        PERFORM 1 FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q FOR NO KEY UPDATE;
        PERFORM @schema@.workflow_lock_v1(w);
        IF NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND (p.key = k OR p.once = sender))
            AND NOT EXISTS (SELECT FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = sender) THEN
            SELECT o.state, o.waiting INTO state, waits FROM @schema@.workflow_state_v1(w) o;
            IF NOT FOUND OR state = 'finished' OR (k = 'cancel:' OR k LIKE 'ended:%') IS NOT TRUE AND (  -- [DUR-ARRIVE-ENGINE]
                state = 'failed' OR k IS NOT NULL AND NOT EXISTS (
                    SELECT FROM jsonb_array_elements(waits) AS x WHERE x ->> 0 = 'value' AND x ->> 1 = k)
            ) THEN
                RETURN;
            END IF;
        END IF;
    END IF;
    IF q IS NOT NULL THEN
        moment := clock_timestamp();
        unused := @schema@.workflow_wake_v1(w, q, least(moment - ahead, CASE WHEN has_priority THEN @schema@.workflow_ranked_v1(w, q, moment) END));
    END IF;
    IF alone THEN
        unused := @schema@.workflow_lock_v1(w);
    END IF;
    IF k = 'input' AND q IS NOT NULL THEN
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at) VALUES (w, k, val, 1, clock_timestamp()) ON CONFLICT DO NOTHING;
        IF FOUND THEN
            key := k;
            RETURN;
        END IF;
    END IF;
    LOOP
        PERFORM 1 FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR KEY SHARE;
        shared := FOUND;  -- from now on nobody deletes the records
        IF k IS NOT NULL THEN
            SELECT p.key, p.value INTO key, stored FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = k;
        ELSIF sender IS NOT NULL THEN
            SELECT p.key, p.value INTO key, stored FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.once = sender;
            IF NOT FOUND THEN
                SELECT s.key INTO key FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = sender;  -- [DUR-RESTART-ONCE]
            END IF;
        END IF;
        IF key IS NOT NULL THEN
            stored := nullif(stored, val);
            RETURN;
        END IF;
        IF k IS NULL THEN
            SELECT substr(p.key, 7)::bigint INTO number FROM @schema@.workflow_checkpoint p
            WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key < 'inbox;' ORDER BY p.key DESC LIMIT 1;
            number := greatest(
                number, (SELECT substr(s.key, 7)::bigint FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = '')
            );
            IF number >= 9007199254740991 THEN
                state := 'full';
                RETURN;
            END IF;
        END IF;
        SELECT p.position INTO last FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position DESC LIMIT 1;
        IF shared OR last IS NULL THEN
            key := coalesce(k, 'inbox:' || lpad((coalesce(number, 0) + 1)::text, 20, '0'));
            -- This waits for any transaction that is writing the same position. If that one commits, the loop starts again.
            INSERT INTO @schema@.workflow_checkpoint AS p (workflow, key, value, position, at, once)
            VALUES (w, key, val, coalesce(last, 0) + 1, clock_timestamp(), sender) ON CONFLICT DO NOTHING;
            IF FOUND THEN
                IF last IS NULL AND q IS NULL THEN
                    PERFORM @schema@.workflow_waiting_v1(w);
                END IF;
                RETURN;
            END IF;
            key := NULL;
        END IF;
    END LOOP;
END $durable$;

-- What `workflow_record_v1` gives for each list of its first five arguments. The usual records are written by one INSERT: a new step, alone of
-- its workflow here, of a pass whose last sign of life is recent. All others are left to that function. [CKP-RECORD-CONCURRENT]
CREATE FUNCTION @schema@.workflow_record_all_v1(calls jsonb) RETURNS SETOF text @owner@ AS $durable$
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
            SELECT p.position FROM @schema@.workflow_checkpoint p WHERE p.workflow = one ->> 0 ORDER BY p.position DESC LIMIT 1
        ) AS last
        WHERE one ->> 0 = ANY (locked) AND one ->> 2 <> 'outcome:'
            AND (SELECT true FROM @schema@.workflow_checkpoint p WHERE p.workflow = one ->> 0 AND p.key = one ->> 2) IS NULL
        RETURNING workflow
    )
    SELECT array_agg(usual.workflow) INTO written FROM usual;
    RETURN QUERY SELECT CASE WHEN one ->> 0 = ANY (written) THEN NULL
        ELSE @schema@.workflow_record_v1(one ->> 0, (one ->> 1)::bigint, one ->> 2, one ->> 3, (one ->> 4)::interval, false) END
    FROM jsonb_array_elements(calls) AS one;
END $durable$;

-- What `workflow_add_v1` gives for each list of its arguments. The usual calls take two INSERTs together: the input of a workflow that the
-- store does not know, alone of its workflow here. All others are left to that function. [DUR-ARRIVE]
CREATE FUNCTION @schema@.workflow_add_all_v1(calls jsonb) RETURNS TABLE (key text, stored text, state text, waits jsonb) @owner@ AS $durable$
DECLARE
    inputs text[];
    woken text[];
    written text[];
    one jsonb;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    inputs := ARRAY(
        SELECT x ->> 0 FROM jsonb_array_elements(calls) AS x GROUP BY 1
        HAVING count(*) = 1 AND bool_and(x ->> 1 IS NOT NULL AND x ->> 2 = 'input' AND NOT (x ->> 5)::boolean AND (x ->> 6)::interval = '0'));
    IF inputs <> '{}' THEN
        WITH usual AS (
            INSERT INTO @schema@.workflow_queue (workflow, queue, due, attempt, lapses, newer)
            SELECT x ->> 0, x ->> 1, clock_timestamp(), 1, 0, false FROM jsonb_array_elements(calls) AS x
            WHERE x ->> 0 = ANY (inputs) AND coalesce(
                (SELECT false FROM @schema@.workflow_claim c WHERE c.workflow = x ->> 0),
                (SELECT false FROM @schema@.workflow_queue r WHERE r.workflow = x ->> 0 LIMIT 1),
                (SELECT false FROM @schema@.workflow_priority p WHERE p.workflow = x ->> 0), true)
            ON CONFLICT DO NOTHING RETURNING workflow
        )
        SELECT array_agg(usual.workflow) INTO woken FROM usual;
        WITH usual AS (
            INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at)
            SELECT x ->> 0, 'input', x ->> 3, 1, clock_timestamp() FROM jsonb_array_elements(calls) AS x
            WHERE CASE WHEN x ->> 0 = ANY (woken) THEN pg_try_advisory_xact_lock(hashtextextended(x ->> 0, @lock@)) END
            ON CONFLICT DO NOTHING RETURNING workflow
        )
        SELECT array_agg(usual.workflow) INTO written FROM usual;
    END IF;
    FOR one IN SELECT jsonb_array_elements(calls) LOOP
        IF one ->> 0 = ANY (written) THEN
            key := 'input';
            RETURN NEXT;
        ELSE
            RETURN QUERY SELECT * FROM @schema@.workflow_add_v1(
                one ->> 0, one ->> 1, one ->> 2, one ->> 3, one ->> 4, (one ->> 5)::boolean, (one ->> 6)::interval, (one ->> 7)::boolean);
        END IF;
    END LOOP;
END $durable$;

-- What `workflow_finish_v1` gives for each list of its arguments. The usual calls share their statements: the pass holds its claim, nobody
-- waits for that, and there is neither an outcome nor an unread message. All others are left to that function. [DUR-FINISH]
-- Rows are found by `= ANY` and not by a join, which a plan that was made for empty tables would begin at the table.
CREATE FUNCTION @schema@.workflow_finish_all_v1(calls jsonb) RETURNS TABLE (stored text, met boolean) @owner@ AS $durable$
DECLARE
    workflows text[] := ARRAY(SELECT x ->> 0 FROM jsonb_array_elements(calls) AS x);
    written integer[];
    place integer := 0;
    one jsonb;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    -- `array_position` finds the first call of a workflow, and the places of a JSON list count from 0.
    DELETE FROM @schema@.workflow_queue r WHERE r.workflow = ANY (workflows)
        AND (r.queue = calls -> (array_position(workflows, r.workflow) - 1) ->> 2
            AND r.receipt = (calls -> (array_position(workflows, r.workflow) - 1) ->> 3)::bigint) IS TRUE;
    PERFORM pg_advisory_xact_lock(hashtextextended(w, @lock@)) FROM unnest(workflows) AS w;
    WITH released AS (
        UPDATE @schema@.workflow_claim c SET held = false, waiting = NULL, reason = NULL, trace = NULL, failed = NULL, moved = clock_timestamp()
        WHERE c.workflow = ANY (workflows) AND c.held AND NOT c.wanted
            AND c.token = (calls -> (array_position(workflows, c.workflow) - 1) ->> 1)::bigint
            AND coalesce(
                (SELECT false FROM @schema@.workflow_checkpoint p WHERE p.workflow = c.workflow AND p.key = 'outcome:'),
                (SELECT false FROM @schema@.workflow_checkpoint p WHERE p.workflow = c.workflow AND p.key >= 'inbox:' AND p.key < 'inbox;'
                    AND p.key > calls -> (array_position(workflows, c.workflow) - 1) ->> 5 LIMIT 1), true)
        RETURNING c.workflow, c.token, c.worker, array_position(workflows, c.workflow) - 1 AS call
    ), outcomes AS (
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, token, worker)
        SELECT c.workflow, 'outcome:', calls -> c.call ->> 4, 1 + coalesce(
            (SELECT p.position FROM @schema@.workflow_checkpoint p WHERE p.workflow = c.workflow ORDER BY p.position DESC LIMIT 1), 0),
            clock_timestamp(), c.token, c.worker
        FROM released c
    ), ended AS (
        DELETE FROM @schema@.workflow_waiting x WHERE x.workflow = ANY (ARRAY(SELECT c.workflow FROM released c))
    )
    SELECT array_agg(c.call) INTO written FROM released c;
    met := false;
    FOR one IN SELECT jsonb_array_elements(calls) LOOP
        IF place = ANY (written) THEN
            RETURN NEXT;
        ELSE
            RETURN QUERY SELECT * FROM @schema@.workflow_finish_v1(
                one ->> 0, (one ->> 1)::bigint, one ->> 2, (one ->> 3)::bigint, one ->> 4, one ->> 5);
        END IF;
        place := place + 1;
    END LOOP;
END $durable$;

-- As in 0002, and it forgets tags and priority. [TAG-KEPT]
CREATE OR REPLACE FUNCTION @schema@.workflow_discard_v1(w text, q text, alone boolean) RETURNS bigint @owner@ AS $durable$
DECLARE
    gone bigint;
    met boolean;
BEGIN
    PERFORM @schema@.workflow_cancel_v1(w, q, alone);
    PERFORM @schema@.workflow_lock_v1(w);
    PERFORM 1 FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR UPDATE;  -- waits for joined transactions
    DELETE FROM @schema@.workflow_claim c WHERE c.workflow = w RETURNING c.wanted INTO met;
    IF met THEN
        PERFORM @schema@.workflow_look_v1(w, NULL);
    END IF;
    DELETE FROM @schema@.workflow_stream p WHERE p.workflow = w;
    DELETE FROM @schema@.workflow_sent p WHERE p.workflow = w;
    DELETE FROM @schema@.workflow_waiting p WHERE p.workflow = w;
    DELETE FROM @schema@.workflow_tag p WHERE p.workflow = w;
    DELETE FROM @schema@.workflow_priority p WHERE p.workflow = w;
    DELETE FROM @schema@.workflow_checkpoint p WHERE p.workflow = w;
    GET DIAGNOSTICS gone = ROW_COUNT;
    RETURN gone;
END $durable$;

-- As `workflow_begin_v1` in 0002. It takes nothing from a paused queue, and first moves ahead the wakeups with a priority that have become due.
-- The row without a workflow ends every answer of fewer than `most`, so that the caller need not ask again at once.
-- [QUE-PAUSE] [QUE-LIST] [STA-AHEAD]
CREATE FUNCTION @schema@.workflow_begin_v2(
    q text, lease_ interval, budget interval, most integer, room integer, worker_ text, asks boolean
) RETURNS TABLE (
    workflow text, token bigint, at timestamptz, attempt bigint, lapses bigint, due timestamptz, more boolean, keys text[], vals text[]
) @owner@ SET enable_bitmapscan = off SET enable_sort = off AS $durable$
DECLARE
    moment timestamptz := clock_timestamp();
    -- Some whose holder may have died, then all that are due. A cursor meets each row once, and locks no more than it gives.
    rows_ CURSOR FOR SELECT * FROM (
        SELECT * FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look <= moment
        ORDER BY x.look LIMIT 50 FOR NO KEY UPDATE SKIP LOCKED
    ) AS held UNION ALL SELECT * FROM (
        SELECT * FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look IS NULL AND x.reason IS NULL AND x.due <= moment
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
    was_set_back boolean;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    busy := NOT pg_try_advisory_xact_lock_shared(hashtextextended(q, @lock@ - 1));  -- somebody pauses or resumes the queue
    SELECT EXISTS (SELECT FROM @schema@.workflow_paused x WHERE x.queue = q),
        EXISTS (SELECT FROM @schema@.workflow_priority x WHERE x.queue = q AND x.due <= moment),
        -- `look` is at most one lease away, unless the clock was set back. In that case the lease counts from now. [CKP-CLAIM-BACK]
        (SELECT x.look > moment + x.lease + interval '1 second' FROM @schema@.workflow_queue x
            WHERE x.queue = q AND x.look IS NOT NULL ORDER BY x.look DESC LIMIT 1)
    INTO is_paused, has_urgent, was_set_back;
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
    IF was_set_back THEN
        UPDATE @schema@.workflow_queue x SET look = moment + x.lease, seen = least(x.seen, moment)
        WHERE x.queue = q AND x.look > moment + x.lease;
    END IF;
    FOR r IN rows_ LOOP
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
        EXIT WHEN taken >= most OR passed >= 100;
    END LOOP;
    IF taken < most THEN
        workflow := NULL;
        token := NULL;
        keys := NULL;
        vals := NULL;
        at := clock_timestamp();
        more := passed >= 100;
        due := CASE WHEN busy THEN at ELSE least(
            (SELECT min(x.due) FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look IS NULL AND x.reason IS NULL),
            (SELECT min(x.look) FROM @schema@.workflow_queue x WHERE x.queue = q AND x.look IS NOT NULL)
        ) END;
        RETURN NEXT;
    END IF;
END $durable$;

-- For the release before, which expects the row without a workflow only by itself.
CREATE OR REPLACE FUNCTION @schema@.workflow_begin_v1(
    q text, lease_ interval, budget interval, most integer, room integer, worker_ text, asks boolean
) RETURNS TABLE (
    workflow text, token bigint, at timestamptz, attempt bigint, lapses bigint, due timestamptz, more boolean, keys text[], vals text[]
) @owner@ AS $durable$
BEGIN
    RETURN QUERY SELECT b.workflow, b.token, b.at, b.attempt, b.lapses, b.due, b.more, b.keys, b.vals
    FROM @schema@.workflow_begin_v2(q, lease_, budget, most, room, worker_, asks) WITH ORDINALITY AS b
    WHERE b.workflow IS NOT NULL OR b.ordinality = 1;
END $durable$;

-- The outcome of a workflow, or why it has failed. A large outcome is left out: many of these calls share one answer. [DUR-RESULT]
CREATE FUNCTION @schema@.workflow_result_v1(w text, OUT outcome text, OUT reason text, OUT is_large boolean) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $durable$
BEGIN
    SELECT CASE WHEN octet_length(p.value) <= 64000 THEN p.value END INTO outcome
    FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:';
    is_large := FOUND AND outcome IS NULL;
    IF NOT FOUND THEN
        SELECT r.reason INTO reason FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.reason IS NOT NULL ORDER BY r.reason DESC;
    END IF;
END $durable$;

-- Whether the overview has a row for a workflow, at a small part of the cost of that row. [RUN-TOLD]
CREATE FUNCTION @schema@.workflow_exists_v1(w text) RETURNS boolean LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $durable$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w)
        OR EXISTS (SELECT FROM @schema@.workflow_queue r WHERE r.workflow = w)
        OR EXISTS (SELECT FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.held AND now() < least(c.seen + c.alive, c.until));
END $durable$;

-- One poll for all who wait in a process. Each probe is a list of a workflow and a number. Gives the places, from zero, of those whose stream has
-- a later entry or, without a number, whose workflow has a result. [DUR-RESULT] [STR-READ]
CREATE FUNCTION @schema@.workflow_changed_v1(probes jsonb) RETURNS SETOF integer LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $durable$
BEGIN
    RETURN QUERY SELECT (x.place - 1)::integer FROM jsonb_array_elements(probes) WITH ORDINALITY AS x (probe, place)
    WHERE CASE WHEN x.probe ->> 1 IS NULL THEN coalesce(
        (SELECT true FROM @schema@.workflow_checkpoint p WHERE p.workflow = x.probe ->> 0 AND p.key = 'outcome:'),
        (SELECT true FROM @schema@.workflow_queue r WHERE r.workflow = x.probe ->> 0 AND r.reason IS NOT NULL LIMIT 1))
    ELSE (SELECT true FROM @schema@.workflow_stream s WHERE s.workflow = x.probe ->> 0 AND s.number > (x.probe ->> 1)::bigint LIMIT 1) END;
END $durable$;

-- As in 0002. It keeps the options of the start, and the priority. [STA-NOTE] [STA-AHEAD]
CREATE OR REPLACE FUNCTION @schema@.workflow_restart_v1(w text, t bigint, q text, receipt_ bigint, val text, life text, after_ text)
RETURNS void @owner@
AS $durable$
DECLARE
    moment timestamptz;
    due_ timestamptz;
    claim @schema@.workflow_claim;
    kept integer;
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    due_ := @schema@.workflow_ranked_v1(w, q, clock_timestamp());
    UPDATE @schema@.workflow_queue r SET due = due_, attempt = 1, lapses = 0, newer = false, receipt = NULL, look = NULL,
        seen = NULL, lease = NULL
    WHERE r.workflow = w AND r.queue = q AND r.receipt = receipt_;
    PERFORM @schema@.workflow_lock_v1(w);
    PERFORM 1 FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR UPDATE;  -- waits for joined transactions
    moment := clock_timestamp();
    UPDATE @schema@.workflow_claim c SET held = false, waiting = NULL, reason = NULL, trace = NULL, failed = NULL, moved = moment
    WHERE c.workflow = w AND c.token = t AND c.held
        AND NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:')
    RETURNING * INTO claim;
    IF NOT FOUND THEN
        IF EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'input' AND p.token = t) THEN
            RETURN;  -- it has landed already
        END IF;
        RAISE EXCEPTION 'fenced' USING ERRCODE = 'DU002';
    END IF;
    kept := @schema@.workflow_clear_v1(w, after_, true);
    INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, token, worker)
    VALUES (w, 'input', val, kept + 1, moment, t, claim.worker), (w, 'life:', life, kept + 2, moment, t, claim.worker);
    IF NOT EXISTS (SELECT FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q) THEN  -- it may have been cancelled
        PERFORM @schema@.workflow_waiting_v1(w);
    END IF;
    IF claim.wanted THEN
        PERFORM @schema@.workflow_look_v1(w, NULL);
    END IF;
END $durable$;

-- As in 0002, and the next wakeup has the workflow's priority. [STA-AHEAD]
CREATE OR REPLACE FUNCTION @schema@.workflow_end_v1(
    w text, t bigint, q text, receipt_ bigint, due_ timestamptz, delay interval, attempt_ bigint, lapses_ bigint, given_up text,
    waiting_ jsonb, reason_ text, trace_ text
) RETURNS boolean @owner@ AS $durable$
DECLARE
    newer_ boolean;
    met boolean := false;
    moment timestamptz;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    IF q IS NOT NULL THEN
        SELECT r.newer INTO newer_ FROM @schema@.workflow_queue r
        WHERE r.workflow = w AND r.queue = q AND r.receipt = receipt_ FOR NO KEY UPDATE;
    END IF;
    moment := clock_timestamp();
    due_ := coalesce(due_, moment + delay);
    IF newer_ THEN
        due_ := least(due_, moment);
    END IF;
    IF newer_ IS NULL THEN  -- answered already, taken by another, or cancelled
        due_ := NULL;
    ELSIF given_up IS NULL AND due_ IS NULL THEN
        DELETE FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q;
        PERFORM @schema@.workflow_waiting_v1(w);
    ELSE
        IF given_up IS NULL THEN
            due_ := @schema@.workflow_ranked_v1(w, q, due_);
        END IF;
        UPDATE @schema@.workflow_queue r SET due = CASE WHEN given_up IS NULL THEN due_ ELSE moment END, reason = given_up,
            attempt = attempt_, lapses = lapses_, newer = false, receipt = NULL, look = NULL, seen = NULL, lease = NULL
        WHERE r.workflow = w AND r.queue = q;
    END IF;
    IF waiting_ IS NULL AND reason_ IS NULL THEN
        UPDATE @schema@.workflow_claim c SET held = false, moved = moment
        WHERE c.workflow = w AND c.token = t AND c.held RETURNING c.wanted INTO met;
    ELSE
        UPDATE @schema@.workflow_claim c SET held = false, moved = moment, waiting = coalesce(waiting_, c.waiting), reason = reason_,
            trace = trace_, queue = CASE WHEN reason_ IS NULL THEN q ELSE c.queue END,
            failed = CASE WHEN reason_ IS NOT NULL THEN moment END
        WHERE c.workflow = w AND c.token = t AND c.held RETURNING c.wanted INTO met;
    END IF;
    IF due_ > moment + interval '1 minute' THEN  -- otherwise a search for waiting workflows would also read all that waited once and sleep now
        DELETE FROM @schema@.workflow_waiting x WHERE x.workflow = w;
    END IF;
    IF met THEN
        PERFORM @schema@.workflow_look_v1(w, NULL);
    END IF;
    RETURN coalesce(met, false) OR (due_ IS NOT NULL AND given_up IS NULL);
END $durable$;

-- To plan the overview for each call takes several times as long as to read one workflow's row of it.
ALTER FUNCTION @schema@.workflow_page_v1 SET plan_cache_mode = force_generic_plan;

REVOKE ALL ON FUNCTION @schema@.workflow_tag_v1, @schema@.workflow_start_v1, @schema@.workflow_deliver_or_start_v1, @schema@.workflow_pause_v1,
    @schema@.workflow_begin_v2, @schema@.workflow_record_all_v1, @schema@.workflow_add_all_v1, @schema@.workflow_finish_all_v1 FROM PUBLIC;
