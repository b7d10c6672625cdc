-- A write through the view takes the table's default only where the domain has none.
CREATE DOMAIN base AS int DEFAULT 1;
CREATE DOMAIN absent AS base;
ALTER DOMAIN absent DROP DEFAULT;
CREATE DOMAIN explicit AS base DEFAULT NULL;
CREATE TABLE stored (id int, absent absent DEFAULT 7, explicit explicit DEFAULT 8, bare absent);
CREATE VIEW shown AS TABLE stored;
