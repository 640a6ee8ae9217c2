//! Certificates and private keys in the usual PEM formats, however they were saved, pasted or concatenated. No certificate is
//! skipped in silence, unless it is commented out with `#`.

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
    /// A certificate without extensions, and so without host names that clients accept.
    #[error(
        "contains a version 1 certificate, which cannot name its hosts: create it again, and add `-extfile <(echo \
         subjectAltName=DNS:HOST)` to `openssl x509 -req`"
    )]
    Version1,
    /// Not text.
    #[error(
        "is in a binary format, not in PEM: convert it with `openssl x509 -inform der -in FILE` (a certificate), `openssl pkey \
         -inform der -in FILE` (a key) or `openssl pkcs12 -nodes -in FILE` (.pfx, .p12)"
    )]
    Binary,
    /// UTF-16 without a byte order mark, or parts in different encodings.
    #[error("is neither UTF-8 nor UTF-16 with a byte order mark throughout: save it as UTF-8")]
    Encoding,
    /// Certificates in a section that this command converts.
    #[error("contains certificates in another format: convert them with `{0} -in FILE`")]
    OtherFormat(&'static str),
    /// A section that cannot be read.
    #[error("is damaged: {0}")]
    Damaged(String),
}

/// The certificates in it, in their order.
pub(crate) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Unfit> {
    let sections = sections(&text(pem)?)?;
    if sections.contains("BEGIN PKCS7") {
        return Err(Unfit::OtherFormat("openssl pkcs7 -print_certs"));
    }
    if sections.contains("BEGIN TRUSTED CERTIFICATE") {
        return Err(Unfit::OtherFormat("openssl x509"));
    }
    let found: Result<Vec<_>, Error> =
        CertificateDer::pem_slice_iter(sections.as_bytes()).collect();
    match found {
        Ok(found) if found.is_empty() && is_der(pem) => Err(Unfit::Binary),
        Ok(found) if found.is_empty() => Err(Unfit::NoCertificate),
        Ok(found) => Ok(found),
        Err(error) => Err(damaged(&error)),
    }
}

/// The first private key in it: PKCS #8, PKCS #1 (RSA) or SEC 1 (EC).
pub(crate) fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Unfit> {
    // Both ways to encrypt one: a section of its own, and a header inside the section.
    const ENCRYPTED: [&str; 2] = ["BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED"];
    let text = text(pem)?;
    match PrivateKeyDer::from_pem_slice(sections(&text)?.as_bytes()) {
        Ok(key) => Ok(key),
        Err(_) if ENCRYPTED.into_iter().any(|mark| text.contains(mark)) => Err(Unfit::Encrypted),
        Err(Error::NoItemsFound) if is_der(pem) => Err(Unfit::Binary),
        Err(Error::NoItemsFound) => Err(Unfit::NoKey),
        Err(error) => Err(damaged(&error)),
    }
}

/// The lines that are not comments. Secret stores may write line breaks as `\n`.
fn text(pem: &[u8]) -> Result<String, Unfit> {
    // What the dashes of a boundary become in the wrong encoding. Without this check, that section would be skipped.
    const MISREAD: [char; 3] = ['\0', '\u{2d00}', '\u{2d2d}'];
    let (text, ..) = encoding_rs::UTF_8.decode(pem);
    let text = text.trim_end_matches('\0');
    if text.contains(MISREAD) {
        return Err(if is_der(pem) {
            Unfit::Binary
        } else {
            Unfit::Encoding
        });
    }

    // PEM is ASCII. Other characters come from pasting, from names in comments, or from the marks of concatenated files.
    let ascii: String = text.chars().filter(char::is_ascii).collect();
    let ascii = ascii.replace("\\n", "\n").replace("\\r", "\n");
    let lines = ascii
        .split(['\n', '\r'])
        .filter(|line| !line.trim_start().starts_with('#'));
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

/// The sections alone, with each boundary on a line of its own.
fn sections(text: &str) -> Result<String, Unfit> {
    let mut parts = text.split("-----BEGIN ");
    check_outside(parts.next().unwrap_or_default())?;
    let mut sections = String::new();
    for (number, part) in (1..).zip(parts) {
        let cut = || {
            Unfit::Damaged(format!(
                "section {number} has no END line that matches its BEGIN line"
            ))
        };
        let (label, rest) = part.split_once("-----").ok_or_else(cut)?;
        let (body, after) = rest
            .split_once(&format!("-----END {label}-----"))
            .ok_or_else(cut)?;
        check_outside(after)?;
        let label = label.trim().trim_start_matches("X509 ");
        let body: String = body.split_whitespace().collect();
        sections += &format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
    }
    Ok(sections)
}

/// Any text may surround the sections, but not the remains of a certificate.
fn check_outside(text: &str) -> Result<(), Unfit> {
    if text.replace(' ', "").contains("ENDCERTIFICATE") {
        return Err(Unfit::Damaged(
            "a certificate does not begin with exactly -----BEGIN CERTIFICATE-----".to_owned(),
        ));
    }
    Ok(())
}

fn is_der(bytes: &[u8]) -> bool {
    const SEQUENCE: u8 = 0x30;
    bytes.first() == Some(&SEQUENCE) && std::str::from_utf8(bytes).is_err()
}

fn damaged(error: &Error) -> Unfit {
    Unfit::Damaged(match error {
        Error::Base64Decode(_) => "a section is not base64".to_owned(),
        other => other.to_string(),
    })
}
