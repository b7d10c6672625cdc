# A transaction that changes a sequence, and others that take or set its values.

setup { CREATE TABLE sq (id serial PRIMARY KEY, who text); INSERT INTO sq (who) VALUES ('first'); }
teardown { DROP TABLE sq; }
check { SELECT nextval('sq_id_seq'); }

session s1
setup { BEGIN; }
step awiden { ALTER SEQUENCE sq_id_seq AS bigint; }
step arestart { ALTER SEQUENCE sq_id_seq RESTART 50; }
step aown { ALTER SEQUENCE sq_id_seq OWNED BY sq.id; }
step atruncate { TRUNCATE sq RESTART IDENTITY; }
step anext { SELECT nextval('sq_id_seq'); }
step asave { SAVEPOINT a; }
step aback { ROLLBACK TO a; }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
step bbegin { BEGIN; }
step bnext { SELECT nextval('sq_id_seq'); }
step bset { SELECT setval('sq_id_seq', 500); }
step binsert { INSERT INTO sq (who) VALUES ('b'); }
step bstep { ALTER SEQUENCE sq_id_seq INCREMENT 10; }
step bsave { SAVEPOINT b; }
step bback { ROLLBACK TO b; }
step bc { COMMIT; }

# Users wait for a change.
permutation awiden anext bnext anext ac
permutation awiden anext bnext ar
permutation awiden bset anext ac
permutation arestart binsert anext ac
permutation aown anext bnext ar
permutation atruncate anext bnext ac
permutation asave arestart anext bnext aback anext ac
permutation awiden anext bstep anext ac

# A change waits for users, which go on meanwhile.
permutation bbegin bnext awiden bnext bset bc anext ac
permutation bbegin bsave bnext bback arestart bc ac
permutation bbegin bnext atruncate bc ac
permutation anext bstep anext awiden ac
