-- Statements as ORMs send them, each below its name. :order, :user and :product are random rows, :team a random group of ten users.

-- row by key
SELECT * FROM orders WHERE id = :order;
-- row by a key of another type
SELECT * FROM users WHERE id = :user::bigint;
-- row by a unique column
SELECT * FROM users WHERE email = 'user' || :user::int || '@example.org' LIMIT 1;
-- rows by a list of keys
SELECT * FROM orders WHERE id IN (:order, :user, :product, :team);
-- rows by an array of keys
SELECT * FROM orders WHERE id = ANY (ARRAY[:order::int, :user::int, :product::int, :team::int]);
-- key from a subquery
SELECT * FROM users WHERE id = (SELECT user_id FROM orders WHERE id = :order);
-- children of a row
SELECT * FROM orders WHERE user_id = :user;
-- range of an index
SELECT sum(total) FROM orders
WHERE created_at >= timestamp '2020-01-01' + :order * interval '1 minute' AND created_at < timestamp '2020-01-01 00:30' + :order * interval '1 minute';
-- IS NULL
SELECT id, name FROM users WHERE deleted_at IS NULL;
-- LIKE with a prefix
SELECT id, sku FROM products WHERE sku LIKE 'sku-4242%' ORDER BY sku LIMIT 10;
-- OR over two indexes
SELECT id, name FROM users WHERE team = :team OR manager = :user;
-- partial index
SELECT id, total FROM orders WHERE status = 'open' ORDER BY id;
-- expression index
SELECT * FROM users WHERE lower(name) = lower('NAME ' || :user::int);
-- count through an index
SELECT count(*) FROM orders WHERE user_id = :user;
-- newest rows
SELECT * FROM orders ORDER BY created_at DESC LIMIT 20;
-- page with OFFSET
SELECT * FROM products WHERE category = :team % 200 + 1 ORDER BY price, id LIMIT 20 OFFSET 40;
-- keyset page
SELECT * FROM orders WHERE (created_at, id) < (timestamp '2020-01-01' + :order * interval '1 minute', :order) ORDER BY created_at DESC, id DESC LIMIT 20;
-- newest rows under a join
SELECT o.id, o.total, u.name FROM orders o JOIN users u ON u.id = o.user_id ORDER BY o.created_at DESC LIMIT 20;
-- min and max
SELECT min(created_at), max(created_at), max(id) FROM orders;
-- small table
SELECT * FROM categories WHERE parent = :team % 50 ORDER BY name;
-- row with its parents
SELECT i.*, p.sku, c.name FROM items i JOIN products p ON p.id = i.product LEFT JOIN categories c ON c.id = p.category
WHERE i.order_id = :user AND i.line = 1;
-- children with their parents
SELECT o.id, o.total, u.name FROM users u JOIN orders o ON o.user_id = u.id WHERE u.team = :team;
-- many to many
SELECT DISTINCT o.user_id FROM products p JOIN items i ON i.product = p.id JOIN orders o ON o.id = i.order_id WHERE p.sku = 'sku-' || :product::int;
-- grouped children
SELECT u.id, count(o.id), sum(o.total) FROM users u LEFT JOIN orders o ON o.user_id = u.id WHERE u.team = :team GROUP BY u.id ORDER BY u.id;
-- EXISTS
SELECT id FROM users u WHERE team = :team AND EXISTS (SELECT FROM orders o WHERE o.user_id = u.id AND o.total > 100);
-- IN with a subquery
SELECT * FROM products WHERE id IN (SELECT product FROM items WHERE order_id = :user);
-- count in the select list
SELECT u.id, (SELECT count(*) FROM orders o WHERE o.user_id = u.id) FROM users u WHERE u.id >= :user ORDER BY u.id LIMIT 10;
-- children as JSON
SELECT o.id, (SELECT json_agg(json_build_object('line', i.line, 'product', i.product)) FROM items i WHERE i.order_id = o.id)
FROM orders o WHERE o.user_id = :user;
-- LATERAL top 2
SELECT u.id, o.id FROM users u, LATERAL (SELECT id FROM orders WHERE user_id = u.id ORDER BY created_at DESC LIMIT 2) o WHERE u.team = :team;
-- recursive walk
WITH RECURSIVE up AS (SELECT id, manager FROM users WHERE id = :user UNION ALL SELECT u.id, u.manager FROM users u JOIN up ON u.id = up.manager)
SELECT * FROM up;
-- subquery without an equality
SELECT o.id, (SELECT max(p.created_at) FROM orders p WHERE p.created_at < o.created_at) FROM orders o WHERE o.user_id = :user;
-- UPDATE through an index
UPDATE orders SET coupon = 'spring' WHERE user_id = :user;
-- UPDATE FROM
UPDATE items SET quantity = quantity + 1 FROM orders o WHERE o.id = items.order_id AND o.user_id = :user;
-- upsert
INSERT INTO counters VALUES (:team, 1) ON CONFLICT (name) DO UPDATE SET n = counters.n + 1;
-- foreign keys and a cascade
BEGIN;
INSERT INTO carts VALUES (:order);
INSERT INTO cart_items (cart, product) VALUES (:order, :product), (:order, :user);
DELETE FROM carts WHERE id = :order;
END;
-- job queue
UPDATE jobs SET run_at = run_at + interval '1 year', attempts = attempts + 1
WHERE id = (SELECT id FROM jobs WHERE queue = :team % 4 ORDER BY run_at LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id;
