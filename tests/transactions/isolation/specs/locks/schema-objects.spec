# A schema change waits for an open transaction that uses or changes the same object, and for no other.

isolation "read committed"
setup { CREATE TABLE so (id int PRIMARY KEY, a int, b int); CREATE VIEW so_old AS SELECT 1 AS n; }
teardown { DROP TABLE so CASCADE; DROP VIEW so_old; }
check { SELECT relname, relnatts FROM pg_class WHERE relname LIKE 'so%' ORDER BY relname; }
check { SELECT * FROM so_old; }

session s1
setup { BEGIN; }
step aview { CREATE VIEW so_view AS SELECT b FROM so; }
step adrop { ALTER TABLE so DROP COLUMN b; }
step areplace { CREATE OR REPLACE VIEW so_old AS SELECT 2 AS n, 2 AS m; }
step aindex { CREATE UNIQUE INDEX so_a ON so (a); }
step awrite { INSERT INTO so VALUES (1); }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
step bbegin { BEGIN; }
step bview { CREATE VIEW so_other AS SELECT b FROM so; }
step bdrop { ALTER TABLE so DROP COLUMN b; }
step breplace { CREATE OR REPLACE VIEW so_old AS SELECT 3 AS n; }
step bindex { CREATE UNIQUE INDEX so_b ON so (b); }
step bc { COMMIT; }

permutation aview bdrop awrite ac
permutation adrop bview ac
permutation aview bview ac
permutation areplace bbegin breplace ac bc
permutation areplace breplace ar
permutation aindex bbegin bindex bc ac
