-- One statement on each line. A query begins with the most rows that it may read, whatever the size
-- of the tables, or with `all`. The other lines prepare the session.

-- Order and limits through subqueries and aggregates
/* 10 */ SELECT json_agg(p)::jsonb FROM (SELECT id, title FROM post ORDER BY at DESC LIMIT 3) p;
/* 10 */ SELECT ARRAY(SELECT id FROM post ORDER BY at LIMIT 3 OFFSET 2);
/* 70 */ WITH page AS (SELECT p.id, row_to_json(a) AS author, coalesce(r.list, '[]') AS replies FROM post p LEFT JOIN LATERAL (SELECT name FROM author WHERE id = p.author) a ON true LEFT JOIN LATERAL (SELECT json_agg(x) AS list FROM (SELECT id FROM reply WHERE post = p.id ORDER BY id) x) r ON true ORDER BY p.at DESC LIMIT 10) SELECT count(t), json_agg(t)::jsonb FROM (SELECT * FROM page) t;
/* 30 */ SELECT p.id, a.name FROM (SELECT * FROM post ORDER BY at DESC) p JOIN author a ON a.id = p.author ORDER BY p.at DESC LIMIT 5;
/* 70 */ SELECT a.id, a.name, count(p.id) FROM author a LEFT JOIN post p ON p.author = a.id GROUP BY a.id ORDER BY a.id LIMIT 5;
/* 200 */ SELECT author, max(title), count(*) FILTER (WHERE score > 50) FROM post GROUP BY author ORDER BY author DESC LIMIT 5;
/* 300 */ SELECT author FROM post GROUP BY author HAVING sum(id) % 2 = 0 ORDER BY author LIMIT 3;
/* 200 */ SELECT DISTINCT author FROM post ORDER BY author LIMIT 5;
/* 200 */ SELECT DISTINCT ON (author) author, id FROM post ORDER BY author, at DESC LIMIT 5;
/* 200 */ SELECT DISTINCT ON (author) author, id FROM post ORDER BY author DESC, title LIMIT 5;
/* 50 */ SELECT id FROM post ORDER BY author, title LIMIT 7;
/* 50 */ SELECT sum(id) FROM (SELECT id FROM post ORDER BY author FETCH FIRST 3 ROWS WITH TIES) first;
/* 50 */ SELECT id FROM post ORDER BY at LIMIT (SELECT me());
/* 10 */ SELECT id, unnest(tags) FROM post ORDER BY at DESC LIMIT 5;
/* 50 */ SELECT author % 2, grouping(author % 2), count(*) FROM (SELECT author FROM post ORDER BY at DESC LIMIT 50) recent GROUP BY ROLLUP (1) ORDER BY 1;
/* 20 */ SELECT a.name, t.posts FROM author a JOIN totals t ON t.author = a.id WHERE a.id IN (3, 4) ORDER BY 1;
/* 10 */ SELECT s.name FROM reply r JOIN signed s ON s.id = r.post WHERE r.id = 8;
/* 20 */ SELECT id FROM signed ORDER BY at DESC LIMIT 5;

-- Windows
/* 20 */ SELECT id FROM (SELECT id, row_number() OVER (ORDER BY at DESC) AS n FROM post) numbered WHERE n <= 5 ORDER BY n;
/* 40 */ SELECT id FROM (SELECT id, row_number() OVER (ORDER BY at) AS n FROM post) numbered WHERE n BETWEEN 11 AND 20 ORDER BY n;
/* 50 */ SELECT id, lag(id) OVER w, lead(id, 2) OVER w, sum(score) OVER w FROM post WINDOW w AS (ORDER BY at) ORDER BY at LIMIT 5;
/* 200 */ SELECT id, rank() OVER (PARTITION BY author ORDER BY at DESC), count(*) OVER (PARTITION BY author) FROM post ORDER BY author, at DESC LIMIT 5;
/* 10 */ SELECT id, count(*) OVER () FROM post WHERE tags @> '{a77}' ORDER BY id LIMIT 3;
/* 20 */ SELECT p.id FROM author a JOIN (SELECT id, author, rank() OVER (PARTITION BY author ORDER BY at) FROM post) p ON p.author = a.id WHERE a.mail = 'USER7' AND rank <= 2 ORDER BY 1;

-- Set operations and full joins
/* 20 */ SELECT kind, id FROM feed ORDER BY at DESC LIMIT 5;
/* 20 */ SELECT kind, id FROM feed WHERE at > '2020-01-02' ORDER BY at, kind LIMIT 5;
/* 10 */ SELECT f.kind FROM author a JOIN feed f USING (id) WHERE a.mail = 'user9' ORDER BY 1;
/* 13 */ SELECT id FROM (SELECT id FROM post ORDER BY at DESC LIMIT 5) newest FULL JOIN (SELECT id FROM post ORDER BY id DESC LIMIT 8) last USING (id) ORDER BY 1;
/* 10 */ SELECT p.id, r.id FROM post p FULL JOIN reply r ON r.post = p.id WHERE p.author = 7 AND p.id < 0;
/* 20 */ SELECT id FROM post WHERE state = 'draft' EXCEPT SELECT id FROM post WHERE author = 8 ORDER BY 1;
/* 20 */ SELECT state FROM post WHERE author = 15 INTERSECT ALL SELECT state FROM post WHERE author = 8 ORDER BY 1;

-- Declared partitions
/* 30 */ SELECT id, author, tableoid::regclass FROM event ORDER BY at DESC LIMIT 5;
/* 130 */ SELECT sum(last.id) FROM author a, LATERAL (SELECT id FROM event e WHERE e.author = a.id ORDER BY at DESC LIMIT 1) last WHERE a.id <= 20;
/* 20 */ SELECT e.id FROM author a JOIN event e ON e.author = a.id WHERE a.id IN (3, 4) ORDER BY 1;
/* 20 */ SELECT min(at), max(at) FROM event;
/* 1 */ SELECT id FROM event WHERE at = me();
PREPARE events (int, int) AS SELECT id FROM event WHERE at BETWEEN $1 AND $2 ORDER BY at;
/* 3 */ EXECUTE events (5, 7);
/* 3 */ EXECUTE events (99, 101);
/* 3 */ EXECUTE events (3500, 3502);

-- Functions
/* 5 */ SELECT count(*) FROM post WHERE author = me();
/* 5 */ SELECT max(title) FROM post WHERE author = (SELECT me());
/* 5 */ SELECT count(*) FROM post WHERE author = coalesce(me(), fails());
/* 10 */ SELECT count(*) FROM post WHERE author IN (SELECT mine());
/* 10 */ SELECT id, shout(title), CASE WHEN id < 0 THEN fails() END FROM post ORDER BY at DESC LIMIT 5;
/* 60 */ SELECT id FROM post WHERE is_odd(id) ORDER BY at LIMIT 5;
/* 10 */ SELECT id FROM post WHERE at <= clock_timestamp() ORDER BY id LIMIT 1;
/* 10 */ SELECT id FROM post WHERE pg_try_advisory_xact_lock(id) ORDER BY at LIMIT 1;
/* 1 */ SELECT id FROM (SELECT id, random() FROM post) drawn WHERE id = 5;
SET ROLE reader;
/* 5 */ SELECT id FROM post ORDER BY id;
/* 5 */ SELECT shout(title) FROM post WHERE title LIKE '%o%' ORDER BY at DESC LIMIT 2;
/* 10 */ SELECT id FROM event ORDER BY id;
/* 60 */ SELECT id FROM reply ORDER BY at DESC LIMIT 5;
RESET ROLE;

-- Parameters
PREPARE search (int, text) AS SELECT count(*) FROM post WHERE ($1 IS NULL OR author = $1) AND state = coalesce($2, state);
/* all */ EXECUTE search (NULL, NULL);
/* 5 */ EXECUTE search (7, NULL);
/* all */ EXECUTE search (NULL, 'live');
/* 6 */ EXECUTE search (NULL, 'draft');
/* 5 */ EXECUTE search (7, 'live');
PREPARE page (text, int) AS SELECT sum(id) FROM (SELECT id FROM post ORDER BY CASE WHEN $1 = 'new' THEN at END DESC, CASE $1 WHEN 'id' THEN id END LIMIT $2) page;
/* all */ EXECUTE page ('new', NULL);
/* 5 */ EXECUTE page ('new', 5);
/* 5 */ EXECUTE page ('id', 5);
PREPARE newest (text) AS SELECT id FROM post WHERE state = $1 ORDER BY at DESC LIMIT 3;
/* 10 */ EXECUTE newest ('live');
/* 10 */ EXECUTE newest ('draft');
PREPARE since (timestamp) AS SELECT max(title) FROM post WHERE at < $1;
/* all */ EXECUTE since ('2030-01-01');
/* 10 */ EXECUTE since ('2020-01-01 00:10');
/* 10 */ SELECT a.id FROM post p JOIN author a ON a.mail = p.mail WHERE p.author = 7 ORDER BY 1;

-- More rows than a frame or a page holds
/* all */ SELECT id, title FROM post ORDER BY title DESC;
/* all */ SELECT id FROM post WHERE score = 3 ORDER BY at DESC LIMIT 40;
/* all */ SELECT id FROM post ORDER BY id DESC LIMIT 5 OFFSET 4500;
/* all */ SELECT id FROM post ORDER BY state DESC, title LIMIT 5;
/* all */ SELECT count(*), sum(id) FROM post WHERE tags && '{b,a7}' OR author = 9;
/* all */ SELECT count(*) FROM (VALUES ('{a7}'::text[]), ('{}'), ('{b}')) v (wanted) JOIN post ON tags @> wanted;
/* all */ SELECT sum(id) FROM post WHERE id = ANY (ARRAY(SELECT post FROM reply));
/* all */ SELECT score, count(*), count(DISTINCT author), min(title) FROM post GROUP BY 1 ORDER BY 1;
/* all */ SELECT state, score % 2, count(*) FROM post GROUP BY CUBE (1, 2) ORDER BY 1, 2, 3;
/* all */ SELECT count(*), count(r.id), sum(p.id) FROM post p LEFT JOIN reply r ON r.post = p.id AND r.id % 3 = 0;
/* all */ SELECT count(*), count(a.id), count(p.id) FROM author a FULL JOIN post p ON p.score = a.id;
/* all */ SELECT count(*) FROM author a WHERE NOT EXISTS (SELECT FROM post p WHERE p.score = a.id AND p.id > a.id * 300);
/* all */ SELECT s.state, p.id FROM (VALUES ('live'), ('none'), ('draft')) s (state) LEFT JOIN LATERAL (SELECT id FROM post WHERE state = s.state AND id % 4000 = 2 ORDER BY id LIMIT 2) p ON true ORDER BY 1, 2;
/* all */ SELECT sum((SELECT count(*) FROM reply WHERE post = p.id) * id) FROM post p;
/* all */ SELECT sum(a::bigint * id), sum(b * id), sum(c * id), sum(d * id) FROM (SELECT id, lead(score, 3) OVER (ORDER BY at) a, rank() OVER (PARTITION BY state ORDER BY score) b, sum(id) OVER (PARTITION BY author) c, sum(id) OVER (ORDER BY score) d FROM post) w;
/* all */ SELECT md5(string_agg(kind || id, '')) FROM (SELECT kind, id FROM feed ORDER BY at LIMIT 9000) f;
/* all */ SELECT sum(e.id) FROM author a JOIN event e ON e.author = a.id;
/* all */ SELECT id, (SELECT count(DISTINCT score) FROM post) FROM post WHERE author = me() ORDER BY 1;
/* all */ SELECT count(*), sum(id) FROM post WHERE score = me();
/* all */ SELECT sum(n * x) FROM (SELECT x, row_number() OVER (ORDER BY x % 1000, x DESC) n FROM generate_series(1, 140000 + me()) x) spilled;
