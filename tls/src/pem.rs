//! Certificates and private keys in the usual PEM formats.

use rustls_pki_types::pem::{Error, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

/// Why a file cannot be used: the end of a sentence that begins with its name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    /// No certificate in it.
    #[error(
        "contains no certificate: it must be in PEM and begin with -----BEGIN CERTIFICATE-----"
    )]
    NoCertificate,
    /// No private key in it.
    #[error(
        "contains no private key: it must be in PEM and begin with -----BEGIN PRIVATE KEY-----"
    )]
    NoKey,
    /// A key behind a passphrase.
    #[error(
        "contains an encrypted private key: remove its passphrase with `openssl pkey -in FILE -out NEW-FILE`"
    )]
    Encrypted,
    /// A key of another certificate.
    #[error("does not contain the private key of the certificate")]
    OtherKey,
    /// A key that TLS cannot use.
    #[error(
        "contains a private key that cannot be used ({0}): use RSA with 2048 bits or more, ECDSA P-256 or Ed25519"
    )]
    Key(String),
    /// A section that cannot be read.
    #[error("is damaged: {0}")]
    Damaged(String),
}

/// The certificates in it, in their order.
pub(crate) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Unfit> {
    let found: Result<Vec<_>, Error> = CertificateDer::pem_slice_iter(text(pem)).collect();
    match found {
        Ok(found) if found.is_empty() => Err(Unfit::NoCertificate),
        Ok(found) => Ok(found),
        Err(error) => Err(damaged(&error)),
    }
}

/// The first private key in it: PKCS #8, PKCS #1 (RSA) or SEC 1 (EC).
pub(crate) fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Unfit> {
    // Both ways to encrypt one: a section of its own, and a header inside the section.
    const ENCRYPTED: [&[u8]; 2] = [b"BEGIN ENCRYPTED PRIVATE KEY", b"Proc-Type: 4,ENCRYPTED"];
    let has = |part: &[u8]| pem.windows(part.len()).any(|window| window == part);
    match PrivateKeyDer::from_pem_slice(text(pem)) {
        Ok(key) => Ok(key),
        Err(_) if ENCRYPTED.into_iter().any(has) => Err(Unfit::Encrypted),
        Err(Error::NoItemsFound) => Err(Unfit::NoKey),
        Err(error) => Err(damaged(&error)),
    }
}

/// Editors on Windows begin a file with a mark.
fn text(pem: &[u8]) -> &[u8] {
    pem.strip_prefix(b"\xef\xbb\xbf").unwrap_or(pem)
}

fn damaged(error: &Error) -> Unfit {
    Unfit::Damaged(match error {
        Error::MissingSectionEnd { .. } => "its last section has no END line".to_owned(),
        Error::Base64Decode(_) => "a section is not base64".to_owned(),
        other => other.to_string(),
    })
}
