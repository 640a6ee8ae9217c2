//! Certificates for trying TLS out.
//!
//! An authority signs the server's certificate and forgets its key: clients that trust it trust this one server. Some
//! clients refuse a server whose own certificate is the authority.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use time::OffsetDateTime;

/// The longest that some clients accept.
const DAYS: i64 = 825;
const DAY_S: i64 = 24 * 3600;

/// In PEM.
pub struct SelfSigned {
    /// What clients have to trust.
    pub authority: String,
    /// The server's certificate.
    pub certificate: String,
    /// Its private key.
    pub key: String,
}

/// Makes a certificate for these names and addresses.
///
/// # Errors
/// A name is none, or the system gives no randomness.
pub fn self_signed(names: &[String], now_s: u64) -> Result<SelfSigned, Error> {
    let now_s = i64::try_from(now_s).unwrap_or(0);
    let params = |names: &[String], subject: &str| -> Result<CertificateParams, Error> {
        let mut params = CertificateParams::new(names)?;
        let date = |seconds| OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| Error::Time);
        // Clients' clocks may be behind.
        params.not_before = date(now_s - DAY_S)?;
        params.not_after = date(now_s + (DAYS - 1) * DAY_S)?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, subject);
        Ok(params)
    };
    let mut authority = params(&[], "Ringfort, for trying it out")?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let authority_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let authority_pem = authority.self_signed(&authority_key)?.pem();
    let mut own = params(names, "Ringfort")?;
    own.use_authority_key_identifier_extension = true;
    own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    own.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = own.signed_by(&key, &Issuer::new(authority, authority_key))?;
    Ok(SelfSigned {
        authority: authority_pem,
        certificate: certificate.pem(),
        key: key.serialize_pem(),
    })
}
