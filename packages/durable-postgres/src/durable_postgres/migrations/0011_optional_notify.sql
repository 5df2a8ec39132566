-- A caller of the functions durable_… can leave out their NOTIFY, and a delay may be negative.
--
-- The choice is a setting, because another argument would make another function: the old one could not be dropped under a view, and beside it
-- a GRANT without the arguments would be ambiguous.

-- It sends nothing after `SET LOCAL durable.notify = off`: the commits that have sent a NOTIFY hold one lock of the whole server in turn.
CREATE OR REPLACE FUNCTION @schema@.workflow_notify_v1(w text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $durable$
DECLARE
    setting text := lower(coalesce(current_setting('durable.notify', true), ''));  -- empty, not NULL, once a SET LOCAL has ended
    schema_ text := (parse_ident('@literal@'))[1];
    channel text := 'durable_' || left(encode(sha256(convert_to(schema_, 'UTF8')), 'hex'), 16);
BEGIN
    IF setting IN ('', 'on', 'true', 'yes', '1') THEN
        PERFORM @schema@.workflow_hint_v1(channel, 'sql #' || pg_current_xact_id(), jsonb_build_array(jsonb_build_array('workflow', w)));
    ELSIF setting NOT IN ('off', 'false', 'no', '0') THEN
        RAISE EXCEPTION 'workflow %: the setting durable.notify must be on or off, and is %', quote_literal(left(w, 80)), quote_literal(setting)
            USING ERRCODE = '22023';
    END IF;
END $durable$;

-- A negative delay means now, as a time in the past does in Python. It does not put the workflow ahead of others.
CREATE OR REPLACE FUNCTION @schema@.durable_start(
    workflow text, input jsonb DEFAULT NULL, queue text DEFAULT 'default', delay interval DEFAULT '0', tags jsonb DEFAULT NULL
) RETURNS boolean @owner@ AS $durable$
DECLARE
    called text := @schema@.workflow_check_write_v1(workflow);
    encoded text := @schema@.workflow_encode_v1(coalesce(input, 'null'), 'the input of ' || called);
    seconds numeric := extract(epoch FROM delay);
    note text := CASE WHEN seconds > 0 THEN jsonb_build_object('delay', seconds)::text END;
BEGIN
    PERFORM @schema@.workflow_check_name_v1(queue, 'the queue of ' || called, 1000);
    IF (seconds <= 365000 * 86400::bigint) IS NOT TRUE THEN
        RAISE EXCEPTION 'the delay of % must be at most 365000 days, and is %', called, coalesce(delay::text, 'NULL') USING ERRCODE = '22023';
    END IF;
    seconds := greatest(seconds, 0);
    PERFORM @schema@.workflow_check_tags_v1(tags, called);
    IF @schema@.workflow_start_v1(workflow, queue, encoded, note, make_interval(secs => seconds), interval '0', tags, false) IS NOT NULL THEN
        RETURN false;
    END IF;
    PERFORM @schema@.workflow_notify_v1(workflow);
    RETURN true;
END $durable$;
