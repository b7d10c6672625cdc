-- The checks that follow each scenario. Each query returns a label and a statement for every object
-- that it finds. Its heading gives a kind and a name:
--   contents     The statements' rows must equal PostgreSQL's, and those of a restored dump.
--   constraint   The statements must return no rows. They read by plain scans.
--   storage      The same, on Partita only.
-- A step with the mark no:NAME turns a check of the last two kinds off. Columns are read for one table at
-- a time, because listing those of all system relations would cost a tenth of a scenario.

-- contents rows: the rows that each table holds itself. A restore may hash an enum differently,
-- so such partitions are read together.
RESET client_encoding;
SELECT relname, format('SELECT * FROM %s %I', CASE relkind WHEN 'r' THEN 'ONLY' END, relname)
FROM pg_class
WHERE (relkind = 'r' AND relname !~ '^mirror_of_|_hashed_' OR relname ~ '_hashed$')
    AND relnamespace IN ('postgres'::regnamespace, pg_my_temp_schema())

-- contents definitions: the columns, sequences and constraints, as far as they restrict rows.
-- A dump gives a child DEFAULT NULL in place of its parent's default, which counts as a default if
-- the type has a modifier or is a domain.
SELECT 'of columns', $$
    SELECT relname, attname, format_type(atttypid, atttypmod), attnotnull, attidentity, attgenerated,
        CASE WHEN attinhcount = 0 OR attgenerated = 's' OR format_type(atttypid, atttypmod) !~ '[(]|amount'
            THEN atthasdef END
    FROM pg_class c, LATERAL (SELECT * FROM pg_attribute WHERE attrelid = c.oid OFFSET 0) a
    WHERE attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'p') AND relname !~ '^mirror_of_'
        AND relnamespace IN ('postgres'::regnamespace, pg_my_temp_schema())$$
UNION ALL
-- PostgreSQL 15 gives the type bigint to each sequence that LIKE has copied.
SELECT 'of sequences', $$
    SELECT CASE WHEN seqrelid::regclass::text !~ '^next_' THEN seqtypid END, seqincrement, seqmax FROM pg_sequence$$
UNION ALL
SELECT 'of constraints', $$
    SELECT conrelid::regclass::text, contype, convalidated, condeferrable, condeferred
    FROM pg_constraint
    WHERE contype <> 't' AND (contype <> 'f' OR conparentid = 0)
        AND connamespace IN ('postgres'::regnamespace, pg_my_temp_schema())$$

-- storage index: each index agrees with its table.
SELECT relname, format('SELECT * FROM partita.verify_index(%L)', relname)
FROM pg_class c JOIN pg_index ON indexrelid = c.oid
WHERE relkind = 'i' AND indisvalid AND relnamespace IN ('postgres'::regnamespace, pg_my_temp_schema())

-- constraint unique: primary keys, unique constraints and unique indexes.
SELECT name, format('SELECT array_agg(w) FROM (SELECT * FROM %s OFFSET 0) x WHERE %s AND %s GROUP BY %s HAVING count(*) > 1',
    source, predicate, CASE WHEN indnullsnotdistinct THEN 'true' ELSE format('num_nulls(%s) = 0', keys) END, keys)
FROM (
    SELECT indexrelid::regclass::text AS name, indnullsnotdistinct,
        CASE relkind WHEN 'p' THEN '' ELSE 'ONLY ' END || quote_ident(relname) AS source,
        coalesce(pg_get_expr(indpred, indrelid), 'true') AS predicate,
        (SELECT string_agg(pg_get_indexdef(indexrelid, i, false), ', ') FROM generate_series(1, indnkeyatts) i) AS keys
    FROM pg_index JOIN pg_class c ON c.oid = indrelid
    WHERE indisunique AND indisvalid AND relnamespace IN ('postgres'::regnamespace, pg_my_temp_schema())
) x

-- constraint foreign-key: each valid foreign key finds its parents.
SELECT conname, format('SELECT w FROM (SELECT * FROM %s OFFSET 0) x WHERE %s AND NOT EXISTS (SELECT FROM (SELECT * FROM %s OFFSET 0) y WHERE %s)',
    child, format(CASE confmatchtype WHEN 'f' THEN 'num_nonnulls(%s) > 0' ELSE 'num_nulls(%s) = 0' END, string_agg(format('x.%I', a.attname), ', ')),
    parent, string_agg(format('y.%I = x.%I%s', b.attname, a.attname, CASE WHEN b.atttypid = 'bpchar'::regtype THEN '::bpchar'
        WHEN (a.atttypid, b.atttypid) = ('numeric'::regtype, 'real'::regtype) THEN '::real' END), ' AND '))
FROM (
    SELECT conname, confmatchtype, conrelid, confrelid, unnest(conkey) AS child_key, unnest(confkey) AS parent_key,
        CASE c.relkind WHEN 'p' THEN '' ELSE 'ONLY ' END || quote_ident(c.relname) AS child,
        CASE p.relkind WHEN 'p' THEN '' ELSE 'ONLY ' END || quote_ident(p.relname) AS parent
    FROM pg_constraint JOIN pg_class c ON c.oid = conrelid JOIN pg_class p ON p.oid = confrelid
    WHERE contype = 'f' AND convalidated AND conparentid = 0
        AND connamespace IN ('postgres'::regnamespace, pg_my_temp_schema())
) x
JOIN pg_attribute a ON a.attrelid = conrelid AND a.attnum = child_key
JOIN pg_attribute b ON b.attrelid = confrelid AND b.attnum = parent_key
GROUP BY conname, confmatchtype, child, parent

-- constraint check: valid CHECK constraints, also in the children that inherit them.
SELECT conname, format('SELECT w FROM (SELECT * FROM %s %s OFFSET 0) x WHERE NOT (%s)',
    CASE WHEN connoinherit THEN 'ONLY' END, conrelid::regclass, pg_get_expr(conbin, conrelid))
FROM pg_constraint
WHERE contype = 'c' AND convalidated AND conrelid <> 0
    AND connamespace IN ('postgres'::regnamespace, pg_my_temp_schema())

-- constraint column: NOT NULL, also that of a domain, and the values of generated columns.
SELECT relname, format('SELECT w FROM (SELECT * FROM ONLY %I OFFSET 0) x WHERE %s', relname, string_agg(
    CASE WHEN attgenerated = 's' THEN format('%I IS DISTINCT FROM (%s)::%s', attname, pg_get_expr(adbin, adrelid),
            format_type(atttypid, atttypmod))
        ELSE format('num_nulls(%I) > 0', attname) END, ' OR '))
FROM pg_class c CROSS JOIN LATERAL (SELECT * FROM pg_attribute WHERE attrelid = c.oid OFFSET 0) a
JOIN pg_type t ON t.oid = atttypid
LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
WHERE relkind = 'r' AND attnum > 0 AND NOT attisdropped AND (attnotnull OR typnotnull OR attgenerated = 's')
    AND relnamespace IN ('postgres'::regnamespace, pg_my_temp_schema())
GROUP BY relname

-- constraint exclusion: no two rows conflict.
SELECT conname, format('WITH x AS MATERIALIZED (SELECT w, %s FROM ONLY %s WHERE %s) SELECT x.w, y.w FROM x, x y WHERE x.w < y.w AND %s',
    string_agg(format('%s AS e%s', element, i), ', '), source, predicate,
    string_agg(format('x.e%s %s y.e%s', i, CASE WHEN strpos(definition, element || ' WITH &&') > 0 THEN '&&' ELSE '=' END, i), ' AND '))
FROM (
    SELECT conname, conrelid::regclass::text AS source, i, pg_get_indexdef(indexrelid, i, false) AS element,
        pg_get_constraintdef(c.oid) AS definition, coalesce(pg_get_expr(indpred, indrelid), 'true') AS predicate
    FROM pg_constraint c JOIN pg_index ON indexrelid = conindid, generate_series(1, indnkeyatts) i
    WHERE contype = 'x' AND connamespace IN ('postgres'::regnamespace, pg_my_temp_schema())
) x
GROUP BY conname, source, predicate

-- constraint domain: the valid constraints of domains.
SELECT conname, format('SELECT w FROM (SELECT w, %I AS value FROM ONLY %I OFFSET 0) x WHERE NOT (%s)',
    attname, relname, pg_get_expr(conbin, 0))
FROM pg_class c CROSS JOIN LATERAL (SELECT * FROM pg_attribute WHERE attrelid = c.oid OFFSET 0) a
JOIN pg_constraint ON contypid = atttypid
WHERE convalidated AND relkind = 'r' AND NOT attisdropped AND connamespace = 'postgres'::regnamespace

-- constraint partition: each row lies within the bounds of its declarative partition.
SELECT relname, format('SELECT w FROM (SELECT * FROM %I OFFSET 0) x WHERE NOT (%s)', relname,
    coalesce(pg_get_partition_constraintdef(oid), 'true'))
FROM pg_class
WHERE relispartition AND relkind = 'r' AND relnamespace = 'postgres'::regnamespace

-- constraint sequence: no two rows of a table have the same value of a sequence.
SELECT relname, format('SELECT s FROM %I WHERE s IS NOT NULL GROUP BY s HAVING count(*) > 1', relname)
FROM pg_class c, LATERAL (SELECT * FROM pg_attribute WHERE attrelid = c.oid OFFSET 0) a
WHERE attname = 's' AND relkind IN ('r', 'p') AND relnamespace IN ('postgres'::regnamespace, pg_my_temp_schema())

-- constraint audit: what a trigger has logged adds up to the rows that are there.
SELECT relname, format($$SELECT w, sum(n) FROM (SELECT w, n FROM %I UNION ALL SELECT w, -delta FROM log WHERE source = %L) x
    GROUP BY w HAVING sum(n) <> 0$$, relname, relname)
FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
WHERE tgname = 'audit' AND NOT relispartition AND to_regclass('log') IS NOT NULL
