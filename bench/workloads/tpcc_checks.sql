-- TPC-C's consistency conditions 1 to 9 (clause 3.3.2). Each query counts what breaks one.
SELECT count(*) FROM warehouse WHERE w_ytd <> (SELECT sum(d_ytd) FROM district WHERE d_w_id = w_id);
SELECT count(*) FROM district
WHERE d_next_o_id - 1 <> (SELECT max(o_id) FROM oorder WHERE o_w_id = d_w_id AND o_d_id = d_id)
   OR d_next_o_id - 1 <> (SELECT max(no_o_id) FROM new_order WHERE no_w_id = d_w_id AND no_d_id = d_id);
SELECT count(*) FROM (SELECT FROM new_order GROUP BY no_w_id, no_d_id HAVING max(no_o_id) - min(no_o_id) + 1 <> count(*)) gaps;
SELECT count(*) FROM (SELECT o_w_id, o_d_id, sum(o_ol_cnt) FROM oorder GROUP BY 1, 2 EXCEPT SELECT ol_w_id, ol_d_id, count(*) FROM order_line GROUP BY 1, 2) d;
SELECT count(*) FROM oorder LEFT JOIN new_order ON (no_w_id, no_d_id, no_o_id) = (o_w_id, o_d_id, o_id) WHERE (o_carrier_id IS NULL) <> (no_o_id IS NOT NULL);
SELECT count(*) FROM (SELECT o_w_id, o_d_id, o_id, o_ol_cnt FROM oorder EXCEPT SELECT ol_w_id, ol_d_id, ol_o_id, count(*) FROM order_line GROUP BY 1, 2, 3) d;
SELECT count(*) FROM oorder JOIN order_line ON (ol_w_id, ol_d_id, ol_o_id) = (o_w_id, o_d_id, o_id) WHERE (o_carrier_id IS NULL) <> (ol_delivery_d IS NULL);
SELECT count(*) FROM warehouse WHERE w_ytd <> (SELECT sum(h_amount) FROM history WHERE h_w_id = w_id);
SELECT count(*) FROM district WHERE d_ytd <> (SELECT sum(h_amount) FROM history WHERE h_w_id = d_w_id AND h_d_id = d_id);
