# The lock of a partitioned table stops its writers. A lock that came and went on the other table of a
# foreign key does not make a statement run again, and neither do many row locks.

isolation "read committed"
setup {
    CREATE TABLE site (id int PRIMARY KEY);
    INSERT INTO site VALUES (1);
    CREATE TABLE visit (n serial, site int REFERENCES site ON DELETE CASCADE) PARTITION BY /* declarative */ LIST (site);
    CREATE TABLE visit_all PARTITION OF visit DEFAULT;
    INSERT INTO visit (site) VALUES (1);
    CREATE TABLE page (path text PRIMARY KEY);
    INSERT INTO page SELECT repeat('x', 1000) || i FROM generate_series(1, 1200) i;
    CREATE FUNCTION gate() RETURNS int LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN 1; END';
}
teardown { DROP TABLE visit, site, page; DROP FUNCTION gate; }
check { SELECT last_value, (SELECT array_agg(n ORDER BY n) FROM visit) FROM visit_n_seq; }

session s1
setup { BEGIN; }
step shut { SELECT pg_advisory_lock(1); }
step only { LOCK ONLY visit IN EXCLUSIVE MODE; INSERT INTO visit VALUES (50, 1); }
step parent { LOCK site; INSERT INTO site VALUES (2); }
step child { LOCK visit IN SHARE MODE; INSERT INTO site VALUES (2); }
step rows { SELECT count(*) FROM (SELECT FROM page FOR SHARE) x; INSERT INTO site VALUES (2); }
step commit { COMMIT; }
step admit { SELECT pg_advisory_unlock(1); }

session s2
step next { INSERT INTO visit SELECT max(n) + 1, 1 FROM visit; }
step slow_add { INSERT INTO visit SELECT nextval('visit_n_seq'), gate(); }
step slow_page { INSERT INTO page SELECT nextval('visit_n_seq') + gate() FROM site WHERE id = 1; }
step slow_remove { DELETE FROM site WHERE nextval('visit_n_seq') > 0 AND gate() = 1; }

permutation only next commit
permutation shut slow_add parent commit admit
permutation shut slow_remove child commit admit
permutation shut slow_page rows commit admit
