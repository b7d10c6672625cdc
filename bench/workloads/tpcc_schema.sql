-- TPC-C's tables and their first rows for :warehouses warehouses (clauses 1.3 and 4.3). Random texts are made of md5.
CREATE TABLE warehouse (w_id int PRIMARY KEY, w_name varchar(10), w_street_1 varchar(20), w_street_2 varchar(20), w_city varchar(20), w_state char(2),
    w_zip char(9), w_tax numeric(4,4), w_ytd numeric(12,2));
CREATE TABLE district (d_w_id int, d_id int, d_name varchar(10), d_street_1 varchar(20), d_street_2 varchar(20), d_city varchar(20), d_state char(2),
    d_zip char(9), d_tax numeric(4,4), d_ytd numeric(12,2), d_next_o_id int, PRIMARY KEY (d_w_id, d_id));
CREATE TABLE customer (c_w_id int, c_d_id int, c_id int, c_first varchar(16), c_middle char(2), c_last varchar(16), c_street_1 varchar(20),
    c_street_2 varchar(20), c_city varchar(20), c_state char(2), c_zip char(9), c_phone char(16), c_since timestamp, c_credit char(2),
    c_credit_lim numeric(12,2), c_discount numeric(4,4), c_balance numeric(12,2), c_ytd_payment numeric(12,2), c_payment_cnt int, c_delivery_cnt int,
    c_data varchar(500), PRIMARY KEY (c_w_id, c_d_id, c_id));
CREATE TABLE history (h_c_id int, h_c_d_id int, h_c_w_id int, h_d_id int, h_w_id int, h_date timestamp, h_amount numeric(6,2), h_data varchar(24));
CREATE TABLE new_order (no_w_id int, no_d_id int, no_o_id int, PRIMARY KEY (no_w_id, no_d_id, no_o_id));
CREATE TABLE oorder (o_w_id int, o_d_id int, o_id int, o_c_id int, o_entry_d timestamp, o_carrier_id int, o_ol_cnt int, o_all_local int,
    PRIMARY KEY (o_w_id, o_d_id, o_id));
CREATE TABLE order_line (ol_w_id int, ol_d_id int, ol_o_id int, ol_number int, ol_i_id int, ol_supply_w_id int, ol_delivery_d timestamp, ol_quantity int,
    ol_amount numeric(6,2), ol_dist_info char(24), PRIMARY KEY (ol_w_id, ol_d_id, ol_o_id, ol_number));
CREATE TABLE item (i_id int PRIMARY KEY, i_im_id int, i_name varchar(24), i_price numeric(5,2), i_data varchar(50));
CREATE TABLE stock (s_w_id int, s_i_id int, s_quantity int, s_dist char(240), s_ytd int, s_order_cnt int, s_remote_cnt int, s_data varchar(50),
    PRIMARY KEY (s_w_id, s_i_id));
CREATE INDEX ON customer (c_w_id, c_d_id, c_last, c_first);
CREATE INDEX ON oorder (o_w_id, o_d_id, o_c_id, o_id);

CREATE FUNCTION last_name(n int) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT ('{BAR,OUGHT,ABLE,PRI,PRES,ESE,ANTI,CALLY,ATION,EING}'::text[])[n / 100 + 1]
        || ('{BAR,OUGHT,ABLE,PRI,PRES,ESE,ANTI,CALLY,ATION,EING}'::text[])[n / 10 % 10 + 1]
        || ('{BAR,OUGHT,ABLE,PRI,PRES,ESE,ANTI,CALLY,ATION,EING}'::text[])[n % 10 + 1] $$;

INSERT INTO item SELECT i, i % 10000 + 1, left(md5(i::text), 20), 1 + i * 7919 % 9900 / 100.0, md5((-i)::text) FROM generate_series(1, 100000) i;
INSERT INTO warehouse SELECT w, 'house ' || w, 'street', 'street', 'city', 'ST', '123411111', 0.1, 300000 FROM generate_series(1, :warehouses) w;
INSERT INTO stock SELECT w_id, i, 10 + (i * 31 + w_id) % 91, left(repeat(md5(i::text), 8), 240), 0, 0, 0, md5((-i)::text)
FROM warehouse, generate_series(1, 100000) i;
INSERT INTO district SELECT w_id, d, 'district', 'street', 'street', 'city', 'ST', '123411111', d / 100.0, 30000, 3001 FROM warehouse, generate_series(1, 10) d;
INSERT INTO customer
SELECT d_w_id, d_id, c, left(md5(c::text), 12), 'OE', name, 'street', 'street', 'city', 'ST', '123411111', '0123456789012345', now(),
       CASE WHEN c % 10 = 0 THEN 'BC' ELSE 'GC' END, 50000, c % 50 / 100.0, -10, 10, 1, 0, repeat(md5(c::text), 12)
FROM district, (SELECT c, last_name(CASE WHEN c <= 1000 THEN c - 1 ELSE ((c * 37 % 256) | (c * 101 % 1000)) % 1000 END) AS name
                FROM generate_series(1, 3000) c) names;
INSERT INTO history SELECT c_id, c_d_id, c_w_id, c_d_id, c_w_id, now(), 10, 'first payment' FROM customer;
INSERT INTO oorder SELECT d_w_id, d_id, o, o * 7 % 3000 + 1, now(), CASE WHEN o < 2101 THEN o % 10 + 1 END, 5 + o % 11, 1
FROM district, generate_series(1, 3000) o;
INSERT INTO new_order SELECT o_w_id, o_d_id, o_id FROM oorder WHERE o_id >= 2101;
INSERT INTO order_line
SELECT o_w_id, o_d_id, o_id, n, (o_id * 7919 + o_d_id * 613 + n * 104729) % 100000 + 1, o_w_id, CASE WHEN o_id < 2101 THEN o_entry_d END, 5,
       CASE WHEN o_id < 2101 THEN 0 ELSE (o_id * n) % 9999 + 0.01 END, 'abcdefghijklmnopqrstuvwx'
FROM oorder JOIN generate_series(1, 15) n ON n <= o_ol_cnt;
ANALYZE;
