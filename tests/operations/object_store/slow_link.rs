//! A store in the test's memory, behind a link that needs more than half a minute for each file of
//! rows.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tests::partita::command;
use tests::wait;

use super::with_store;
use crate::operations::backups::Server;
use crate::operations::operator;

/// A slow file passes in so many parts, a second apart.
const PARTS: usize = 36;
const SLOW_BYTES: usize = 500_000;

#[derive(Default)]
struct Store {
    files: Mutex<BTreeMap<String, Vec<u8>>>,
    /// The methods of the slow transfers that have begun.
    slow: Mutex<Vec<String>>,
}

impl Store {
    /// Calls `pass` with each part of a body.
    fn transfer(
        &self,
        method: &str,
        body: &mut [u8],
        mut pass: impl FnMut(&mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        if body.len() < SLOW_BYTES {
            return pass(body);
        }
        self.slow.lock().unwrap().push(method.to_owned());
        let part_bytes = body.len().div_ceil(PARTS);
        body.chunks_mut(part_bytes).try_for_each(|part| {
            wait::pass(Duration::from_secs(1));
            pass(part)
        })
    }

    /// The top folders, or else the files of the only backup.
    fn listing(&self, query: &str) -> Vec<u8> {
        let files = self.files.lock().unwrap();
        let nested = files.iter().filter(|(name, _)| name.contains('/'));
        let describe = |(name, bytes): (&String, &Vec<u8>)| match name.split_once('/') {
            Some((folder, _)) if query.contains("delimiter") => {
                format!("<CommonPrefixes><Prefix>{folder}/</Prefix></CommonPrefixes>")
            }
            _ => format!(
                "<Contents><Key>{name}</Key><Size>{}</Size>\
                 <LastModified>2030-01-01T00:00:00Z</LastModified></Contents>",
                bytes.len()
            ),
        };
        let items = String::from_iter(BTreeSet::from_iter(nested.map(describe)));
        format!("<ListBucketResult>{items}</ListBucketResult>").into_bytes()
    }

    fn answer(&self, mut client: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(client);
        let lines = (&mut reader).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let request: Vec<&str> = head.first().map_or("", String::as_str).split(' ').collect();
        let [method, target, _] = request[..] else { return Ok(()) };
        let name = target.trim_start_matches("/bucket/");
        let found = if method == "PUT" {
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.unwrap().parse().unwrap()];
            self.transfer(method, &mut body, |part| reader.read_exact(part))?;
            self.files.lock().unwrap().insert(name.to_owned(), body);
            Some(Vec::new())
        } else if target.contains("list-type") {
            Some(self.listing(target))
        } else {
            self.files.lock().unwrap().get(name).cloned()
        };
        let status = if found.is_some() { "200 OK" } else { "404 Not Found" };
        let mut body = found.unwrap_or_default();
        let head = format!(
            "HTTP/1.1 {status}\r\ncontent-length: {}\r\netag: \"1\"\r\nconnection: close\r\n\r\n",
            body.len()
        );
        client.write_all(head.as_bytes())?;
        self.transfer(method, &mut body, |part| client.write_all(part))
    }
}

#[test]
fn a_transfer_that_makes_progress_is_left_to_finish() {
    let (store, listener) = (Arc::<Store>::default(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (port, shared) = (listener.local_addr().unwrap().port(), Arc::clone(&store));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let store = Arc::clone(&shared);
            std::thread::spawn(move || store.answer(&client));
        }
    });
    let server = Server::new(1);
    server.run("CREATE TABLE t AS SELECT repeat('x', 1000000)");
    let backup = operator(server.partita.address(), &["backup", "--to", "s3://bucket"]);
    with_store(backup, port, "secret").unwrap();
    with_store(command(&["backup", "verify", "--from", "s3://bucket"]), port, "secret").unwrap();
    assert_eq!(*store.slow.lock().unwrap(), ["PUT", "GET"]);
}
