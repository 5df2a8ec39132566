-- The wait lists of limits. A list has the name of the first slot that a call names, and that name's lock. The slots of a call are a JSON list
-- of objects with name, step, most and keep.

CREATE TABLE @schema@.workflow_waiter (
    name text COLLATE "C" NOT NULL,
    ticket bigint NOT NULL,
    workflow text COLLATE "C" NOT NULL,
    queue text COLLATE "C" NOT NULL,
    since timestamptz NOT NULL,
    asks timestamptz,
    PRIMARY KEY (name, ticket),
    UNIQUE (name, workflow)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
COMMENT ON TABLE @schema@.workflow_waiter IS 'The workflows that wait for a slot under each name, in the order of their tickets, and since when.';
COMMENT ON COLUMN @schema@.workflow_waiter.asks IS 'When it will ask again. NULL: when it is woken.';

-- Take the locks of the names, and remove the places that have ended.
CREATE FUNCTION @schema@.workflow_lock_slots_v1(slots jsonb) RETURNS void LANGUAGE plpgsql AS $durable$
DECLARE
    name_ text;
BEGIN
    FOR name_ IN SELECT s ->> 'name' FROM jsonb_array_elements(slots) AS s ORDER BY 1 LOOP
        PERFORM pg_advisory_xact_lock(hashtextextended(name_, @lock@ + 1));
        DELETE FROM @schema@.workflow_places p WHERE p.name = name_ AND p.ends <= clock_timestamp();
    END LOOP;
END $durable$;

-- How many slots are free, and when the first waiter who gets none of them should ask. [LIM-NEXT]
CREATE FUNCTION @schema@.workflow_vacancy_v1(slots jsonb, patience interval, OUT free bigint, OUT soon timestamptz) LANGUAGE plpgsql AS $durable$
DECLARE
    slot record;
    taken bigint;
    first_end timestamptz;
BEGIN
    FOR slot IN SELECT * FROM jsonb_to_recordset(slots) AS s (name text, most bigint) LOOP
        SELECT count(*), min(p.ends) INTO taken, first_end FROM @schema@.workflow_places p WHERE p.name = slot.name;
        free := least(free, greatest(slot.most - taken, 0));
        IF taken >= slot.most THEN
            soon := greatest(soon, first_end, clock_timestamp() + interval '1 millisecond');
        END IF;
    END LOOP;
    soon := coalesce(soon, clock_timestamp() + patience);
END $durable$;

-- Make a workflow due at `due_` at the latest. False if it has no wakeup, or has failed. [LIM-GONE]
CREATE FUNCTION @schema@.workflow_bring_forward_v1(w text, q text, due_ timestamptz) RETURNS boolean LANGUAGE plpgsql AS $durable$
BEGIN
    UPDATE @schema@.workflow_queue r SET newer = r.receipt IS NOT NULL, due = CASE WHEN r.receipt IS NULL THEN least(r.due, due_) ELSE r.due END
    WHERE r.workflow = w AND r.queue = q AND r.reason IS NULL;
    RETURN FOUND;
END $durable$;

-- Wake those for whom there is a slot, 64 at most, and set the timer of the next. Gives whether a wakeup changed.
-- [LIM-WAKE] [LIM-NEXT] [LIM-OVERDUE] [LIM-GONE]
CREATE FUNCTION @schema@.workflow_advance_v1(slots jsonb, patience interval) RETURNS boolean LANGUAGE plpgsql AS $durable$
DECLARE
    name_ text := slots -> 0 ->> 'name';
    moment timestamptz := clock_timestamp();
    waiter @schema@.workflow_waiter;
    left_ bigint;
    soon timestamptz;
    asks_ timestamptz;
    has_woken boolean := false;
BEGIN
    FOR waiter IN SELECT * FROM @schema@.workflow_waiter x WHERE x.name = name_ ORDER BY x.ticket LOOP
        IF left_ IS NULL THEN
            SELECT least(v.free, 64), v.soon INTO left_, soon FROM @schema@.workflow_vacancy_v1(slots, patience) AS v;
        END IF;
        IF waiter.asks < moment - patience * 60 THEN
            DELETE FROM @schema@.workflow_waiter x WHERE x.name = name_ AND x.ticket = waiter.ticket;
        END IF;
        CONTINUE WHEN waiter.asks < moment - patience;
        asks_ := CASE WHEN left_ > 0 THEN moment ELSE soon END;
        IF waiter.asks IS NULL OR waiter.asks > (CASE WHEN left_ > 0 THEN asks_ ELSE asks_ + interval '1 second' END) THEN
            IF NOT @schema@.workflow_bring_forward_v1(waiter.workflow, waiter.queue, CASE WHEN left_ > 0 THEN asks_ - patience ELSE asks_ END) THEN
                DELETE FROM @schema@.workflow_waiter x WHERE x.name = name_ AND x.ticket = waiter.ticket;
                CONTINUE;
            END IF;
            UPDATE @schema@.workflow_waiter x SET asks = asks_ WHERE x.name = name_ AND x.ticket = waiter.ticket;
            has_woken := true;
        END IF;
        EXIT WHEN left_ = 0;
        left_ := left_ - 1;
    END LOOP;
    RETURN has_woken;
END $durable$;

-- Take the slots, or join the wait list: then `behind` is not NULL. [LIM-SLOTS] [LIM-ORDER] [LIM-KEPT]
CREATE FUNCTION @schema@.workflow_acquire_v1(
    w text, t bigint, q text, slots jsonb, patience interval,
    OUT fenced boolean, OUT has_woken boolean, OUT behind bigint, OUT waited interval, OUT ask_in interval
) @owner@ AS $durable$
DECLARE
    name_ text := slots -> 0 ->> 'name';
    moment timestamptz;
    lacking jsonb;
    free bigint;
    soon timestamptz;
    ticket_ bigint;
    ahead bigint;
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    PERFORM @schema@.workflow_lock_slots_v1(slots);
    moment := clock_timestamp();
    fenced := NOT EXISTS (SELECT FROM @schema@.workflow_claim c
        WHERE c.workflow = w AND c.token = t AND c.held AND moment < least(c.seen + c.alive, c.until));
    SELECT jsonb_agg(s) INTO lacking FROM jsonb_array_elements(slots) AS s WHERE NOT EXISTS (
        SELECT FROM @schema@.workflow_place p WHERE p.name = s ->> 'name' AND p.workflow = w AND p.token = t AND p.step = s ->> 'step');
    IF fenced OR lacking IS NULL THEN
        RETURN;
    END IF;
    SELECT v.free, v.soon INTO free, soon FROM @schema@.workflow_vacancy_v1(lacking, patience) AS v;
    ticket_ := coalesce(
        (SELECT x.ticket FROM @schema@.workflow_waiter x WHERE x.name = name_ AND x.workflow = w),
        (SELECT max(x.ticket) + 1 FROM @schema@.workflow_waiter x WHERE x.name = name_), 0);
    SELECT count(*) INTO ahead FROM (
        SELECT FROM @schema@.workflow_waiter x WHERE x.name = name_ AND x.ticket < ticket_ AND coalesce(x.asks >= moment - patience, true)
        ORDER BY x.ticket LIMIT free + 1
    ) AS before;
    IF ahead < free THEN
        INSERT INTO @schema@.workflow_place (name, workflow, token, step, until)
        SELECT s.name, w, t, s.step, moment + s.keep FROM jsonb_to_recordset(lacking) AS s (name text, step text, keep interval);
        DELETE FROM @schema@.workflow_waiter x WHERE x.name = name_ AND x.ticket = ticket_;
    ELSE
        INSERT INTO @schema@.workflow_waiter AS x (name, ticket, workflow, queue, since, asks)
        VALUES (name_, ticket_, w, q, moment, CASE WHEN ahead = free THEN soon END)
        ON CONFLICT (name, ticket) DO UPDATE SET asks = excluded.asks, queue = excluded.queue
        RETURNING moment - x.since, x.asks - moment INTO waited, ask_in;
        SELECT ticket_ - min(x.ticket) INTO behind FROM @schema@.workflow_waiter x WHERE x.name = name_;
    END IF;
    has_woken := @schema@.workflow_advance_v1(slots, patience);
END $durable$;

-- Give the slots back, and wake the next waiters. Gives whether a wakeup changed. [LIM-WAKE]
CREATE FUNCTION @schema@.workflow_vacate_v1(w text, t bigint, slots jsonb, patience interval) RETURNS boolean @owner@ AS $durable$
DECLARE
    slot record;
BEGIN
    PERFORM @schema@.workflow_check_v1(true);
    PERFORM @schema@.workflow_lock_slots_v1(slots);
    FOR slot IN SELECT * FROM jsonb_to_recordset(slots) AS s (name text, step text) LOOP
        PERFORM @schema@.workflow_leave_v1(slot.name, w, t, slot.step);
    END LOOP;
    RETURN @schema@.workflow_advance_v1(slots, patience);
END $durable$;

REVOKE ALL ON FUNCTION @schema@.workflow_acquire_v1, @schema@.workflow_vacate_v1 FROM PUBLIC;
