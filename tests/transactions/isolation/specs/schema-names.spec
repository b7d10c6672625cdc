# Names that an open transaction gives or takes: whoever wants one of them waits for the outcome.

isolation "read committed"
setup { CREATE TABLE old_one (id int PRIMARY KEY); CREATE VIEW old_view AS SELECT 1 AS a; }
teardown { DROP TABLE IF EXISTS new_one, old_one; DROP VIEW IF EXISTS old_view; }
check { SELECT relname, relnatts FROM pg_class WHERE relname IN ('new_one', 'old_one', 'old_view') ORDER BY relname; }

session s1
setup { BEGIN; }
step amake { CREATE TABLE new_one (a int, b int); }
step adrop { DROP TABLE old_one; }
step aview { DROP VIEW old_view; }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
step bif { CREATE TABLE IF NOT EXISTS old_one (a int); }
step bmake { CREATE TABLE new_one (a int); }
step bdrop { DROP TABLE old_one; }
step bwrite { INSERT INTO old_one VALUES (1); }
step bview { DROP VIEW old_view; }

permutation amake bmake ar
permutation adrop bdrop ac
permutation adrop bdrop ar
permutation adrop bwrite ac
permutation adrop bwrite ar
permutation aview bview ac
permutation aview bview ar
permutation amake bif ac
