-- A job's result and its outcome share a commit. No table changes, and the store also works without this migration.

-- For each call, records a step and finishes the workflow, or does neither, and returns which. A call is a list of the workflow, the token, the
-- queue, the receipt, the step, its value, its duration and the outcome. As in `workflow_finish_all_v1`, rows are found by `= ANY`, and a claim
-- that somebody waits for is left to `workflow_finish_v1`. [DUR-WITH] [DUR-WITH-DECLINED] [DUR-WITH-REPEAT]
CREATE FUNCTION @schema@.workflow_finish_with_v1(calls jsonb) RETURNS SETOF boolean @owner@ AS $durable$
DECLARE
    workflows text[] := ARRAY(SELECT x ->> 0 FROM jsonb_array_elements(calls) AS x);
    moment timestamptz;
    written integer[];
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    -- Every end of a turn locks its wakeup before its workflow.
    PERFORM FROM @schema@.workflow_queue r WHERE r.workflow = ANY (workflows)
        AND (r.queue = calls -> (array_position(workflows, r.workflow) - 1) ->> 2) IS TRUE FOR UPDATE;
    PERFORM pg_advisory_xact_lock(hashtextextended(w, @lock@)) FROM unnest(workflows) AS w;
    moment := clock_timestamp();
    -- `array_position` finds the first call of a workflow, and the places of a JSON list count from 0.
    WITH released AS (
        UPDATE @schema@.workflow_claim c SET held = false, waiting = NULL, reason = NULL, trace = NULL, failed = NULL, moved = moment
        WHERE c.workflow = ANY (workflows) AND c.held AND NOT c.wanted
            AND c.token = (calls -> (array_position(workflows, c.workflow) - 1) ->> 1)::bigint
            AND (SELECT true FROM @schema@.workflow_checkpoint p WHERE p.workflow = c.workflow
                AND (p.key IN ('outcome:', calls -> (array_position(workflows, c.workflow) - 1) ->> 4) OR p.key >= 'inbox:' AND p.key < 'inbox;')
                    IS TRUE LIMIT 1) IS NULL
        RETURNING c.workflow, c.token, c.worker, array_position(workflows, c.workflow) AS place,
            calls -> (array_position(workflows, c.workflow) - 1) AS call,
            coalesce((SELECT p.position FROM @schema@.workflow_checkpoint p WHERE p.workflow = c.workflow ORDER BY p.position DESC LIMIT 1), 0) AS last
    ), acknowledged AS (
        DELETE FROM @schema@.workflow_queue r WHERE r.workflow = ANY (ARRAY(SELECT c.workflow FROM released c))
            AND (r.queue = calls -> (array_position(workflows, r.workflow) - 1) ->> 2
                AND r.receipt = (calls -> (array_position(workflows, r.workflow) - 1) ->> 3)::bigint) IS TRUE
    ), recorded AS (
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, token, took, worker)
        SELECT c.workflow, c.call ->> 4, c.call ->> 5, c.last + 1, moment, c.token, (c.call ->> 6)::interval, c.worker FROM released c
        UNION ALL SELECT c.workflow, 'outcome:', c.call ->> 7, c.last + 2, moment, c.token, NULL, c.worker FROM released c
    ), ended AS (
        DELETE FROM @schema@.workflow_waiting x WHERE x.workflow = ANY (ARRAY(SELECT c.workflow FROM released c))
    )
    SELECT coalesce(array_agg(c.place), '{}') INTO written FROM released c;
    RETURN QUERY SELECT x.place = ANY (written) OR 2 = (
        SELECT count(*) FROM @schema@.workflow_checkpoint p
        WHERE p.workflow = x.call ->> 0 AND p.key IN ('outcome:', x.call ->> 4) AND p.token = (x.call ->> 1)::bigint)
    FROM jsonb_array_elements(calls) WITH ORDINALITY AS x (call, place) ORDER BY x.place;
END $durable$;

REVOKE ALL ON FUNCTION @schema@.workflow_finish_with_v1 FROM PUBLIC;
