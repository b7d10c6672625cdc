-- A shop's tables, with :rows orders. Indexes are made first, as in an application that has grown.
CREATE TABLE categories (id int PRIMARY KEY, parent int, name text NOT NULL);
CREATE TABLE users (id int PRIMARY KEY, email text NOT NULL UNIQUE, name text NOT NULL, team int NOT NULL, manager int, deleted_at timestamptz);
CREATE TABLE products (id int PRIMARY KEY, category int NOT NULL, sku text NOT NULL, price numeric(10,2) NOT NULL, details jsonb NOT NULL);
CREATE TABLE orders (
    id bigint PRIMARY KEY, user_id int NOT NULL, status text NOT NULL, total numeric(10,2) NOT NULL, created_at timestamp NOT NULL, coupon text
);
CREATE TABLE items (order_id bigint, line int, product int NOT NULL, quantity int NOT NULL, PRIMARY KEY (order_id, line));
CREATE TABLE jobs (id bigserial PRIMARY KEY, queue int NOT NULL, run_at timestamp NOT NULL, attempts int NOT NULL DEFAULT 0);
CREATE TABLE counters (name int PRIMARY KEY, n bigint NOT NULL);
CREATE TABLE carts (id bigint PRIMARY KEY);
CREATE TABLE cart_items (id bigserial PRIMARY KEY, cart bigint NOT NULL REFERENCES carts ON DELETE CASCADE, product int NOT NULL REFERENCES products);
CREATE INDEX ON users (team);
CREATE INDEX ON users (manager);
CREATE INDEX ON users (lower(name));
CREATE INDEX ON users (deleted_at);
CREATE INDEX ON products (sku);
CREATE INDEX ON products (category, price);
CREATE INDEX ON orders (user_id, created_at);
CREATE INDEX ON orders (created_at);
CREATE INDEX ON orders (id) WHERE status = 'open';
CREATE INDEX ON items (product);
CREATE INDEX ON jobs (queue, run_at);
CREATE INDEX ON cart_items (cart);

INSERT INTO categories SELECT i, nullif(i / 4, 0), 'category ' || i FROM generate_series(1, 200) i;
INSERT INTO users
SELECT i, 'user' || i || '@example.org', 'Name ' || i, i / 10, nullif(i / 5, 0), CASE WHEN i > 20 THEN timestamptz '2024-01-01' END
FROM generate_series(1, :rows / 10) i;
INSERT INTO products
SELECT i, i % 200 + 1, 'sku-' || i, i * 37 % 10000 / 10.0, jsonb_build_object('colour', i % 1000) FROM generate_series(1, :rows / 10) i;
INSERT INTO orders
SELECT i, i * 7::bigint % (:rows / 10) + 1, CASE WHEN i % (:rows / 20) = 0 THEN 'open' ELSE 'done' END, i % 5000 / 10.0,
       timestamp '2020-01-01' + i * interval '1 minute'
FROM generate_series(1, :rows) i;
INSERT INTO items SELECT i / 2 + 1, i % 2, i * 13::bigint % (:rows / 10) + 1, i % 5 + 1 FROM generate_series(0, :rows - 1) i;
INSERT INTO jobs (queue, run_at) SELECT i % 4, timestamp '2020-01-01' + i * interval '1 second' FROM generate_series(1, :rows / 10) i;
ANALYZE;
