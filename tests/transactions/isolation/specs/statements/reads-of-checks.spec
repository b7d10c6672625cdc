# A serializable transaction learns from a foreign key whether a row exists, catches the error, and
# notes what it has learnt. Another one changes that row, and finds no note. One of them must fail.

isolation "serializable"
outcome "serializable"
setup {
    CREATE TABLE parent (id int PRIMARY KEY, name text UNIQUE);
    CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent, name text REFERENCES parent (name));
    CREATE TABLE note (id int PRIMARY KEY);
    INSERT INTO parent VALUES (1, 'one'), (3, 'three');
    INSERT INTO child VALUES (1, 1, NULL);
}
teardown { DROP TABLE child, parent, note; }
check { SELECT count(*) FROM note; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step no_key { DO $$ BEGIN INSERT INTO child VALUES (2, 2, NULL); EXCEPTION WHEN foreign_key_violation THEN INSERT INTO note VALUES (1); END $$; }
step no_name { DO $$ BEGIN INSERT INTO child VALUES (2, NULL, 'two'); EXCEPTION WHEN foreign_key_violation THEN INSERT INTO note VALUES (1); END $$; }
step has_child { DO $$ BEGIN DELETE FROM parent WHERE id = 1; EXCEPTION WHEN foreign_key_violation THEN INSERT INTO note VALUES (1); END $$; }
step has_parent { SAVEPOINT trial; INSERT INTO child VALUES (3, 3, NULL); ROLLBACK TO trial; INSERT INTO note VALUES (1); }
step commit1 { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step look { SELECT count(*) FROM note; }
step add_parent { INSERT INTO parent VALUES (2, 'two'); }
step drop_child { DELETE FROM child WHERE id = 1; }
step drop_parent { DELETE FROM parent WHERE id = 3; }
step commit2 { COMMIT; }

permutation no_key look add_parent commit2 commit1
permutation no_name look add_parent commit2 commit1
permutation has_child look drop_child commit2 commit1
permutation has_parent look drop_parent commit2 commit1
