-- Statements that read few rows only if they are planned well, each below its name.
-- The last statement of each is measured, and those before it prepare the session.

-- first row after a DELETE
DELETE FROM outbox WHERE id <= :rows / 10 * 9;
SELECT id FROM outbox ORDER BY id LIMIT 1;
-- aggregate of a sorted page
SELECT json_agg(page)::jsonb FROM (SELECT id, subject FROM tickets ORDER BY opened DESC LIMIT 4) page;
-- JSON page with embedded rows
WITH page AS (
    SELECT t.id, row_to_json(owner) AS owner, coalesce(thread.notes, '[]') AS notes FROM tickets t
    LEFT JOIN LATERAL (SELECT login FROM agents WHERE agents.id = t.agent) owner ON true
    LEFT JOIN LATERAL (SELECT json_agg(n) AS notes FROM (SELECT id FROM notes WHERE ticket = t.id ORDER BY id) n) thread ON true
    ORDER BY t.opened DESC LIMIT 10)
SELECT count(body), json_agg(body)::jsonb FROM (SELECT * FROM page) body;
-- DISTINCT ON with LIMIT
SELECT DISTINCT ON (agent) agent, subject FROM tickets ORDER BY agent, opened DESC LIMIT 6;
-- groups with LIMIT
SELECT a.id, a.login, count(t.id) FROM agents a LEFT JOIN tickets t ON t.agent = a.id GROUP BY a.id ORDER BY a.id LIMIT 6;
-- WITH TIES
SELECT count(*), max(id) FROM (SELECT id FROM tickets ORDER BY agent FETCH FIRST 7 ROWS WITH TIES) tied;
-- window with a limit
SELECT id FROM (SELECT id, row_number() OVER (ORDER BY opened) AS turn FROM tickets) waiting WHERE turn <= 6 ORDER BY turn;
-- window over few rows
SELECT id, count(*) OVER () FROM notes WHERE details @> '{"thread": 12}' ORDER BY id LIMIT 2;
-- grouping sets of few rows
SELECT agent % 3, count(*) FROM (SELECT agent FROM tickets ORDER BY opened LIMIT 40) oldest GROUP BY ROLLUP (1) ORDER BY 1;
-- FULL JOIN of few rows
SELECT count(*) FROM (SELECT id FROM tickets ORDER BY opened LIMIT 6) a FULL JOIN (SELECT id FROM notes ORDER BY id LIMIT 9) b USING (id);
-- unnest in a page
SELECT id, unnest(labels) FROM notes ORDER BY written DESC LIMIT 6;
-- page over UNION ALL
SELECT kind, id FROM activity ORDER BY happened DESC LIMIT 6;
-- page over declared partitions
SELECT id, agent FROM calls ORDER BY day DESC, id DESC LIMIT 6;
-- lookups in declared partitions
SELECT sum(latest.id) FROM agents a, LATERAL (SELECT id FROM calls WHERE agent = a.id ORDER BY day DESC LIMIT 1) latest WHERE a.id <= 20;
-- optional filter
PREPARE find (int, citext) AS SELECT id FROM agents WHERE ($1 IS NULL OR team = $1) AND ($2 IS NULL OR login = $2);
EXECUTE find (NULL, 'AGENT 12');
-- optional order
PREPARE list (text) AS SELECT id FROM tickets ORDER BY CASE WHEN $1 = 'old' THEN opened END, CASE WHEN $1 = 'new' THEN opened END DESC LIMIT 6;
EXECUTE list ('new');
-- STABLE function as a key
SET desk.agent = 12;
SELECT count(*) FROM tickets WHERE agent = current_agent();
-- function in a subquery as a key
SET desk.agent = 12;
SELECT min(subject) FROM tickets WHERE agent = (SELECT current_agent());
-- function in a policy
SET desk.agent = 12;
SET ROLE desk_agent;
SELECT id, subject FROM tickets ORDER BY id;
-- function in the select list
SELECT handle(subject) FROM tickets ORDER BY opened DESC LIMIT 6;
-- set-returning SQL function
SELECT subject FROM recent_tickets() WHERE id = 123;
-- SELECT INTO without LIMIT
SELECT oldest_subject();
-- advisory lock with LIMIT
SELECT id FROM notes WHERE pg_try_advisory_xact_lock(id) ORDER BY written LIMIT 1;
-- order of an ICU index
SELECT id FROM agents ORDER BY name LIMIT 6;
-- index on a PL/pgSQL function
SELECT serial_number FROM audit WHERE handle(message) = '@entry_123';
-- regular expression with a prefix
SELECT count(*) FROM tickets WHERE subject ~ '^ticket 1234[0-4]$';
-- JSON path through GIN
SELECT sum(id) FROM notes WHERE details @? '$.thread ? (@ == 12)';
-- range through GiST
SELECT id FROM shifts WHERE minutes @> 6010::bigint;
-- TABLESAMPLE SYSTEM
SELECT count(*) < 500 + :rows / 20 FROM tickets TABLESAMPLE SYSTEM (0.1);
-- PL/pgSQL arithmetic
SELECT scramble(10000);
-- PL/pgSQL array elements
SELECT triangle(1500);
-- UPDATE under a policy
SET desk.agent = 12;
SET ROLE desk_agent;
UPDATE tickets SET subject = 'solved' WHERE id = 11 RETURNING id;
-- UPDATE under EXCLUDE
UPDATE shifts SET minutes = int8range(lower(minutes), upper(minutes) + 5) WHERE id = 12 RETURNING minutes;
-- DELETE by ctid
DELETE FROM audit WHERE ctid IN (SELECT ctid FROM audit WHERE serial_number < 400 LIMIT 10) RETURNING serial_number < 400;
-- queue with a volatile function
WITH due AS (SELECT id FROM outbox WHERE due <= clock_timestamp() ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
UPDATE outbox SET attempts = attempts + 1 FROM due WHERE outbox.id = due.id RETURNING outbox.id;
