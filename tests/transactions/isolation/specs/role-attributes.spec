# What a role is called, and whether it is a superuser, counts for sessions that have begun before.

setup { CREATE ROLE iso_s SUPERUSER; CREATE SCHEMA barred; CREATE TABLE barred.t (a int); INSERT INTO barred.t VALUES (1); CREATE SEQUENCE sq; }
teardown { DROP SCHEMA barred CASCADE; DROP SEQUENCE sq; DROP ROLE iso_t; }

session s1
step become { SET SESSION AUTHORIZATION iso_s; }
step read { SELECT a FROM barred.t; }
step set { SET session_replication_role = 'replica'; }
step next { SELECT nextval('sq') > 0; }
step who { SELECT current_user, session_user; }
step leave { RESET SESSION AUTHORIZATION; }

session s2
step lose { ALTER ROLE iso_s NOSUPERUSER; }
step rename { ALTER ROLE iso_s RENAME TO iso_t; }

permutation become read lose read set next rename who leave
