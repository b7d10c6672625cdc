//! The demo's second database: an ordinary schema, and enough of its transactions for a proposal.

use rand::random_range;

use crate::error::ServerError;
use crate::operator::session::Session;

const SCHEMA: &str = "
    CREATE TABLE stores (id int PRIMARY KEY, name text);
    CREATE TABLE products (id int PRIMARY KEY, name text, price numeric(10,2));
    CREATE TABLE customers (store_id int REFERENCES stores, id int, spent numeric(12,2),
        PRIMARY KEY (store_id, id));
    CREATE TABLE purchases (store_id int, id bigserial, customer_id int, product_id int,
        PRIMARY KEY (store_id, id), FOREIGN KEY (store_id, customer_id) REFERENCES customers);
    INSERT INTO stores SELECT i, 'store ' || i FROM generate_series(0, 99) i;
    INSERT INTO products SELECT i, 'product ' || i, i FROM generate_series(0, 99) i;
    INSERT INTO customers SELECT i % 100, i / 100, 0 FROM generate_series(0, 1999) i;";
const TRANSACTIONS: usize = 120;

/// Creates the tables, and uses them.
pub(super) async fn fill(session: &Session) -> Result<(), ServerError> {
    session.rows(SCHEMA).await?;
    for number in 0..TRANSACTIONS {
        let (store, customer) = (random_range(0..100), random_range(0..20));
        let (own, product) =
            (format!("store_id = {store} AND id = {customer}"), random_range(0..100));
        let statements = if number.is_multiple_of(3) {
            format!(
                "SELECT price FROM products WHERE id = {product};
                 UPDATE customers SET spent = spent + {product} WHERE {own};
                 INSERT INTO purchases VALUES ({store}, DEFAULT, {customer}, {product})"
            )
        } else {
            format!(
                "SELECT name FROM stores WHERE id = {store}; SELECT * FROM customers WHERE {own}"
            )
        };
        session.rows(&statements).await?;
    }
    Ok(())
}
