//! The demo's tables, and the clients that use them. One dealer gets a large share of the requests,
//! and the newest sales get all inserts.

use std::time::Duration;

use rand::random_range;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::error::ServerError;
use crate::operator::session::Session;

pub(super) const EXAMPLE: &str = "\
    CREATE TABLE cars (dealer_id int, car_id bigint, make text, color text, price numeric(10,2), \
                                  PRIMARY KEY (dealer_id, car_id))
        PARTITION BY HASH (dealer_id) WITH (partitions = 24);
    CREATE INDEX cars_color ON cars (color) WITH (scope = global, maintenance = async);
    INSERT INTO cars SELECT i % 500, i / 500, 'make ' || i % 50, 'color ' || i % 997, 5000 + i % \
                                  40000 FROM generate_series(0, 29999) i;
    CREATE TABLE sales (sold_at timestamptz PRIMARY KEY, dealer_id int, price numeric(10,2));";
const DEALERS: u32 = 500;
const CARS_OF_A_DEALER: u32 = 60;
const HOT_DEALER: u32 = 42;
const CLIENTS: usize = 3;
/// Between two statements of a client, and after it has failed.
const PAUSE: Duration = Duration::from_millis(8);
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

/// The clients run until the guard is dropped. They spread over the ports that are `running`.
pub(super) fn start(running: &watch::Sender<Vec<u16>>) -> DropGuard {
    let stop = CancellationToken::new();
    for number in 0..CLIENTS {
        let mut running = running.subscribe();
        let client = async move {
            loop {
                let port = running.borrow_and_update().iter().copied().cycle().nth(number);
                if work(port, &running).await.is_err() {
                    tokio::time::sleep(FAILURE_PAUSE).await;
                }
            }
        };
        common::tasks::spawn("demo_client", stop.clone().run_until_cancelled_owned(client));
    }
    stop.drop_guard()
}

/// Sends statements until the nodes change.
async fn work(port: Option<u16>, running: &watch::Receiver<Vec<u16>>) -> Result<(), ServerError> {
    let session =
        Session::connect(&super::connection(&[port.ok_or(ServerError::Unhealthy)?])).await?;
    while matches!(running.has_changed(), Ok(false)) {
        session.rows(&statement()).await?;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

fn statement() -> String {
    let dealer = if random_range(0..100) < 40 { HOT_DEALER } else { random_range(0..DEALERS) };
    let (car, price) = (random_range(0..CARS_OF_A_DEALER), random_range(5_000..45_000));
    match random_range(0..1_000) {
        0..2 => format!(
            "SELECT make, count(*), avg(price) FROM cars WHERE price > {price} GROUP BY make \
             ORDER BY 2 DESC LIMIT 5"
        ),
        2..10 => {
            format!("SELECT count(*) FROM cars WHERE color = 'color {}'", random_range(0..997))
        }
        10..150 => format!(
            "INSERT INTO sales VALUES (clock_timestamp(), {dealer}, {price}) ON CONFLICT DO \
             NOTHING"
        ),
        150..400 => {
            format!("UPDATE cars SET price = {price} WHERE dealer_id = {dealer} AND car_id = {car}")
        }
        _ => format!("SELECT * FROM cars WHERE dealer_id = {dealer} AND car_id = {car}"),
    }
}
