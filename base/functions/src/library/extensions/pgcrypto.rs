//! pgcrypto: digests, HMAC, password hashes and random bytes.

use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use hmac::digest::block_api::EagerHash;
use hmac::{Hmac, KeyInit, Mac};
use rand::Rng;
use rand::seq::IndexedRandom;
use sha2::Digest;
use types::error::ValueError;

use crate::definition::{Args, Definition, build, fail, row, text};
use crate::error::FunctionError;

type Value = Result<Datum, ValueError>;

/// The digits of salts.
const DIGITS: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// A hash cannot be stopped once it has begun, and each step doubles its time: this one takes
/// several seconds.
const BCRYPT_COST_MAX: u32 = 17;
/// The last digit of a bcrypt salt has four spare bits, which are ignored.
const BCRYPT_BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));
const MISSING: &str = "encrypt decrypt encrypt_iv decrypt_iv armor dearmor pgp_armor_headers \
                       pgp_key_id pgp_sym_encrypt pgp_sym_encrypt_bytea pgp_sym_decrypt \
                       pgp_sym_decrypt_bytea pgp_pub_encrypt pgp_pub_encrypt_bytea \
                       pgp_pub_decrypt pgp_pub_decrypt_bytea";

pub(super) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("digest(text,text) bytea", hashed),
        row("digest(bytea,text) bytea", hashed),
        row("hmac(text,text,text) bytea", hashed),
        row("hmac(bytea,bytea,text) bytea", hashed),
        row("crypt(text,text) text", crypt),
        row("gen_salt(text) text", |a| salt(a.text(0)?, 0)).volatile(),
        row("gen_salt(text,int4) text", |a| salt(a.text(0)?, a.int4(1)?)).volatile(),
        row("gen_random_bytes(int4) bytea", |a| {
            let Ok(length @ 1..=1024) = usize::try_from(a.int4(0)?) else {
                return fail(
                    SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
                    "Length not in range",
                );
            };
            let mut bytes = vec![0; length];
            rand::rng().fill_bytes(&mut bytes);
            Ok(Datum::Bytea(bytes.into()))
        })
        .volatile(),
    ];
    let missing = |name| {
        build(&format!("{name}(variadic any) bytea"), |build, _| {
            Err(FunctionError::Unsupported(format!("the function {}", build.name)))
        })
    };
    out.extend(MISSING.split_whitespace().map(missing));
    out
}

fn bytes<'a>(args: &Args<'a>, index: usize) -> Result<&'a [u8], ValueError> {
    args.text(index).map(str::as_bytes).or_else(|_| args.bytes(index))
}

/// The digest of the first argument; with three arguments, its HMAC under the second.
fn hashed(args: &Args<'_>) -> Value {
    let hash = match args.text(args.len() - 1)? {
        name if name.eq_ignore_ascii_case("md5") => hashed_by::<md5::Md5>,
        name if name.eq_ignore_ascii_case("sha1") => hashed_by::<sha1::Sha1>,
        name if name.eq_ignore_ascii_case("sha224") => hashed_by::<sha2::Sha224>,
        name if name.eq_ignore_ascii_case("sha256") => hashed_by::<sha2::Sha256>,
        name if name.eq_ignore_ascii_case("sha384") => hashed_by::<sha2::Sha384>,
        name if name.eq_ignore_ascii_case("sha512") => hashed_by::<sha2::Sha512>,
        name => {
            return fail(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("Cannot use \"{name}\": No such hash algorithm"),
            );
        }
    };
    let key = (args.len() == 3).then(|| bytes(args, 1)).transpose()?;
    Ok(Datum::Bytea(hash(bytes(args, 0)?, key).into()))
}

fn hashed_by<D: EagerHash + Digest>(data: &[u8], key: Option<&[u8]>) -> Vec<u8> {
    // HMAC takes keys of any length.
    match key.and_then(|key| Hmac::<D>::new_from_slice(key).ok()) {
        Some(mac) => mac.chain_update(data).finalize().into_bytes().to_vec(),
        None => D::digest(data).to_vec(),
    }
}

fn crypt(args: &Args<'_>) -> Value {
    let (password, salt) = (args.text(0)?.to_owned(), args.text(1)?.to_owned());
    if salt.starts_with("$2")
        && salt
            .get(4..6)
            .and_then(|cost| cost.parse::<u32>().ok())
            .is_some_and(|cost| cost > BCRYPT_COST_MAX)
    {
        return fail(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("a bcrypt cost above {BCRYPT_COST_MAX} is not supported"),
        );
    }
    let hash = interrupt::detached(move || password_hash(&password, &salt));
    hash.map_or_else(|| fail(SqlState::INVALID_PARAMETER_VALUE, "invalid salt"), text)
}

/// Hashes by the method that `setting` names. The setting is a result of `gen_salt`, or a hash,
/// which begins with one. Returns `None` if it is neither.
#[expect(deprecated, reason = "the library marks the weak methods, which PostgreSQL still has")]
fn password_hash(password: &str, setting: &str) -> Option<String> {
    if !setting.is_ascii() {
        return None;
    }
    // `crypt3_rs` overflows on control characters. A space is just as invalid in a salt.
    let setting: &str = &setting.replace(|c: char| c.is_ascii_control(), " ");
    let hash = match setting.as_bytes() {
        [b'$', b'2', ..] => return bcrypt_hash(password, setting),
        [b'$', ..] => crypt3_rs::crypt::md5::hash_with(setting, password),
        [b'_', ..] => crypt3_rs::crypt::bsdi::hash_with(setting, password),
        _ => crypt3_rs::crypt::unix::hash_with(setting, password),
    };
    hash.ok().map(Into::into)
}

/// The setting has a version, two digits of cost and 22 of salt, as in `$2a$06$…`.
fn bcrypt_hash(password: &str, setting: &str) -> Option<String> {
    let version = match setting.get(..4)? {
        "$2a$" => bcrypt::Version::TwoA,
        "$2b$" => bcrypt::Version::TwoB,
        "$2y$" => bcrypt::Version::TwoY,
        _ => return None,
    };
    let cost = setting.get(4..7)?.strip_suffix('$').filter(|cost| !cost.starts_with('+'))?;
    let salt = BCRYPT_BASE64.decode(setting.get(7..29)?).ok()?.try_into().ok()?;
    let hash = bcrypt::hash_with_salt(password, cost.parse().ok()?, salt).ok()?;
    Some(hash.format_for_version(version))
}

fn salt(method: &str, rounds: i32) -> Value {
    let of = |digits: &[u8], count| {
        (0..count)
            .filter_map(|_| digits.choose(&mut rand::rng()).copied().map(char::from))
            .collect::<String>()
    };
    match (method.to_ascii_lowercase().as_str(), rounds) {
        ("des", 0 | 25) => text(of(DIGITS, 2)),
        ("md5", 0 | 1000) => text(format!("$1${}", of(DIGITS, 8))),
        // The last digit has only two bits.
        ("bf", 0 | 4..=31) => text(format!(
            "$2a${:02}${}{}",
            if rounds == 0 { 6 } else { rounds },
            of(DIGITS, 21),
            of(b".Oeu", 1)
        )),
        ("xdes", 0..=0xff_ffff) if rounds == 0 || rounds % 2 == 1 => {
            let rounds = if rounds == 0 { 725 } else { rounds.unsigned_abs() as usize };
            let count: String =
                (0..4).map(|at| char::from(DIGITS[(rounds >> (6 * at)) % 64])).collect();
            text(format!("_{count}{}", of(DIGITS, 4)))
        }
        ("des" | "md5" | "bf" | "xdes", _) => {
            fail(SqlState::INVALID_PARAMETER_VALUE, "gen_salt: Incorrect number of rounds")
        }
        _ => fail(SqlState::INVALID_PARAMETER_VALUE, "gen_salt: Unknown salt algorithm"),
    }
}
