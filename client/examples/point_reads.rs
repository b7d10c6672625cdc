//! The clients of `bench/run hot-spots/routing`: reads of `items` by key, through one given node or
//! through each key's leader.
//!
//! Arguments: a connection string, `fixed` or `routed`, the number of rows, of clients, and of
//! seconds. It prints the reads a second, and the calls between nodes for each read as EXPLAIN
//! ANALYZE counts them.
#![allow(clippy::print_stdout, reason = "the result is for the benchmark")]

use std::time::Duration;

use partita_client::Router;
use tokio::time::Instant;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, NoTls};

type Failure = Box<dyn std::error::Error>;

/// Statements whose calls are counted.
const EXPLAINED: u32 = 300;

async fn client(
    router: &mut Router<NoTls>,
    is_routed: bool,
    id: u32,
) -> Result<&mut Client, Failure> {
    Ok(if is_routed {
        router.client("items", &[&id.to_string()]).await?
    } else {
        router.any().await?
    })
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [config, mode, rows, clients, seconds] = arguments.as_slice() else {
        return Err("five arguments are needed".into());
    };
    let (is_routed, rows, clients, seconds): (_, u32, u32, u32) =
        (mode == "routed", rows.parse()?, clients.parse()?, seconds.parse()?);
    let (id, end) = (
        |number: u32| number.wrapping_mul(2_654_435_761) % rows + 1,
        Instant::now() + Duration::from_secs(seconds.into()),
    );
    let reader = |first: u32| async move {
        let (mut router, mut reads) = (Router::connect(config.parse()?, NoTls).await?, 0);
        while Instant::now() < end {
            let id = id(first + reads * clients);
            let client = client(&mut router, is_routed, id).await?;
            client
                .query_typed(
                    "SELECT n FROM items WHERE id = $1",
                    &[(&i32::try_from(id)?, Type::INT4)],
                )
                .await?;
            reads += 1;
        }
        Ok::<_, Failure>(reads)
    };
    let reads: u32 =
        futures::future::try_join_all((0..clients).map(reader)).await?.into_iter().sum();

    let (mut router, mut remote) = (Router::connect(config.parse()?, NoTls).await?, 0);
    for id in (0..EXPLAINED).map(id) {
        let plan = client(&mut router, is_routed, id)
            .await?
            .query(&format!("EXPLAIN ANALYZE SELECT n FROM items WHERE id = {id}"), &[])
            .await?;
        let counted = plan.iter().find_map(|line| {
            line.get::<_, &str>(0).split_once("remote=")?.1.split(' ').next()?.parse::<u32>().ok()
        });
        remote += counted.ok_or("EXPLAIN ANALYZE has not counted the calls")?;
    }
    println!("{} {:.2}", reads / seconds, f64::from(remote) / f64::from(EXPLAINED));
    Ok(())
}
