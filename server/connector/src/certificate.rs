//! What a login needs from an X.509 certificate: the hash for channel binding, and the subject.
//!
//! Only the needed field is decoded. `x509_cert::Certificate` refuses some certificates that pass
//! a handshake, such as one with a long serial number.

use ring::digest;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::oid::db::{rfc4519, rfc5912};
use x509_cert::der::{Decode, Tag, Tagged};
use x509_cert::name::Name;
use x509_cert::spki::AlgorithmIdentifierRef;

/// These are positions among the signed fields after the optional version (RFC 5280, 4.1).
const SIGNATURE_FIELD: usize = 1;
const SUBJECT_FIELD: usize = 4;

/// A distinguished name shows these attributes, in this order.
const SHOWN_ATTRIBUTES: [(&str, ObjectIdentifier); 6] = [
    ("CN", rfc4519::CN),
    ("OU", rfc4519::OU),
    ("O", rfc4519::O),
    ("L", rfc4519::L),
    ("S", rfc4519::ST),
    ("C", rfc4519::C),
];

/// The subject names the holder of a certificate.
pub struct CertificateSubject(Name);

impl CertificateSubject {
    /// Reads the subject of a certificate in DER. The certificate is not verified.
    pub fn of(certificate: &[u8]) -> Option<Self> {
        signed_field(certificate, SUBJECT_FIELD)?.decode_as().ok().map(Self)
    }

    /// Returns the first common name, if it is in ASCII or UTF-8.
    pub fn common_name(&self) -> Option<String> {
        self.attributes(rfc4519::CN).next().and_then(text).map(str::to_owned)
    }

    /// Returns the name in the form `/CN=ann/O=shop`, if all its parts are in ASCII or UTF-8.
    pub fn distinguished_name(&self) -> Option<String> {
        let mut parts = Vec::new();
        for (label, oid) in SHOWN_ATTRIBUTES {
            for attribute in self.attributes(oid) {
                parts.push(format!("{label}={}", text(attribute)?));
            }
        }
        Some(format!("/{}", parts.join("/")))
    }

    fn attributes(&self, oid: ObjectIdentifier) -> impl Iterator<Item = &AttributeTypeAndValue> {
        self.0.iter().filter(move |found| found.oid == oid)
    }
}

/// `tls-server-end-point` of RFC 5929: the certificate hashed with the function of its signature,
/// SHA-256 at least.
pub fn end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    let signature: AlgorithmIdentifierRef<'_> =
        signed_field(certificate, SIGNATURE_FIELD)?.decode_as().ok()?;
    let function = match signature.oid {
        rfc5912::SHA_1_WITH_RSA_ENCRYPTION
        | rfc5912::SHA_256_WITH_RSA_ENCRYPTION
        | rfc5912::ECDSA_WITH_SHA_256 => &digest::SHA256,
        rfc5912::SHA_384_WITH_RSA_ENCRYPTION | rfc5912::ECDSA_WITH_SHA_384 => &digest::SHA384,
        rfc5912::SHA_512_WITH_RSA_ENCRYPTION => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(function, certificate).as_ref().to_vec())
}

fn signed_field(certificate: &[u8], position: usize) -> Option<AnyRef<'_>> {
    let parts = Vec::<AnyRef<'_>>::from_der(certificate).ok()?;
    let fields: Vec<AnyRef<'_>> = parts.first()?.decode_as().ok()?;
    fields.into_iter().skip_while(|field| field.tag().is_context_specific()).nth(position)
}

fn text(attribute: &AttributeTypeAndValue) -> Option<&str> {
    let text = str::from_utf8(attribute.value.value()).ok()?;
    match attribute.value.tag() {
        Tag::Utf8String => Some(text),
        Tag::PrintableString | Tag::Ia5String | Tag::NumericString if text.is_ascii() => Some(text),
        _ => None,
    }
}
