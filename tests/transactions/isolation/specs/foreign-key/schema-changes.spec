# A schema change of one table of a foreign key, beside a writer of the other: no row loses its parent.

setup {
  CREATE TABLE author (id int PRIMARY KEY) PARTITION BY HASH (id) WITH (partitions = 4);
  INSERT INTO author VALUES (1), (2), (3);
  CREATE TABLE book (id int PRIMARY KEY, author int REFERENCES author);
  INSERT INTO book VALUES (0, 3);
}
setup {
  CREATE TABLE shelf (id int PRIMARY KEY) PARTITION BY /* declarative */ LIST (id);
  CREATE TABLE shelf_1 PARTITION OF shelf FOR VALUES IN (1);
  CREATE TABLE shelf_2 PARTITION OF shelf FOR VALUES IN (2);
  INSERT INTO shelf VALUES (1), (2);
  CREATE TABLE box (shelf int REFERENCES shelf);
}
teardown { DROP TABLE IF EXISTS essay, book, author, box, shelf, shelf_1; }
check { SELECT (SELECT array_agg(id ORDER BY id) FROM author), (SELECT array_agg(author ORDER BY id) FROM book); }

session s1
setup { BEGIN; }
step acreate { CREATE TABLE essay (author int REFERENCES author, shelf int REFERENCES shelf); }
step aessay { INSERT INTO essay VALUES (1, 1); }
step arewrite { ALTER TABLE book ALTER id TYPE bigint; }
step abook { INSERT INTO book VALUES (1, 1); }
step abox { INSERT INTO box VALUES (1); }
step adelete { DELETE FROM author WHERE id = 2; }
step ac { COMMIT; }

session s2
step bdelete { DELETE FROM author WHERE id = 1; }
step bscan { DELETE FROM author WHERE id + 0 < 2; }
step bupdate { UPDATE author SET id = 9 WHERE id = 1; }
step bshelf { DO $$ BEGIN DELETE FROM shelf WHERE id = 1; EXCEPTION WHEN foreign_key_violation THEN RAISE 'referenced'; END $$; }
step bretype { ALTER TABLE author ALTER id TYPE bigint USING CASE id WHEN 1 THEN 7 ELSE id END; }
step bdetach { DO $$ BEGIN ALTER TABLE shelf DETACH PARTITION shelf_1; EXCEPTION WHEN foreign_key_violation THEN RAISE 'referenced'; END $$; }
step bcreate { CREATE TABLE essay (author int REFERENCES author); }

permutation acreate aessay bdelete ac
permutation acreate aessay bscan ac
permutation acreate aessay bupdate ac
permutation acreate aessay bshelf ac
permutation adelete bcreate ac
permutation arewrite abook bdelete ac
permutation arewrite abook bscan ac
permutation arewrite abook bupdate ac
permutation abook bretype ac
permutation abox bdetach ac
