CREATE SCHEMA shop;
SET search_path = shop;
CREATE TYPE state AS ENUM ('open', 'paid');
CREATE TYPE pair AS (a int, b text);
CREATE DOMAIN cents AS int CHECK (VALUE >= 0);
CREATE TABLE customer (id serial PRIMARY KEY, name varchar(20) NOT NULL UNIQUE);
CREATE TABLE sale (
    id int PRIMARY KEY,
    customer int REFERENCES customer,
    amount numeric(8, 2) DEFAULT 1 CHECK (amount > 0),
    state state DEFAULT 'open',
    at timestamptz DEFAULT now()
);
CREATE INDEX sale_by_customer ON sale (customer, amount);
CREATE INDEX customer_by_name ON customer (lower(name));
CREATE TABLE refund () INHERITS (sale);
CREATE TABLE log (kind text) PARTITION BY LIST (kind);
CREATE TABLE log_a PARTITION OF log FOR VALUES IN ('a');
CREATE VIEW names AS SELECT name FROM customer;
CREATE MATERIALIZED VIEW total AS SELECT sum(amount) FROM sale;
CREATE FUNCTION pad(int, text) RETURNS text LANGUAGE sql IMMUTABLE STRICT AS 'SELECT lpad($2, $1)';
CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS 'BEGIN RETURN NEW; END';
CREATE PROCEDURE rest() LANGUAGE sql AS 'SELECT 1';
CREATE OPERATOR ## (LEFTARG = int, RIGHTARG = text, FUNCTION = pad);
CREATE TRIGGER keep BEFORE INSERT ON sale FOR EACH ROW EXECUTE FUNCTION keep();
CREATE POLICY small ON sale FOR SELECT TO pg_monitor USING (amount < 10);
GRANT SELECT, UPDATE (amount) ON sale TO pg_monitor;
INSERT INTO customer (name) VALUES ('north'), ('south');
