# WHERE CURRENT OF a cursor that locks nothing changes the cursor's row or none, whichever row has taken the key.

setup { CREATE TABLE cur (id int PRIMARY KEY, name text, n int); INSERT INTO cur VALUES (1, 'own', 0), (2, 'other', 0); }
teardown { DROP TABLE cur; }

session s1
step open { BEGIN; DECLARE c CURSOR WITH HOLD FOR SELECT name FROM cur WHERE name = 'own'; FETCH c; }
step lock { LOCK TABLE cur; }
step write { UPDATE cur SET n = n + 1 WHERE CURRENT OF c RETURNING *; }
step remove { WITH d AS (DELETE FROM cur WHERE CURRENT OF c RETURNING *) TABLE d; }
step own_insert { INSERT INTO cur VALUES (1, 'new', 0); }
# Where a row cannot be followed, the statement must fail, so that its caller can try another way.
step try {
    DO $$BEGIN
        UPDATE cur SET n = n + 1 WHERE CURRENT OF c;
    EXCEPTION WHEN serialization_failure THEN
        UPDATE cur SET n = n + 1 WHERE name = 'own';
    END$$;
}
step end { COMMIT; SELECT * FROM cur ORDER BY id; }
teardown { CLOSE ALL; }

session s2
step begin { BEGIN; }
step update { UPDATE cur SET n = n + 10 WHERE id = 1; }
step delete { DELETE FROM cur WHERE id = 1; }
step delete_other { DELETE FROM cur WHERE id = 2; }
step insert { INSERT INTO cur VALUES (1, 'new', 0); }
step stamped { INSERT INTO cur VALUES (1, 'new', 0) RETURNING xmin IS NULL; }
step again { INSERT INTO cur VALUES (1, 'own', 0); }
step move { UPDATE cur SET id = 3 WHERE id = 1; }
step take { UPDATE cur SET id = 1 WHERE id = 2; }
step read { SELECT count(*) FROM cur; }
step commit { COMMIT; }

permutation open update update lock write write end write
permutation open begin delete_other read update write commit end
permutation begin delete again commit open update write end
permutation open delete write own_insert write end
permutation open update delete insert update write remove end
permutation open delete insert move write end
permutation open move try end
permutation open move take try end
permutation open begin move take try commit end
permutation open begin delete insert update commit try end
permutation open begin delete read stamped read update read commit update try end
