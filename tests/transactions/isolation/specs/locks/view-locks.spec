# A locking clause locks the rows of the tables beneath a view or an aliased join, and only those
# that the query returns.

isolation "read committed"
setup {
    CREATE TABLE job (id int PRIMARY KEY, queue int, is_done bool);
    CREATE TABLE queue (id int PRIMARY KEY);
    INSERT INTO job VALUES (1, 1, false), (2, 2, false), (3, 3, false);
    INSERT INTO queue VALUES (1), (2);
    CREATE VIEW open_job AS
        SELECT job.id FROM job JOIN queue ON queue.id = job.queue WHERE NOT is_done;
    CREATE VIEW nested AS SELECT id FROM open_job;
    CREATE VIEW first_job AS SELECT id FROM job ORDER BY id LIMIT 1;
}
teardown { DROP TABLE job, queue CASCADE; }

session s1
setup { BEGIN; }
step by_join { SELECT * FROM open_job WHERE id = 2 FOR UPDATE; }
step by_nested { SELECT * FROM nested n, queue WHERE n.id = 1 AND queue.id = 2 FOR UPDATE OF n; }
step by_limit { SELECT * FROM first_job FOR UPDATE; }
step by_alias { SELECT id FROM (job JOIN queue USING (id)) j WHERE id = 1 FOR UPDATE; }
step take { SELECT * FROM open_job ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED; }
step finish { UPDATE job SET is_done = true WHERE id = 1; }
step commit { COMMIT; }

session s2
step free_jobs { SELECT id FROM job ORDER BY id FOR UPDATE SKIP LOCKED; }
step free_queues { SELECT id FROM queue ORDER BY id FOR UPDATE SKIP LOCKED; }
step take_next { SELECT * FROM open_job ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED; }
step wait { SELECT * FROM open_job ORDER BY id FOR UPDATE; }

permutation by_join free_jobs free_queues commit
permutation by_nested free_jobs free_queues commit
permutation by_limit free_jobs commit
permutation by_alias free_jobs free_queues commit
permutation take take_next finish wait commit
