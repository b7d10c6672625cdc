-- runtests() rolls each function back, so the second one sees the rows that the first deletes.
CREATE SCHEMA checks;
CREATE FUNCTION checks.test_deletes() RETURNS SETOF text LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM shop.customer;
    RETURN NEXT is_empty('SELECT * FROM shop.names');
END $$;
CREATE FUNCTION checks.test_differs() RETURNS SETOF text LANGUAGE sql AS $$
    SELECT results_eq('SELECT name::text FROM shop.names ORDER BY 1', ARRAY['west'])
$$;
CREATE FUNCTION checks.test_raises() RETURNS SETOF text LANGUAGE plpgsql AS $$
BEGIN
    RAISE 'out of stock';
END $$;
SELECT * FROM runtests('checks'::name);
