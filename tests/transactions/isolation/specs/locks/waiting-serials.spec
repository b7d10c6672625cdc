# An INSERT with a serial key that waits for its table. It begins again, which costs a value.

setup { CREATE TABLE sq (id serial PRIMARY KEY, who text); INSERT INTO sq (who) VALUES ('first'); }
teardown { DROP TABLE sq; }
check { SELECT who, id < nextval('sq_id_seq') AS is_drawn FROM sq ORDER BY id; }

session s1
setup { BEGIN; }
step lock { LOCK TABLE sq; }
step widen { ALTER SEQUENCE sq_id_seq AS bigint; }
step import { INSERT INTO sq VALUES (2, 'imported'), (3, 'imported'); SELECT setval('sq_id_seq', 3); }
step commit { COMMIT; }

session s2
step insert { INSERT INTO sq (who) VALUES ('waiter'); }

# It is no reason for a deadlock.
permutation lock insert widen commit
# Its key comes after those of the lock's holder.
permutation lock insert import commit
