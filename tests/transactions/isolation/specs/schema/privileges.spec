# A change that has waited for a schema change needs the privileges on what its names mean then.

setup {
  CREATE ROLE iso_clerk; CREATE TABLE notes (id int PRIMARY KEY); CREATE TABLE ledger (id int PRIMARY KEY);
  GRANT ALL ON notes TO iso_clerk;
}
teardown { DROP TABLE IF EXISTS notes, ledger; DROP ROLE iso_clerk; }

session s1
setup { BEGIN; }
step aswap { DROP TABLE notes; ALTER TABLE ledger RENAME TO notes; }
step ac { COMMIT; }

session s2
step become { SET ROLE iso_clerk; }
step bwrite { INSERT INTO notes VALUES (1); }
step leave { RESET ROLE; }

permutation become aswap bwrite ac leave
