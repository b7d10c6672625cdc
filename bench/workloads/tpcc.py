"""TPC-C's five transactions (clauses 2.4 to 2.8) as scripts for pgbench, which has no loops.

There are no keying and think times, so the rate is not tpmC.
"""

TERMINAL = """\\set w :client_id % :warehouses + 1
\\set d random(1, 10)
"""
OTHER_WAREHOUSE = "(:w + random(0, greatest(:warehouses - 2, 0))) % :warehouses + 1"


def skewed(mask: int, low: int, high: int) -> str:
    """NURand."""
    return f"((random(0, {mask}) | random({low}, {high})) + 42) % {high - low + 1} + {low}"


def customer(warehouse: str, district: str) -> str:
    """Sets :c: of 100 customers, 60 are chosen by name."""
    named = f"FROM customer WHERE c_w_id = {warehouse} AND c_d_id = {district} AND c_last = :last"
    return f"""\\set c {skewed(1023, 1, 3000)}
\\if random(1, 100) <= 60
\\set name {skewed(255, 0, 999)}
SELECT last_name(:name) AS last \\gset
SELECT count(c_id) AS namesakes {named} \\gset
\\set middle (:namesakes - 1) / 2
SELECT c_id AS c {named} ORDER BY c_first LIMIT 1 OFFSET :middle \\gset
\\endif
"""


def order_line(number: int) -> str:
    return f"""\\if :lines >= {number}
\\set i {skewed(8191, 1, 100000)}
\\set supplier CASE WHEN :remote = {number} THEN {OTHER_WAREHOUSE} ELSE :w END
\\set is_remote CASE WHEN :supplier = :w THEN 0 ELSE 1 END
\\set quantity random(1, 10)
SELECT i_price, i_name, i_data FROM item WHERE i_id = :i \\gset
SELECT s_quantity, substr(s_dist, :d * 24 - 23, 24) AS info, s_data
FROM stock WHERE s_w_id = :supplier AND s_i_id = :i FOR UPDATE \\gset
\\set left :s_quantity - :quantity + CASE WHEN :s_quantity - :quantity >= 10 THEN 0 ELSE 91 END
UPDATE stock SET s_quantity = :left, s_ytd = s_ytd + :quantity, s_order_cnt = s_order_cnt + 1,
    s_remote_cnt = s_remote_cnt + :is_remote
WHERE s_w_id = :supplier AND s_i_id = :i;
INSERT INTO order_line VALUES (:w, :d, :o, {number}, :i, :supplier, NULL, :quantity,
    :i_price::numeric * :quantity::int, :info);
\\endif
"""


NEW_ORDER = f"""{TERMINAL}\\set c {skewed(1023, 1, 3000)}
\\set lines random(5, 15)
\\set remote random(1, 100)
\\set all_local CASE WHEN :remote <= :lines AND :warehouses > 1 THEN 0 ELSE 1 END
BEGIN;
SELECT c_discount, c_last, c_credit, w_tax FROM customer, warehouse
WHERE w_id = :w AND c_w_id = w_id AND c_d_id = :d AND c_id = :c;
UPDATE district SET d_next_o_id = d_next_o_id + 1 WHERE d_w_id = :w AND d_id = :d
RETURNING d_next_o_id - 1 AS o, d_tax \\gset
INSERT INTO oorder VALUES (:w, :d, :o, :c, now(), NULL, :lines, :all_local);
INSERT INTO new_order VALUES (:w, :d, :o);
{"".join(order_line(number) for number in range(1, 16))}\\if random(1, 100) = 1
SELECT i_price, i_name, i_data FROM item WHERE i_id = 100001;
ROLLBACK;
\\else
END;
\\endif
"""

PAYMENT = f"""{TERMINAL}\\set is_home random(1, 100) <= 85
\\set cw CASE WHEN :is_home THEN :w ELSE {OTHER_WAREHOUSE} END
\\set cd CASE WHEN :is_home THEN :d ELSE random(1, 10) END
\\set amount random(1, 5000)
BEGIN;
UPDATE warehouse SET w_ytd = w_ytd + :amount WHERE w_id = :w
RETURNING w_name, w_street_1, w_street_2, w_city, w_state, w_zip;
UPDATE district SET d_ytd = d_ytd + :amount WHERE d_w_id = :w AND d_id = :d
RETURNING d_name, d_street_1, d_street_2, d_city, d_state, d_zip;
{customer(":cw", ":cd")}UPDATE customer SET c_balance = c_balance - :amount,
    c_ytd_payment = c_ytd_payment + :amount, c_payment_cnt = c_payment_cnt + 1,
    c_data = CASE WHEN c_credit = 'BC'
        THEN left(c_id || ' ' || c_d_id || ' ' || c_w_id || ' ' || :amount::text || ' ' || c_data,
            500)
        ELSE c_data END
WHERE c_w_id = :cw AND c_d_id = :cd AND c_id = :c
RETURNING c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state, c_zip, c_phone,
    c_since, c_credit, c_credit_lim, c_discount, c_balance;
INSERT INTO history VALUES (:c, :cd, :cw, :d, :w, now(), :amount, 'house    district');
END;
"""

ORDER_STATUS = f"""{TERMINAL}BEGIN;
{customer(":w", ":d")}SELECT c_balance, c_first, c_middle, c_last FROM customer
WHERE c_w_id = :w AND c_d_id = :d AND c_id = :c;
SELECT o_id AS o, o_entry_d FROM oorder WHERE o_w_id = :w AND o_d_id = :d AND o_c_id = :c
ORDER BY o_id DESC LIMIT 1 \\gset
SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d
FROM order_line WHERE ol_w_id = :w AND ol_d_id = :d AND ol_o_id = :o;
END;
"""


def delivery(district: int) -> str:
    order = f"_w_id = :w AND {{0}}_d_id = {district}"
    return f"""SELECT coalesce((SELECT no_o_id FROM new_order WHERE no{order.format("no")}
ORDER BY no_o_id LIMIT 1 FOR UPDATE), 0) AS o \\gset
\\if :o > 0
DELETE FROM new_order WHERE no{order.format("no")} AND no_o_id = :o;
UPDATE oorder SET o_carrier_id = :carrier WHERE o{order.format("o")} AND o_id = :o
RETURNING o_c_id AS c \\gset
UPDATE order_line SET ol_delivery_d = now() WHERE ol{order.format("ol")} AND ol_o_id = :o;
SELECT sum(ol_amount) AS total FROM order_line WHERE ol{order.format("ol")} AND ol_o_id = :o \\gset
UPDATE customer SET c_balance = c_balance + :total, c_delivery_cnt = c_delivery_cnt + 1
WHERE c{order.format("c")} AND c_id = :c;
\\endif
"""


DELIVERY = f"""{TERMINAL}\\set carrier random(1, 10)
BEGIN;
{"".join(delivery(district) for district in range(1, 11))}END;
"""

STOCK_LEVEL = f"""{TERMINAL}\\set threshold random(10, 20)
BEGIN;
SELECT d_next_o_id AS o FROM district WHERE d_w_id = :w AND d_id = :d \\gset
SELECT count(DISTINCT s_i_id) FROM order_line, stock
WHERE ol_w_id = :w AND ol_d_id = :d AND ol_o_id < :o AND ol_o_id >= :o - 20
    AND s_w_id = :w AND s_i_id = ol_i_id AND s_quantity < :threshold;
END;
"""

MIX = [(NEW_ORDER, 45), (PAYMENT, 43), (ORDER_STATUS, 4), (DELIVERY, 4), (STOCK_LEVEL, 4)]
