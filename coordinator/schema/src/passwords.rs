//! Password verifiers, stored in PostgreSQL's formats. A password that already is one is stored as
//! it is.

use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use md5::{Digest, Md5};
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;
use types::text::encodings::to_hex;

const ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).expect("it is not zero");
/// A verifier that a client supplies is compared with a password only up to this cost: nothing
/// interrupts the computation.
const COMPARED_ITERATIONS_MAX: u32 = 16_384;
const SALT_BYTES: usize = 16;
const SCRAM: &str = "SCRAM-SHA-256$";

/// The output of SHA-256.
pub type Key = [u8; digest::SHA256_OUTPUT_LEN];

/// What SCRAM needs to check a password (RFC 5802).
pub struct ScramVerifier {
    pub iterations: NonZeroU32,
    pub salt: Vec<u8>,
    pub stored_key: Key,
    pub server_key: Key,
}

impl ScramVerifier {
    /// Reads `SCRAM-SHA-256$iterations:salt$stored key:server key`.
    pub fn parse(text: &str) -> Option<Self> {
        let (parameters, keys) = text.strip_prefix(SCRAM)?.split_once('$')?;
        let (iterations, salt) = parameters.split_once(':')?;
        let (stored, server) = keys.split_once(':')?;
        let key = |text: &str| Key::try_from(BASE64.decode(text).ok()?).ok();
        Some(Self {
            iterations: iterations.parse().ok()?,
            salt: BASE64.decode(salt).ok()?,
            stored_key: key(stored)?,
            server_key: key(server)?,
        })
    }

    /// One that no password matches. A client cannot distinguish it from a real one: its salt is
    /// the same each time for the same name.
    pub fn mock(secret: &[u8], role: &str) -> Self {
        let salt = sign(secret, role.as_bytes())[..SALT_BYTES].to_vec();
        Self {
            iterations: ITERATIONS,
            salt,
            stored_key: rand::random(),
            server_key: rand::random(),
        }
    }

    fn of(password: &str, salt: Vec<u8>, iterations: NonZeroU32) -> Self {
        let mut salted = Key::default();
        pbkdf2::derive(
            pbkdf2::PBKDF2_HMAC_SHA256,
            iterations,
            &salt,
            types::text::saslprep::prepare(password).as_bytes(),
            &mut salted,
        );
        Self {
            iterations,
            salt,
            stored_key: hash(&sign(&salted, b"Client Key")),
            server_key: sign(&salted, b"Server Key"),
        }
    }

    fn text(&self) -> String {
        let [salt, stored, server] = [self.salt.as_slice(), &self.stored_key, &self.server_key]
            .map(|bytes| BASE64.encode(bytes));
        format!("{SCRAM}{}:{salt}${stored}:{server}", self.iterations)
    }
}

/// HMAC-SHA-256.
pub fn sign(key: &[u8], message: &[u8]) -> Key {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message)
        .as_ref()
        .try_into()
        .expect("it is as long as SHA-256")
}

/// SHA-256.
pub fn hash(message: &[u8]) -> Key {
    digest::digest(&digest::SHA256, message).as_ref().try_into().expect("it is as long as SHA-256")
}

/// The verifier of a password; `None` for an empty one, or the verifier of an empty one.
pub fn verifier(password: &str, role: &str, with_md5: bool) -> Option<String> {
    if password.is_empty() || is_verifier_of(password, "", role) {
        return None;
    }
    if is_md5(password) || ScramVerifier::parse(password).is_some() {
        return Some(password.to_owned());
    }
    let salt = rand::random::<[u8; SALT_BYTES]>().to_vec();
    Some(if with_md5 {
        of_md5(password, role)
    } else {
        ScramVerifier::of(password, salt, ITERATIONS).text()
    })
}

/// Whether a text is known to be a verifier of this password.
pub fn is_verifier_of(verifier: &str, password: &str, role: &str) -> bool {
    match ScramVerifier::parse(verifier)
        .filter(|stored| stored.iterations.get() <= COMPARED_ITERATIONS_MAX)
    {
        Some(stored) => {
            ScramVerifier::of(password, stored.salt, stored.iterations).stored_key
                == stored.stored_key
        }
        None => of_md5(password, role) == verifier,
    }
}

/// Whether a verifier depends on the role's name.
pub fn is_md5(verifier: &str) -> bool {
    verifier.strip_prefix("md5").is_some_and(|digits| {
        digits.len() == 32
            && digits.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
    })
}

/// Whether a client's response to an MD5 challenge proves the password of an MD5 verifier.
pub fn is_md5_response(verifier: &str, salt: [u8; 4], response: &[u8]) -> bool {
    let digits = verifier.strip_prefix("md5").unwrap_or(verifier);
    let expected = format!("md5{}\0", to_hex(&Md5::digest([digits.as_bytes(), &salt].concat())));
    expected.as_bytes().ct_eq(response).into()
}

fn of_md5(password: &str, role: &str) -> String {
    format!("md5{}", to_hex(&Md5::digest(format!("{password}{role}"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verifier_is_kept_as_it_is() {
        let made = verifier("secret", "me", false).unwrap();
        assert!(made.starts_with("SCRAM-SHA-256$4096:"));
        assert_eq!(verifier(&made, "me", false).unwrap(), made);
        // The keys must be of their length.
        assert_ne!(
            verifier("SCRAM-SHA-256$4096:AAAA$AAAA:AAAA", "me", false).unwrap(),
            "SCRAM-SHA-256$4096:AAAA$AAAA:AAAA"
        );
        assert_eq!(verifier("role_pwd1", "regress_passwd1", true).unwrap().len(), 35);
        assert_eq!(verifier("", "me", false), None);
    }
}
