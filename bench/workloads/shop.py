"""Transactions on tables with serial keys, foreign keys and secondary indexes, and a job queue."""

CUSTOMERS = 20_000

SCHEMA = """
CREATE TABLE customers (id bigserial PRIMARY KEY, email text NOT NULL UNIQUE, name text NOT NULL);
CREATE TABLE articles (id bigserial PRIMARY KEY, sku text NOT NULL UNIQUE, title text NOT NULL,
    price numeric(10,2) NOT NULL, in_stock int NOT NULL);
CREATE TABLE purchases (id bigserial PRIMARY KEY, customer bigint NOT NULL REFERENCES customers,
    status text NOT NULL DEFAULT 'new', total numeric(12,2) NOT NULL DEFAULT 0,
    created_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE purchase_lines (id bigserial PRIMARY KEY,
    purchase bigint NOT NULL REFERENCES purchases, article bigint NOT NULL REFERENCES articles,
    quantity int NOT NULL CHECK (quantity > 0));
CREATE INDEX ON purchases (customer, created_at);
CREATE INDEX ON purchase_lines (purchase);
CREATE INDEX ON purchase_lines (article);
INSERT INTO customers (email, name)
    SELECT 'user' || i || '@example.org', 'Name ' || i FROM generate_series(1, :customers) i;
INSERT INTO articles (sku, title, price, in_stock)
    SELECT 'sku-' || i, md5(i::text), i % 9900 / 100.0 + 1, 1000000
    FROM generate_series(1, :customers) i;
INSERT INTO purchases (customer)
    SELECT i % :customers + 1 FROM generate_series(1, 5 * :customers) i;
INSERT INTO purchase_lines (purchase, article, quantity)
    SELECT i / 4 + 1, i * 7919::bigint % :customers + 1, i % 3 + 1
    FROM generate_series(0, 20 * :customers - 1) i;
VACUUM ANALYZE;
"""

JOIN = """\\set customer random(1, :customers)
SELECT p.id, p.created_at, a.title, l.quantity
FROM purchases p JOIN purchase_lines l ON l.purchase = p.id JOIN articles a ON a.id = l.article
WHERE p.customer = :customer;
"""

ORDER = """\\set customer random(1, :customers)
\\set first random(1, :customers)
\\set second random(1, :customers)
BEGIN;
SELECT id, name FROM customers WHERE id = :customer;
INSERT INTO purchases (customer) VALUES (:customer) RETURNING id AS purchase \\gset
INSERT INTO purchase_lines (purchase, article, quantity) VALUES (:purchase, :first, 1);
INSERT INTO purchase_lines (purchase, article, quantity) VALUES (:purchase, :second, 2);
UPDATE articles SET in_stock = in_stock - 1 WHERE id = :first;
UPDATE purchases SET status = 'placed', total = (
    SELECT sum(l.quantity * a.price) FROM purchase_lines l JOIN articles a ON a.id = l.article
    WHERE l.purchase = :purchase)
WHERE id = :purchase;
END;
"""

WAITING_JOBS = 1000

QUEUE_SCHEMA = f"""
CREATE TABLE jobs (id bigserial PRIMARY KEY, due timestamptz NOT NULL DEFAULT now());
CREATE INDEX ON jobs (due);
INSERT INTO jobs (due) SELECT now() FROM generate_series(1, {WAITING_JOBS});
"""

QUEUE = """INSERT INTO jobs DEFAULT VALUES RETURNING id \\gset
DELETE FROM jobs WHERE id = (SELECT id FROM jobs ORDER BY due LIMIT 1 FOR UPDATE SKIP LOCKED);
"""
