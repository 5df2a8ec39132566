-- `durable_enqueue` enqueues a job with a `waiting_key`, each `durable_cancel` covers the calls before it, and `durable_signal`
-- reaches a workflow that waits for one signal again.
--
-- The first is a function of its own, because another argument of `durable_start` would break grants, or objects that depend on it.

-- Lock the wakeup of a workflow, and give whether it has one. Callers that find none take turns, so that no two begin a finished workflow anew
-- at once: an INSERT waits for the transaction that has inserted the same key, even if that has deleted the row again. [STA-AGAIN]
CREATE FUNCTION @schema@.workflow_lock_wakeup_v1(w text) RETURNS boolean LANGUAGE plpgsql AS $durable$
BEGIN
    PERFORM 1 FROM @schema@.workflow_queue r WHERE r.workflow = w FOR UPDATE;
    IF NOT FOUND THEN
        INSERT INTO @schema@.workflow_queue (workflow, queue, due, attempt, lapses, newer) VALUES (w, '', 'infinity', 1, 0, false);
        DELETE FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = '';
        PERFORM 1 FROM @schema@.workflow_queue r WHERE r.workflow = w FOR UPDATE;
    END IF;
    RETURN FOUND;
END $durable$;

-- Add a message, and start the workflow unless it is running; the results are those of `workflow_add_v1`. A finished workflow begins anew with
-- the token `t`, which the caller has encoded as `life`. Without one that is high enough nothing changes, and `token` is one to call again with.
-- [STA-DELIVER] [STA-AGAIN] [STA-REPEAT] [STA-ENDING]
CREATE OR REPLACE FUNCTION @schema@.workflow_deliver_or_start_v1(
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
        is_running := @schema@.workflow_start_v1(w, q, val, note, delay, ahead_, tags, alone) IS NOT NULL;
        moment := clock_timestamp();
        UPDATE @schema@.workflow_claim c SET held = false, moved = moment
        WHERE c.workflow = w AND c.held
            AND EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:ending:' || c.token);
    END IF;
    SELECT * INTO key, stored, state, waits
    FROM @schema@.workflow_add_v1(w, CASE WHEN is_running THEN q END, NULL, message, sender, is_running, interval '0', alone);
END $durable$;

-- Remove the records of a finished workflow, as `workflow_deliver_or_start_v1` does, but with row locks only. The caller has locked the wakeup.
-- [STA-AGAIN]
CREATE FUNCTION @schema@.workflow_reopen_v1(w text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $durable$
DECLARE
    t bigint;
BEGIN
    SELECT c.token + 1 INTO t FROM @schema@.workflow_claim c WHERE c.workflow = w FOR UPDATE;
    PERFORM 1 FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR UPDATE;  -- waits for joined transactions
    IF NOT FOUND THEN  -- it was deleted meanwhile
        RETURN;
    END IF;
    t := greatest(t, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint);
    DELETE FROM @schema@.workflow_queue r WHERE r.workflow = w;
    UPDATE @schema@.workflow_claim c SET token = t, held = false, wanted = false, waiting = NULL, queue = NULL, reason = NULL, trace = NULL,
        failed = NULL
    WHERE c.workflow = w;
    PERFORM @schema@.workflow_clear_v1(w, 'inbox;', false);
    DELETE FROM @schema@.workflow_tag x WHERE x.workflow = w;
    DELETE FROM @schema@.workflow_priority x WHERE x.workflow = w;
    INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at) VALUES (w, 'life:', t::text, 1, clock_timestamp());
END $durable$;

-- As `job.options(waiting_key=...).delay(...)`. Gives the id of the job. [RUN-JOB-WAITING-KEY] [STA-DELIVER] [STA-ENDING]
-- One UPDATE may call it for every row of a table, and the server has memory for only some thousand advisory locks. So it does not take the
-- lock of the workflow. It locks the wakeup, which whoever ends, restarts or deletes the workflow needs first.
CREATE FUNCTION @schema@.durable_enqueue(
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
COMMENT ON FUNCTION @schema@.durable_enqueue(text, text, jsonb, text, interval, jsonb) IS 'Enqueues a job, or joins the run of that waiting_key which has not begun. Gives its id.';

-- As `durable_core.signal`, but it checks no type. See `durable_core.history.signals` for the form of a late signal, and `_later_waits`
-- beside it for the names of the waits. [RUN-SIGNAL] [RUN-SIGNAL-LATE]
CREATE OR REPLACE FUNCTION @schema@.durable_signal(workflow text, key text, value jsonb, once text DEFAULT NULL) RETURNS void @owner@ AS $durable$
DECLARE
    w text := workflow;
    k text := regexp_replace(key, '(.) [(]durable:wait [0-9]+[)]$', E'\\1');
    called text := @schema@.workflow_check_write_v1(w);
    what text := format('the signal %L to %s', left(k, 80), called);
    encoded text;
    parts text;  -- of the id of the message
    life text;
    waits integer := 0;  -- that have ended
    ended record;
    latest record;
    sender text;
    added record;
BEGIN
    PERFORM @schema@.workflow_check_name_v1(k, 'the key of a signal to ' || called, 1000);
    IF k = 'input' OR k ~ '^(inbox|until|start|failed|outcome|sleep|clock|read|again|child|ended|began|cancel|cancelled|parent|life|durable):' THEN
        RAISE EXCEPTION '% has a reserved key', what USING ERRCODE = '22023';
    END IF;
    encoded := @schema@.workflow_encode_v1(
        CASE WHEN value IS NOT NULL THEN jsonb_build_object('durable:signal', k, 'value', value, 'has_id', once IS NOT NULL) END, what);
    IF once IS NOT NULL THEN
        PERFORM @schema@.workflow_check_name_v1(once, 'the once of ' || what, 1000);
        parts := format('(%s, %s)', @schema@.workflow_repr_v1(k), @schema@.workflow_repr_v1(once));  -- as `client._signal._message_id`
    ELSE  -- a repeat in this iteration gets the same id
        -- The iteration is read before the answers, so a late signal never names a later one than they belong to.
        SELECT p.value INTO life FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:';
        parts := encoded || coalesce(life, '');
        LOOP
            SELECT p.key, p.value, p.position INTO ended FROM @schema@.workflow_checkpoint p
            WHERE p.workflow = w AND p.key = CASE WHEN waits = 0 THEN k ELSE format('%s (durable:wait %s)', k, waits + 1) END;
            EXIT WHEN NOT FOUND;
            latest := ended;
            waits := waits + 1;
        END LOOP;
    END IF;
    sender := 'signal:' || encode(sha256(convert_to(parts || CASE WHEN waits > 0 THEN ' late ' || waits ELSE '' END, 'UTF8')), 'hex');
    IF waits = 0 THEN
        PERFORM @schema@.workflow_deliver_v1(w, NULL, encoded, sender, true, called);
        PERFORM @schema@.workflow_notify_v1(w);
        RETURN;
    END IF;
    -- The texts are compared and searched, because jsonb refuses some values that Python writes.
    IF rtrim(latest.value, E' \t') = value::text
        AND NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'until:' || latest.key) THEN
        RETURN;  -- a repeat, since that answer cannot be a default
    ELSIF 10 <= (
        SELECT count(*) FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key < 'inbox;'
            AND p.position > latest.position AND strpos(p.value, '"durable:late": ' || to_jsonb(k)::text) > 0
    ) THEN
        RETURN;  -- as `client._signal._MOST_LATE`
    END IF;
    encoded := jsonb_build_object('durable:signals', '[]'::jsonb, 'durable:late', k, 'value', value, 'life', life::jsonb)::text;
    -- Unlike `workflow_deliver_v1`, this takes a workflow that has finished for no error: the key has an answer.
    added := @schema@.workflow_add_v1(w, 'default', NULL, encoded, sender, true, interval '0', false);
    IF added.key IS NULL AND added.state = 'failed' THEN
        added := @schema@.workflow_add_v1(w, NULL, NULL, encoded, sender, false, interval '0', false);
    END IF;
    PERFORM @schema@.workflow_notify_v1(w);
END $durable$;

-- The record `cancel:` covers the messages before it. If it was there already, a mark covers those with `start=` that have come since.
-- See `durable_core.history._calls`. The texts are searched, because jsonb refuses some values that Python writes. [RUN-SEND-CANCEL]
CREATE OR REPLACE FUNCTION @schema@.durable_cancel(workflow text, reason text DEFAULT '') RETURNS void @owner@ AS $durable$
DECLARE
    w text := workflow;
    called text := @schema@.workflow_check_write_v1(w);
    why jsonb := to_jsonb(coalesce(reason, ''));
    first_cancel integer;
BEGIN
    PERFORM @schema@.workflow_deliver_v1(w, 'cancel:', @schema@.workflow_encode_v1(why, 'the reason to cancel ' || called), NULL, false, called);
    SELECT p.position INTO first_cancel FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'cancel:';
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

REVOKE ALL ON FUNCTION @schema@.durable_enqueue(text, text, jsonb, text, interval, jsonb), @schema@.workflow_reopen_v1, @schema@.workflow_lock_wakeup_v1 FROM PUBLIC;
