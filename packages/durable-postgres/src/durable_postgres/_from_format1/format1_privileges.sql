-- A part of format1.sql, whose variables it uses. It runs when the current schema has been made, and before that gets the old owner and grants.
-- The new objects lose what default privileges gave them, and a role that could read the records may read the tables that are added.
    IF has_format1 THEN
        FOR statement IN
            WITH new_relations AS (
                SELECT c.* FROM pg_class c JOIN pg_class root ON root.oid = coalesce(pg_partition_root(c.oid), c.oid)
                WHERE root.relnamespace = namespace AND root.relname IN (@relations@)
            ), changes (turn, command, grantee) AS (
                SELECT 1, format('REVOKE ALL ON TABLE %s FROM ', c.oid::regclass), acl.grantee
                FROM new_relations c, aclexplode(c.relacl) AS acl WHERE acl.grantee <> c.relowner
                UNION
                SELECT 1, format('REVOKE ALL ON FUNCTION %s FROM ', p.oid::regprocedure), acl.grantee
                FROM pg_proc p, aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) AS acl
                WHERE p.pronamespace = namespace AND p.proname IN (@functions@) AND acl.grantee <> p.proowner
                    AND NOT (acl.grantee = 0 AND NOT p.prosecdef AND were_functions_public)
                UNION
                SELECT 2, format('GRANT SELECT ON %s TO ', c.oid::regclass), acl.grantee
                FROM new_relations c, pg_class model, aclexplode(model.relacl) AS acl
                WHERE model.oid = '@literal@.format1_workflow_checkpoint'::regclass AND acl.privilege_type = 'SELECT' AND acl.grantee <> model.relowner
                    AND (c.relispartition OR to_regclass('@literal@.format1_' || c.relname) IS NULL)
            )
            SELECT command || CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END FROM changes ORDER BY turn
        LOOP
            EXECUTE statement;
        END LOOP;
    END IF;
