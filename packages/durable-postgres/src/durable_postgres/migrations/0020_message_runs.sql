-- Message ids are kept for seven days, each run that a message starts has its own idempotency keys, and `durable_cancel` covers the calls that
-- have followed a deadline. No table changes, and the store also works without this migration.

-- What `workflow_clear_v1` does, for a caller that knows whether the workflow is an entity. The first call in each hour begins a search for old
-- ids, and each call takes it a page further. Until it ends, a row of `workflow_sent` has the last id that it has looked at. [DUR-RESTART-ONCE]
CREATE FUNCTION @schema@.workflow_clear_v2(w text, after_ text, keeps boolean, is_entity boolean) RETURNS integer LANGUAGE plpgsql AS $durable$
DECLARE
    kept CONSTANT interval := CASE WHEN is_entity THEN interval '24 hours' ELSE interval '168 hours' END;  -- an id at least, after its message has gone
    cursor_row CONSTANT text := repeat('~', 1001);  -- longer than any sender's id
    moment timestamptz := clock_timestamp();
    hour_ timestamptz := date_trunc('hour', moment);
    last_key text;
    checked text;
    last_id text;
    added bigint := 0;
    most bigint;
    seen bigint;
    was_told boolean := EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'cancelled:');
    one @schema@.workflow_checkpoint;
    count_ integer := 0;
BEGIN
    SELECT max(p.key) INTO last_key FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key < 'inbox;';
    IF last_key IS NOT NULL THEN
        INSERT INTO @schema@.workflow_sent (workflow, once, key, at) VALUES (w, '', last_key, 'infinity')
        ON CONFLICT (workflow, once) DO UPDATE SET key = excluded.key;
        INSERT INTO @schema@.workflow_sent (workflow, once, key, at)
        SELECT p.workflow, p.once, p.key, moment FROM @schema@.workflow_checkpoint p
        WHERE p.workflow = w AND p.once IS NOT NULL AND p.key <= after_;
        GET DIAGNOSTICS added = ROW_COUNT;
    END IF;

    SELECT s.key INTO checked FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = cursor_row;
    IF FOUND OR NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:' AND p.at >= hour_) THEN
        checked := coalesce(checked, '');
        most := 1024 + 4 * added;  -- so that a search ends however many messages come meanwhile
        SELECT count(*), max(page.once) INTO seen, last_id FROM (
            SELECT s.once FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once > checked ORDER BY s.once LIMIT (SELECT most)
        ) AS page;
        DELETE FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once > checked AND s.once <= last_id AND s.at < moment - kept;
        IF seen = most THEN
            INSERT INTO @schema@.workflow_sent (workflow, once, key, at) VALUES (w, cursor_row, last_id, 'infinity')
            ON CONFLICT (workflow, once) DO UPDATE SET key = excluded.key;
        ELSE
            DELETE FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = cursor_row;
        END IF;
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

-- Recognizes an entity by its records, and leaves the work to `workflow_clear_v2`.
CREATE OR REPLACE FUNCTION @schema@.workflow_clear_v1(w text, after_ text, keeps boolean) RETURNS integer LANGUAGE plpgsql AS $durable$
DECLARE
    is_entity boolean := EXISTS (
        SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key > 'life:entity:turn:' AND p.key < 'life:entity:turn;');
BEGIN
    RETURN @schema@.workflow_clear_v2(w, after_, keeps, is_entity);
END $durable$;

-- As in 0017, but it keeps ids only as long as an entity needs them. [FIL-RESTART-REPEAT]
CREATE OR REPLACE FUNCTION @schema@.workflow_file_and_restart_v1(
    w text, t bigint, q text, receipt_ bigint, records jsonb, finished jsonb, after_ text, due_ timestamptz, waiting_ jsonb, marks jsonb,
    OUT is_filed boolean, OUT again boolean
) @owner@ AS $durable$
DECLARE
    has_delivery boolean;
    maker text;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    PERFORM FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q AND r.receipt = receipt_ FOR NO KEY UPDATE;  -- the order of locks
    has_delivery := FOUND;
    unused := @schema@.workflow_lock_v1(w);
    PERFORM FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR UPDATE;  -- waits for joined transactions
    SELECT c.worker INTO maker FROM @schema@.workflow_claim c
    WHERE c.workflow = w AND c.token = t AND c.held
        AND NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:');
    IF NOT FOUND THEN
        IF NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'input' AND p.token = t) THEN
            RAISE EXCEPTION 'fenced' USING ERRCODE = 'DU002';
        END IF;
        is_filed := true;  -- it has landed already
        again := true;
        RETURN;
    END IF;
    unused := @schema@.workflow_require_v1(w, t, marks, false);
    is_filed := NOT @schema@.workflow_any_taken_v1(finished);
    IF is_filed THEN
        unused := @schema@.workflow_write_filed_v1(w, t, maker, @schema@.workflow_clear_v2(w, after_, true, true), records, finished);
        again := @schema@.workflow_end_v1(w, t, q, receipt_, due_, NULL, 1, 0, NULL, waiting_, NULL, '');
        IF NOT has_delivery THEN  -- it may have been cancelled
            PERFORM @schema@.workflow_waiting_v1(w);
        END IF;
    END IF;
END $durable$;

-- As in 0012, but a workflow without records also gets `life`. Without `t`, that is the encoding of `keys.first_life`, or NULL from a client of
-- 0.14. [STA-DELIVER]
CREATE OR REPLACE FUNCTION @schema@.workflow_deliver_or_start_v1(
    w text, q text, val text, note text, delay interval, ahead_ interval, tags jsonb, alone boolean, message text, sender text, t bigint, life text,
    OUT key text, OUT stored text, OUT state text, OUT waits jsonb, OUT token bigint
) @owner@ AS $durable$
DECLARE
    is_repeat boolean;
    is_anew boolean;
    is_unknown boolean;
    is_running boolean := false;
    last_token bigint;
    moment timestamptz;
BEGIN
    PERFORM @schema@.workflow_check_v1(alone);
    PERFORM @schema@.workflow_lock_wakeup_v1(w);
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
        is_unknown := NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1);
        is_running := @schema@.workflow_start_v1(w, q, val, note, delay, ahead_, tags, alone) IS NOT NULL;
        IF is_unknown AND NOT is_running AND life IS NOT NULL THEN
            -- After the start, because of the order of locks. The position is taken if a joined transaction has just added a record.
            INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at)
            VALUES (w, 'life:', life, CASE WHEN note IS NULL THEN 2 ELSE 3 END, clock_timestamp()) ON CONFLICT DO NOTHING;
        END IF;
        moment := clock_timestamp();
        UPDATE @schema@.workflow_claim c SET held = false, moved = moment
        WHERE c.workflow = w AND c.held
            AND EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:ending:' || c.token);
    END IF;
    SELECT * INTO key, stored, state, waits
    FROM @schema@.workflow_add_v1(w, CASE WHEN is_running THEN q END, NULL, message, sender, is_running, interval '0', alone);
END $durable$;

-- As in 0012, but the first run gets a `life:` too. [STA-DELIVER]
CREATE OR REPLACE FUNCTION @schema@.durable_enqueue(
    job text, waiting_key text, arguments jsonb DEFAULT NULL, queue text DEFAULT 'default', delay interval DEFAULT '0', tags jsonb DEFAULT NULL
) RETURNS text @owner@ AS $durable$
DECLARE
    w text := job || '/waiting:' || waiting_key;
    q text := queue;
    input jsonb := coalesce(arguments, '{}');
    seconds numeric := extract(epoch FROM delay);
    called text;
    encoded text;
    begins text;
    message text;
    life bigint;
    is_new boolean;
    has_wakeup boolean;
    added record;
    moment timestamptz;
BEGIN
    PERFORM @schema@.workflow_check_name_v1(job, 'the name of a job', 1000);
    PERFORM @schema@.workflow_check_name_v1(waiting_key, 'the waiting_key of job ' || quote_literal(left(job, 80)), 1000);
    called := @schema@.workflow_check_write_v1(w);
    PERFORM @schema@.workflow_check_name_v1(q, 'the queue of ' || called, 1000);
    PERFORM @schema@.workflow_check_tags_v1(tags, called);
    IF strpos(job, '/') > 0 THEN
        RAISE EXCEPTION '%: the name of a job has no slash, and its key is the second argument', called USING ERRCODE = '22023';
    ELSIF jsonb_typeof(input) <> 'object' THEN
        RAISE EXCEPTION 'the arguments of % must be a JSON object, such as {"user_id": 42}', called USING ERRCODE = '22023';
    ELSIF (seconds <= 365000 * 86400::bigint) IS NOT TRUE THEN
        RAISE EXCEPTION 'the delay of % must be at most 365000 days, and is %', called, coalesce(delay::text, 'NULL') USING ERRCODE = '22023';
    END IF;
    delay := make_interval(secs => greatest(seconds, 0));
    IF seconds > 0 THEN
        begins := to_char((clock_timestamp() + delay) AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"+00:00"');
    END IF;
    encoded := @schema@.workflow_encode_v1(input, 'the arguments of ' || called);
    message := @schema@.workflow_encode_v1(
        jsonb_build_object('durable:message', jsonb_build_object('positional', NULL, 'begins', begins), 'start', input),
        'the call of ' || called);
    LOOP
        is_new := @schema@.workflow_start_v1(w, q, encoded, '{"by_message": true}', delay, interval '0', tags, false) IS NULL;
        EXIT WHEN is_new;
        has_wakeup := @schema@.workflow_lock_wakeup_v1(w);
        IF EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:') THEN
            PERFORM @schema@.workflow_reopen_v1(w);
        ELSIF EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'input') THEN
            EXIT WHEN has_wakeup;
            PERFORM @schema@.workflow_wake_v1(w, coalesce((SELECT c.queue FROM @schema@.workflow_claim c WHERE c.workflow = w),
                (SELECT r.queue FROM @schema@.workflow_queue r WHERE r.workflow = w LIMIT 1), q), clock_timestamp());
        END IF;
    END LOOP;
    IF is_new THEN  -- as `keys.first_life` without a `once`. The position is taken unless the note and the input are the only records.
        life := -1 - ('x' || left(replace(gen_random_uuid()::text, '-', ''), 12))::bit(48)::bigint;
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at)
        VALUES (w, 'life:', life::text, 3, clock_timestamp()) ON CONFLICT DO NOTHING;
    END IF;
    added := @schema@.workflow_add_v1(w, CASE WHEN NOT is_new THEN q END, NULL, message, NULL, false, interval '0', false);
    IF added.key IS NULL THEN
        RAISE EXCEPTION 'the inbox of % is full', called USING ERRCODE = '54000';
    ELSIF NOT is_new THEN
        -- After the message, which has waited for a pass that was just writing this marker.
        moment := clock_timestamp();
        UPDATE @schema@.workflow_claim c SET held = false, moved = moment
        WHERE c.workflow = w AND c.held
            AND EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:ending:' || c.token);
        PERFORM @schema@.workflow_revive_v1(w, false);
    END IF;
    PERFORM @schema@.workflow_notify_v1(w);
    RETURN w;
END $durable$;

-- As in 0012, but a deadline is recorded late, and so may stand behind calls that it does not cover. [RUN-SEND-LATE]
CREATE OR REPLACE FUNCTION @schema@.durable_cancel(workflow text, reason text DEFAULT '') RETURNS void @owner@ AS $durable$
DECLARE
    w text := workflow;
    called text := @schema@.workflow_check_write_v1(w);
    why jsonb := to_jsonb(coalesce(reason, ''));
    first_cancel integer;
BEGIN
    PERFORM @schema@.workflow_deliver_v1(w, 'cancel:', @schema@.workflow_encode_v1(why, 'the reason to cancel ' || called), NULL, false, called);
    SELECT CASE WHEN p.value = '"its deadline has passed"' THEN 0 ELSE p.position END INTO first_cancel
    FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'cancel:';
    IF NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:') AND EXISTS (
        SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key < 'inbox;' AND (
            (p.position > first_cancel AND strpos(p.value, '"durable:message"') > 0 AND strpos(p.value, '"start"') > 0)
            OR (strpos(p.value, '"durable:signal"') > 0 AND strpos(p.value, '"durable:cancel"') > 0))
    ) THEN
        PERFORM @schema@.workflow_deliver_v1(
            w, NULL, jsonb_build_object('durable:signal', 'durable:cancel', 'value', why, 'has_id', true)::text, NULL, true, called);
    END IF;
    PERFORM @schema@.workflow_revive_v1(w, false);
    PERFORM @schema@.workflow_notify_v1(w);
END $durable$;

REVOKE ALL ON FUNCTION @schema@.workflow_clear_v2 FROM PUBLIC;
