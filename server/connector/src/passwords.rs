//! The password file, and the forms in which a password is given to `tokio-postgres`.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use ring::digest::{SHA256, digest};

use crate::hosts::Host;

/// What to try in turn, for as long as the server answers 28P01. Nearly always that is the password
/// alone.
///
/// `tokio-postgres` prepares a few Unicode passwords differently from libpq and the server, but
/// leaves alone one that contains a zero byte. SCRAM uses the password only as a key of HMAC, which
/// hashes a key that is longer than a block and pads it with zeros (RFC 2104). So the padded key is
/// equivalent, and passes through unchanged, unless it fills the block exactly. The password itself
/// comes second, for an MD5 verifier.
pub fn forms(password: &str) -> Vec<Vec<u8>> {
    let prepared = types::text::saslprep::prepare(password);
    if stringprep::saslprep(password).as_deref().unwrap_or(password) == prepared {
        return vec![password.into()];
    }
    let mut key = prepared.into_bytes();
    if key.len() > SHA256.block_len() {
        key = digest(&SHA256, &key).as_ref().to_vec();
    }
    key.resize(SHA256.block_len(), 0);
    vec![key, password.into()]
}

/// Lines of the form `host:port:database:user:password`.
pub(crate) struct PasswordFile(String);

impl PasswordFile {
    /// `None` if it is missing or cannot be used.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        let metadata = path.metadata().ok()?;
        let read = if !metadata.is_file() {
            Err("it is not a regular file".to_owned())
        } else if metadata.permissions().mode() & 0o077 != 0 {
            Err("other users have access to it; set its permissions to 0600".to_owned())
        } else {
            std::fs::read(path).map_err(|error| error.to_string())
        };
        read.inspect_err(|why| tracing::warn!("password file {} is ignored: {why}", path.display()))
            .ok()
            .map(|bytes| Self(String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// The password of the first line that matches.
    pub(crate) fn find(&self, host: &Host, database: &str, user: &str) -> Option<String> {
        let port = host.port.to_string();
        let alias = if host.is_default { "localhost" } else { host.name.as_str() };
        let wanted: [&[&str]; 4] = [&[&host.name, alias], &[&port], &[database], &[user]];
        self.0.lines().filter(|line| !line.starts_with('#')).find_map(|mut line| {
            for values in wanted {
                let (field, rest) = take_field(line);
                line =
                    rest.filter(|_| line.starts_with("*:") || values.contains(&field.as_str()))?;
            }
            Some(take_field(line).0)
        })
    }
}

/// The first field without its escapes, and what follows its colon.
fn take_field(line: &str) -> (String, Option<&str>) {
    let (mut chars, mut field) = (line.chars(), String::new());
    loop {
        match chars.next() {
            Some(':') => return (field, Some(chars.as_str())),
            Some('\\') => field.push(chars.next().unwrap_or('\\')),
            Some(c) => field.push(c),
            None => return (field, None),
        }
    }
}
