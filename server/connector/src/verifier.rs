//! Checks the server's certificate.
//!
//! `webpki` validates chains and names. It refuses three things that libpq accepts and that the
//! usual `openssl` commands produce, so they are decided here:
//!
//! - a self-signed certificate that is itself among the roots;
//! - a certificate of X.509 version 1, if a root has signed it directly;
//! - a host that only the common name has.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme};
use webpki::{
    CertRevocationList, EndEntityCert, ExpirationPolicy, KeyUsage, RawPublicKeyEntity,
    RevocationOptionsBuilder,
};
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, NameConstraints, SubjectAltName};
use x509_cert::{Certificate, Version};

#[derive(Debug)]
pub(crate) struct Verifier {
    /// `None` accepts any certificate.
    pub(crate) roots: Option<Vec<CertificateDer<'static>>>,
    pub(crate) revoked: Vec<CertRevocationList<'static>>,
    pub(crate) checks_name: bool,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

/// Why a certificate is not accepted.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the server's certificate is not trusted: {0}")]
    Chain(webpki::Error),
    #[error("the server's certificate is not valid for host {0:?}")]
    Name(String),
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::Other(OtherError(std::sync::Arc::new(refusal)))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let certificate = parse(presented)?;
        let is_trusted_directly = self.revoked.is_empty()
            && is_current(&certificate, now)
            && roots
                .iter()
                .filter_map(|root| parse(root).ok())
                .any(|root| is_current(&root, now) && self.vouches_for(&root, &certificate));
        if !is_trusted_directly {
            self.verify_chain(presented, intermediates, roots, now).map_err(Refusal::Chain)?;
        }
        let by_alternative_name = || {
            EndEntityCert::try_from(presented)
                .is_ok_and(|parsed| parsed.verify_is_valid_for_subject_name(host).is_ok())
        };
        // Name constraints were applied to the alternative names only.
        let are_unconstrained = |authorities: &[CertificateDer<'_>]| {
            authorities.iter().all(|der| parse(der).is_ok_and(|parsed| is_unconstrained(&parsed)))
        };
        let by_text = || {
            has_name(&certificate, host)
                && are_unconstrained(roots)
                && are_unconstrained(intermediates)
        };
        if !self.checks_name || by_alternative_name() || by_text() {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(Refusal::Name(host.to_str().into_owned()).into())
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        presented: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(presented)?;
        let is_valid = self.algorithms.mapping.iter().any(|(scheme, algorithms)| {
            *scheme == signed.scheme
                && has_signed(&certificate, algorithms, message, signed.signature())
        });
        is_valid
            .then(HandshakeSignatureValid::assertion)
            .ok_or(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        presented: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(&parse(presented)?).ok_or(CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl Verifier {
    fn verify_chain(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        roots: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        // `webpki` would take any certificate as an anchor.
        let anchors: Vec<_> = roots
            .iter()
            .filter(|der| {
                parse(der).is_ok_and(|root| is_authority(&root) && is_current(&root, now))
            })
            .filter_map(|der| webpki::anchor_from_trusted_cert(der).ok())
            .collect();
        let lists: Vec<_> = self.revoked.iter().collect();
        let revocation = RevocationOptionsBuilder::new(&lists)
            .ok()
            .map(|options| options.with_expiration_policy(ExpirationPolicy::Enforce).build());
        let (parsed, usage) = (EndEntityCert::try_from(presented)?, KeyUsage::server_auth());
        let algorithms = self.algorithms.all;
        parsed.verify_for_usage(
            algorithms,
            &anchors,
            intermediates,
            now,
            usage,
            revocation,
            None,
        )?;
        Ok(())
    }

    /// Whether `certificate` is the self-signed `root`, or one of version 1 that it has issued.
    fn vouches_for(&self, root: &Certificate, certificate: &Certificate) -> bool {
        let (body, signature) =
            (certificate.tbs_certificate(), certificate.signature().raw_bytes());
        let has_issued = || {
            body.version() == Version::V1
                && body.extensions().is_none()
                && is_authority(root)
                && is_unconstrained(root)
                && body
                    .to_der()
                    .is_ok_and(|der| has_signed(root, self.algorithms.all, &der, signature))
        };
        body.issuer() == root.tbs_certificate().subject() && (root == certificate || has_issued())
    }
}

fn parse(der: &[u8]) -> Result<Certificate, CertificateError> {
    Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)
}

fn public_key(certificate: &Certificate) -> Option<SubjectPublicKeyInfoDer<'static>> {
    certificate.tbs_certificate().subject_public_key_info().to_der().ok().map(Into::into)
}

fn has_signed(
    signer: &Certificate,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Some(key) = public_key(signer) else { return false };
    let Ok(key) = RawPublicKeyEntity::try_from(&key) else { return false };
    algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
}

fn is_current(certificate: &Certificate, now: UnixTime) -> bool {
    let validity = certificate.tbs_certificate().validity();
    let [first, last] =
        [validity.not_before, validity.not_after].map(|time| time.to_unix_duration().as_secs());
    (first..=last).contains(&now.as_secs())
}

fn is_authority(root: &Certificate) -> bool {
    let body = root.tbs_certificate();
    body.get_extension::<BasicConstraints>().is_ok_and(|found| match found {
        Some((_, constraints)) => constraints.ca,
        None => body.issuer() == body.subject(),
    })
}

fn is_unconstrained(authority: &Certificate) -> bool {
    matches!(authority.tbs_certificate().get_extension::<NameConstraints>(), Ok(None))
}

/// Whether the host's text matches a DNS name, or the common name. That counts only if there is no
/// alternative name of the host's kind.
fn has_name(certificate: &Certificate, host: &ServerName<'_>) -> bool {
    let body = certificate.tbs_certificate();
    let Ok(names) = body.get_extension::<SubjectAltName>() else { return false };
    let (text, is_address) = (host.to_str(), matches!(host, ServerName::IpAddress(_)));
    let is_match = |name: &[u8]| match (name.strip_prefix(b"*."), text.split_once('.')) {
        (Some(domain), Some((_, own))) => {
            !is_address && domain.eq_ignore_ascii_case(own.as_bytes())
        }
        _ => name.eq_ignore_ascii_case(text.as_bytes()),
    };
    let mut has_kind = false;
    for name in names.into_iter().flat_map(|(_, names)| names.0) {
        match name {
            GeneralName::DnsName(name) if is_match(name.as_bytes()) => return true,
            GeneralName::DnsName(_) => has_kind |= !is_address,
            GeneralName::IpAddress(_) => has_kind |= is_address,
            _ => {}
        }
    }
    let mut attributes = body.subject().iter();
    let common_name = attributes.find(|attribute| attribute.oid == COMMON_NAME);
    !has_kind && common_name.is_some_and(|name| is_match(name.value.value()))
}
