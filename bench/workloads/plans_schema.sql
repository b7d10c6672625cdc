-- A help desk, with :rows tickets. In a cluster, `hash` comments become partitioning clauses.
CREATE EXTENSION citext;
CREATE TABLE agents (id int PRIMARY KEY, name text COLLATE "en-x-icu", login citext, team int) /* hash (id) */;
CREATE TABLE tickets (id int PRIMARY KEY, agent int NOT NULL, opened timestamp NOT NULL, subject text NOT NULL) /* hash (id) */;
CREATE TABLE notes (id int PRIMARY KEY, ticket int NOT NULL, written timestamp NOT NULL, labels text[], details jsonb) /* hash (id) */;
CREATE TABLE shifts (id int PRIMARY KEY, minutes int8range) /* hash (id) */;
CREATE TABLE outbox (id int PRIMARY KEY, due timestamp NOT NULL, attempts int NOT NULL) /* hash (id) */;
CREATE TABLE audit (serial_number int NOT NULL, message text) /* hash (serial_number) */;
CREATE TABLE calls (id int, day int, agent int, PRIMARY KEY (id, day)) PARTITION BY RANGE (day);
CREATE TABLE calls_1 PARTITION OF calls FOR VALUES FROM (0) TO (100);
CREATE TABLE calls_2 PARTITION OF calls FOR VALUES FROM (100) TO (200);
CREATE TABLE calls_3 PARTITION OF calls FOR VALUES FROM (200) TO (300);

INSERT INTO agents SELECT n, md5(n::text), 'Agent ' || n, n / 10 FROM generate_series(1, :rows / 5) n;
INSERT INTO tickets SELECT n, n % (:rows / 5) + 1, timestamp '2021-01-01' + n * interval '10 s', 'ticket ' || n FROM generate_series(1, :rows) n;
INSERT INTO notes
SELECT n, :rows - n / 2, timestamp '2021-01-01 00:00:05' + (:rows - n) * interval '10 s', ARRAY['label ' || n % 50], jsonb_build_object('thread', n / 5)
FROM generate_series(1, :rows / 3) n;
INSERT INTO shifts SELECT n, int8range(n * 60, n * 60 + 45) FROM generate_series(1, :rows / 5) n;
INSERT INTO outbox SELECT n, timestamp '2021-01-01' + n * interval '1 s', 0 FROM generate_series(1, :rows) n;
INSERT INTO audit SELECT n, 'entry ' || n FROM generate_series(1, :rows / 2) n;
INSERT INTO calls SELECT n, (n - 1) * 300::bigint / :rows, n % (:rows / 5) + 1 FROM generate_series(1, :rows) n;

CREATE FUNCTION current_agent() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN current_setting('desk.agent')::int; END $$;
CREATE FUNCTION handle(name text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN RETURN '@' || translate(name, ' ', '_'); END $$;
CREATE FUNCTION recent_tickets() RETURNS SETOF tickets LANGUAGE sql STABLE AS $$ SELECT * FROM tickets WHERE opened > '2020-06-01' $$;
CREATE FUNCTION oldest_subject() RETURNS text LANGUAGE plpgsql AS $$
DECLARE oldest text;
BEGIN SELECT subject INTO oldest FROM tickets ORDER BY opened; RETURN oldest; END $$;
CREATE FUNCTION scramble(rounds int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE state bigint := 1;
BEGIN FOR n IN 1 .. rounds LOOP state := (state * 75 + n) % 65537; END LOOP; RETURN state; END $$;
CREATE FUNCTION triangle(size int) RETURNS int LANGUAGE plpgsql AS $$
DECLARE sums int[] := '{1}';
BEGIN FOR n IN 2 .. size LOOP sums[n] := sums[n - 1] + n; END LOOP; RETURN sums[size]; END $$;
CREATE VIEW activity AS SELECT 'ticket' AS kind, id, opened AS happened FROM tickets UNION ALL SELECT 'note', id, written FROM notes;

CREATE INDEX ON agents (name);
CREATE INDEX ON agents (login);
CREATE INDEX ON agents (team);
CREATE INDEX ON tickets (opened);
CREATE INDEX ON tickets (agent, opened DESC);
CREATE INDEX ON tickets (subject text_pattern_ops);
CREATE INDEX ON notes (ticket);
CREATE INDEX ON notes (written);
CREATE INDEX ON notes USING gin (details jsonb_path_ops);
CREATE INDEX ON audit (serial_number);
CREATE INDEX ON audit (handle(message));
CREATE INDEX ON calls (agent);
CREATE INDEX ON calls (day, id);
ALTER TABLE shifts ADD EXCLUDE USING gist (minutes WITH &&);

CREATE ROLE desk_agent;
GRANT SELECT, UPDATE ON tickets TO desk_agent;
ALTER TABLE tickets ENABLE ROW LEVEL SECURITY;
CREATE POLICY assigned ON tickets USING (agent = current_agent());
ANALYZE;
