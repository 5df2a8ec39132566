-- A `numeric` from SQL keeps its digits. No table changes, and the store also works without this migration.

-- As before, but it notes the digits of each number that a float would round. A declared `Decimal` then gets them, or is refused, and a `float`
-- still gets the nearest one. The note is white space after the JSON, as `durable_core._values.notes` reads it. [RUN-VALUE-NOTES]
CREATE OR REPLACE FUNCTION @schema@.workflow_encode_v1(val jsonb, what text) RETURNS text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET extra_float_digits = 1 AS $durable$
DECLARE
    encoded text := val::text;
    notes jsonb;
BEGIN
    IF val IS NULL THEN
        RAISE EXCEPTION '% must not be NULL', what USING ERRCODE = '22023', HINT = 'For the null of JSON, write ''null''.';
    ELSIF octet_length(encoded) BETWEEN 300 AND 256000000 THEN  -- a shorter text cannot fail these checks
        IF jsonb_path_exists(val, 'strict $.**{200} ? (@.type() == "array" || @.type() == "object")') THEN
            RAISE EXCEPTION '% is nested deeper than 200 levels', what USING ERRCODE = '54000';
        ELSIF EXISTS (  -- Python reads a number with a decimal point as a float, which would be infinite
            SELECT FROM jsonb_path_query(val, 'strict $.** ? (@.type() == "number" && @.abs() > 1.7976931348623157e308)') AS large
            WHERE scale(large::numeric) > 0 OR abs(large::numeric) >= 1e4300
        ) THEN
            RAISE EXCEPTION '% has a number that is too large for Python', what USING ERRCODE = '54000';
        END IF;
    END IF;
    IF octet_length(encoded) <= 256000000 AND encoded ~ '[0-9.]{17}' THEN  -- a float keeps every number of 15 digits
        WITH RECURSIVE part (path, value) AS (
            SELECT '[]'::jsonb, val
            UNION ALL
            SELECT part.path || child.place, child.value FROM part, LATERAL (
                SELECT to_jsonb(field.key), field.value
                FROM jsonb_each(CASE WHEN jsonb_typeof(part.value) = 'object' THEN part.value END) AS field
                UNION ALL
                SELECT to_jsonb(item.ordinality - 1), item.value
                FROM jsonb_array_elements(CASE WHEN jsonb_typeof(part.value) = 'array' THEN part.value END) WITH ORDINALITY AS item
            ) AS child (place, value)
        )
        SELECT jsonb_agg(jsonb_build_array(part.path, jsonb_build_object('digits', part.value::text)) ORDER BY part.path) INTO notes FROM part
        WHERE CASE
            WHEN jsonb_typeof(part.value) <> 'number' THEN false
            WHEN scale(part.value::numeric) = 0 OR part.value::numeric = 0 THEN false
            -- Outside this range the cast may fail, or print other digits than Python.
            WHEN abs(part.value::numeric) NOT BETWEEN 1e-307 AND 1e15 THEN true
            ELSE part.value::numeric::float8::text::numeric <> part.value::numeric
        END;
    END IF;
    IF notes IS NOT NULL THEN
        encoded := encoded || translate(('xd56e' || encode(convert_to(notes::text, 'UTF8'), 'hex'))::varbit::text, '01', E' \t');
    END IF;
    IF octet_length(encoded) > 256000000 THEN
        RAISE EXCEPTION '% has % bytes, and the limit is 256000000', what, octet_length(encoded)
            USING ERRCODE = '54000', HINT = 'Keep the data in a table, and pass its key.';
    END IF;
    RETURN encoded;
END $durable$;
