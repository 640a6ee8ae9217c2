//! The cluster's certificate authority: created once with the cluster, it attests who is a member.
//!
//! It signs a key under the name that its caller gives, and ignores anything else in the signing request. The caller decides
//! whether the applicant may have that name (by a one-time token).
//!
//! Certificates do not expire. A store that stops on a date that nobody remembers would break its promises, and it is the layout,
//! not a date, that says who is no longer a member.

use crate::identity::{
    self, IdentityError, Name, in_file, only_dns_name, pem_text, read_if_any, write_private,
};
use crate::message::Role;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use ringfort_ring::id::{ClusterId, NodeId};
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer};
use sha2::{Digest, Sha256};
use std::path::Path;
use subtle::ConstantTimeEq as _;

const KEY_FILE: &str = "authority.key";
const CERTIFICATE_FILE: &str = "authority.crt";
/// Half a token's secret, in bytes.
pub const TOKEN_HALF: usize = 16;
/// BLAKE3's key derivation context for the tags of tokens.
const TOKEN_CONTEXT: &str = "ringfort join token tag, version 1";
/// BLAKE3's key derivation context for the expiry of tokens.
const END_CONTEXT: &str = "ringfort join token end, version 1";
/// The bytes of the random half that hold a token's expiry, and those that distinguish it from a fully random half.
const END_BYTES: usize = size_of::<u32>();
const MARK_BYTES: usize = 4;
/// How a signed admin token begins, and also the message that is signed: no certificate begins like this.
const SIGNED_ADMIN_PREFIX: &str = "rfadmin1-";
const MINUTE_MS: u64 = 60_000;
/// RFC 5280, 4.1.2.5: the date that means "never expires".
const NEVER: (i32, u8, u8) = (9999, 12, 31);
/// What to do about a folder whose key is not that of its certificate.
const MIXED_FILES: &str = "authority.key is not the key of authority.crt, so this node cannot admit members: copy both files \
    from a backup or from another node of the control set, and restart the node";

/// The authority: its key, its certificate, its cluster.
#[derive(derive_more::Debug)]
#[debug("Authority({cluster})")]
pub struct Authority {
    cluster: ClusterId,
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// A new authority for a cluster.
    ///
    /// # Errors
    /// If making or signing with the key fails.
    pub fn create(cluster: ClusterId) -> Result<Self, IdentityError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(refused)?;
        let mut params = params(&format!("{cluster}.ringfort"))?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(refused)?.der().clone();
        Self::of(key, certificate)
    }

    fn of(key: KeyPair, certificate: CertificateDer<'static>) -> Result<Self, IdentityError> {
        let cluster = only_dns_name(&certificate)
            .as_deref()
            .and_then(|name| name.strip_suffix(".ringfort"))
            .and_then(ClusterId::parse)
            .ok_or_else(|| {
                IdentityError::Malformed("not the certificate of a cluster's authority".to_owned())
            })?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(refused)?;
        Ok(Self {
            cluster,
            certificate,
            issuer,
        })
    }

    /// The cluster.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The authority's certificate.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// The SHA-256 of its certificate, by which a join token identifies the authority.
    pub fn fingerprint(&self) -> [u8; 32] {
        fingerprint(&self.certificate)
    }

    /// Signs the key of a request (PKCS #10, DER) under a name. Returns the certificate as DER.
    ///
    /// # Errors
    /// If the request is not one, or is not signed by its own key; or if the authority's key and certificate do not match.
    pub fn issue(&self, request: &[u8], id: NodeId, role: Role) -> Result<Vec<u8>, IdentityError> {
        // Nobody would trust the certificate, and the applicant's token would be used up.
        check_pair(self.issuer.key(), &self.certificate)
            .map_err(|_| IdentityError::Malformed(MIXED_FILES.to_owned()))?;
        let request = read_request(request)?;
        let name = Name {
            id,
            role,
            cluster: self.cluster,
        };
        let mut params = params(&name.to_string())?;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match role {
            Role::Node => vec![
                ExtendedKeyUsagePurpose::ServerAuth,
                ExtendedKeyUsagePurpose::ClientAuth,
            ],
            // No process calls a gateway, so it gets no server usage and cannot pose as a node.
            Role::Gateway => vec![ExtendedKeyUsagePurpose::ClientAuth],
        };
        let certificate = params
            .signed_by(&request.public_key, &self.issuer)
            .map_err(refused)?;
        Ok(certificate.der().to_vec())
    }

    /// Its key, PKCS #8, PEM: whoever holds it can admit members. Only for passing to a control member.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Builds the authority from a key and a certificate received from another node.
    ///
    /// # Errors
    /// If they are malformed, or do not belong together.
    pub fn from_parts(key_pem: &str, certificate: &[u8]) -> Result<Self, IdentityError> {
        let key = KeyPair::from_pem(key_pem).map_err(refused)?;
        let certificate = CertificateDer::from(certificate.to_vec());
        check_pair(&key, &certificate)?;
        Self::of(key, certificate)
    }

    /// A join token's secret that any holder of the authority can verify without having seen it: one half is random, the other a
    /// keyed hash of the first.
    pub fn token_secret(&self, drawn: [u8; TOKEN_HALF], role: Role) -> [u8; 2 * TOKEN_HALF] {
        let mut secret = [0; 2 * TOKEN_HALF];
        secret[..TOKEN_HALF].copy_from_slice(&drawn);
        secret[TOKEN_HALF..].copy_from_slice(&self.token_tag(&drawn, role));
        secret
    }

    /// Whether a secret belongs to one of this authority's tokens for `role`. Runs in constant time.
    pub fn knows_secret(&self, secret: &[u8; 2 * TOKEN_HALF], role: Role) -> bool {
        let (drawn, tag) = secret.split_at(TOKEN_HALF);
        self.token_tag(drawn, role).as_slice().ct_eq(tag).into()
    }

    /// Writes the token's expiry, to the minute, into the random half of its secret:
    ///
    /// ```text
    /// end, minutes since 1970, u32 BE | drawn 8 | keyed hash of both 4
    /// ```
    pub fn write_end(&self, half: &mut [u8; TOKEN_HALF], end_ms: u64) {
        let minutes = u32::try_from(end_ms / MINUTE_MS).unwrap_or(u32::MAX);
        half[..END_BYTES].copy_from_slice(&minutes.to_be_bytes());
        let (said, mark) = half.split_at_mut(TOKEN_HALF - MARK_BYTES);
        mark.copy_from_slice(&self.end_mark(said));
    }

    /// Whether a token has expired. One without an expiry never does.
    pub fn is_over(&self, secret: &[u8; 2 * TOKEN_HALF], now_ms: u64) -> bool {
        let (said, mark) = secret[..TOKEN_HALF].split_at(TOKEN_HALF - MARK_BYTES);
        let mut minutes = [0; END_BYTES];
        minutes.copy_from_slice(&said[..END_BYTES]);
        self.end_mark(said) == mark && u64::from(u32::from_be_bytes(minutes)) < now_ms / MINUTE_MS
    }

    fn end_mark(&self, said: &[u8]) -> [u8; MARK_BYTES] {
        let key = blake3::derive_key(END_CONTEXT, &self.issuer.key().serialize_der());
        let mut mark = [0; MARK_BYTES];
        mark.copy_from_slice(&blake3::keyed_hash(&key, said).as_bytes()[..MARK_BYTES]);
        mark
    }

    fn token_tag(&self, drawn: &[u8], role: Role) -> [u8; TOKEN_HALF] {
        let key = blake3::derive_key(TOKEN_CONTEXT, &self.issuer.key().serialize_der());
        let mut hasher = blake3::Hasher::new_keyed(&key);
        hasher.update(&self.cluster.0);
        hasher.update(match role {
            Role::Node => b"node",
            Role::Gateway => b"gateway",
        });
        hasher.update(drawn);
        let mut tag = [0; TOKEN_HALF];
        tag.copy_from_slice(&hasher.finalize().as_bytes()[..TOKEN_HALF]);
        tag
    }

    /// A stand-in for the admin token with this hash, which any member can verify ([`is_signed_admin_token`]). It grants nothing
    /// new, because the authority can admit a gateway. It ends when the admin token is replaced.
    ///
    /// # Errors
    /// If signing fails.
    pub fn sign_admin_token(&self, token_hash: &[u8; 32]) -> Result<String, IdentityError> {
        use rcgen::SigningKey as _;
        let signature = self
            .issuer
            .key()
            .sign(&admin_message(token_hash))
            .map_err(refused)?;
        Ok(format!("{SIGNED_ADMIN_PREFIX}{}", hex::encode(signature)))
    }

    /// Saves the authority in a folder, readable only by its owner.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn save(&self, folder: &Path) -> Result<(), IdentityError> {
        let key = self.issuer.key().serialize_pem();
        write_private(&folder.join(KEY_FILE), key.as_bytes())?;
        let certificate = pem_text(&[&self.certificate]);
        write_private(&folder.join(CERTIFICATE_FILE), certificate.as_bytes())
    }

    /// Loads the authority from a folder. `None` if there is none.
    ///
    /// A key that does not match the certificate is only logged, because a node serves its data without the authority. Such an
    /// authority issues nothing.
    ///
    /// # Errors
    /// If a file cannot be read, or is malformed.
    pub fn load(folder: &Path) -> Result<Option<Self>, IdentityError> {
        let path = folder.join(CERTIFICATE_FILE);
        let Some(pem) = read_if_any(&path)? else {
            return Ok(None);
        };
        let malformed = |path: &Path, what: String| in_file(path, IdentityError::Malformed(what));
        let mut chain = identity::certificates(&pem).map_err(|error| in_file(&path, error))?;
        let (Some(certificate), None) = (chain.pop(), chain.pop()) else {
            return Err(malformed(&path, "expected one certificate".to_owned()));
        };
        let key_path = folder.join(KEY_FILE);
        let key = read_if_any(&key_path)?
            .ok_or_else(|| malformed(&key_path, "the private key is missing".to_owned()))?;
        let key = KeyPair::from_pem(&key)
            .map_err(|error| malformed(&key_path, format!("not a private key: {error}")))?;
        if check_pair(&key, &certificate).is_err() {
            tracing::error!(folder = %folder.display(), "{MIXED_FILES}");
        }
        Self::of(key, certificate).map(Some)
    }
}

/// Whether the authority with this certificate (DER) made `token` with [`Authority::sign_admin_token`].
pub fn is_signed_admin_token(token: &str, authority: &[u8], token_hash: &[u8; 32]) -> bool {
    let Some(Ok(signature)) = token.strip_prefix(SIGNED_ADMIN_PREFIX).map(hex::decode) else {
        return false;
    };
    let (authority, message) = (CertificateDer::from(authority), admin_message(token_hash));
    let algorithm = webpki::aws_lc_rs::ECDSA_P256_SHA256;
    webpki::EndEntityCert::try_from(&authority)
        .and_then(|signer| signer.verify_signature(algorithm, &message, &signature))
        .is_ok()
}

fn admin_message(token_hash: &[u8; 32]) -> Vec<u8> {
    [SIGNED_ADMIN_PREFIX.as_bytes(), token_hash].concat()
}

/// Checks that a certificate is for this key: whatever the key signs must be trusted under it.
fn check_pair(key: &KeyPair, certificate: &CertificateDer<'_>) -> Result<(), IdentityError> {
    use rcgen::PublicKeyData as _;
    let public = key.der_bytes();
    let is_in = certificate
        .as_ref()
        .windows(public.len().max(1))
        .any(|window| window == public);
    if is_in && !public.is_empty() {
        return Ok(());
    }
    Err(IdentityError::Malformed(
        "the authority's key and certificate do not match".to_owned(),
    ))
}

/// SHA-256 of a certificate.
pub fn fingerprint(certificate: &CertificateDer<'_>) -> [u8; 32] {
    Sha256::digest(certificate.as_ref()).into()
}

/// SHA-256 of the key in a signing request (PKCS #10, DER): the same for every request with that key, so that a repeated join is
/// recognised.
///
/// # Errors
/// If the request is not one, or is not signed by its own key.
pub fn request_key_digest(request: &[u8]) -> Result<[u8; 32], IdentityError> {
    use rcgen::PublicKeyData as _;
    let request = read_request(request)?;
    Ok(Sha256::digest(request.public_key.der_bytes()).into())
}

fn read_request(request: &[u8]) -> Result<CertificateSigningRequestParams, IdentityError> {
    CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(request))
        .map_err(|error| IdentityError::Malformed(format!("not a signing request: {error}")))
}

fn params(dns_name: &str) -> Result<CertificateParams, IdentityError> {
    let mut params = CertificateParams::new(vec![dns_name.to_owned()]).map_err(refused)?;
    let (year, month, day) = NEVER;
    params.not_after = rcgen::date_time_ymd(year, month, day);
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, "Ringfort");
    subject.push(DnType::OrganizationName, dns_name);
    params.distinguished_name = subject;
    Ok(params)
}

fn refused(error: rcgen::Error) -> IdentityError {
    IdentityError::Malformed(format!("making a certificate: {error}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::identity::NodeKey;

    const CLUSTER: ClusterId = ClusterId([3; 16]);

    #[test]
    fn an_authority_reads_back_from_its_folder_and_still_issues() {
        let folder = tempfile::tempdir().unwrap();
        assert!(Authority::load(folder.path()).unwrap().is_none());
        let authority = Authority::create(CLUSTER).unwrap();
        authority.save(folder.path()).unwrap();
        let read = Authority::load(folder.path()).unwrap().unwrap();
        assert_eq!(read.cluster(), CLUSTER);
        assert_eq!(read.fingerprint(), authority.fingerprint());
        let key = NodeKey::generate().unwrap();
        let id = NodeId([4; 16]);
        let certificate = read
            .issue(&key.signing_request().unwrap(), id, Role::Node)
            .unwrap();
        // Signed by the key that was read, trusted under the certificate that was first made.
        let identity =
            crate::identity::Identity::new(key, certificate, authority.certificate().to_vec());
        assert_eq!(identity.unwrap().name().id, id);
    }

    #[test]
    fn mixed_files_load_but_issue_nothing_and_say_what_to_do() {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::create(CLUSTER).unwrap();
        authority.save(folder.path()).unwrap();
        let other_key = Authority::create(CLUSTER).unwrap().key_pem();
        write_private(&folder.path().join(KEY_FILE), other_key.as_bytes()).unwrap();
        let mixed = Authority::load(folder.path()).unwrap().unwrap();
        let request = NodeKey::generate().unwrap().signing_request().unwrap();
        let issued = mixed.issue(&request, NodeId([4; 16]), Role::Node);
        assert_eq!(issued.unwrap_err().to_string(), MIXED_FILES);
    }

    #[test]
    fn an_authority_that_was_handed_on_is_the_same_and_a_mixed_pair_is_refused() {
        let authority = Authority::create(CLUSTER).unwrap();
        let other = Authority::create(CLUSTER).unwrap();
        let handed = Authority::from_parts(&authority.key_pem(), authority.certificate()).unwrap();
        assert_eq!(handed.fingerprint(), authority.fingerprint());
        assert!(Authority::from_parts(&other.key_pem(), authority.certificate()).is_err());
        // Each recognises a token that the other made, but only for its role, and not with a bit flipped.
        let secret = authority.token_secret([5; TOKEN_HALF], Role::Node);
        assert!(handed.knows_secret(&secret, Role::Node));
        assert!(!handed.knows_secret(&secret, Role::Gateway));
        assert!(!other.knows_secret(&secret, Role::Node));
        for at in [0, TOKEN_HALF, 2 * TOKEN_HALF - 1] {
            let mut bent = secret;
            bent[at] ^= 1;
            assert!(!handed.knows_secret(&bent, Role::Node), "byte {at}");
        }
    }

    #[test]
    fn a_token_that_names_its_end_is_over_then_and_another_never() {
        let authority = Authority::create(CLUSTER).unwrap();
        let end_ms = 30_000_000 * MINUTE_MS;
        let mut half = [5; TOKEN_HALF];
        let endless = authority.token_secret(half, Role::Node);
        authority.write_end(&mut half, end_ms);
        let secret = authority.token_secret(half, Role::Node);
        assert!(authority.knows_secret(&secret, Role::Node));
        assert!(!authority.is_over(&secret, end_ms));
        assert!(authority.is_over(&secret, end_ms + MINUTE_MS));
        assert!(!authority.is_over(&endless, u64::MAX));
    }

    #[test]
    fn a_damaged_request_is_refused() {
        let authority = Authority::create(CLUSTER).unwrap();
        let good = NodeKey::generate().unwrap().signing_request().unwrap();
        for at in [10, good.len() / 2, good.len() - 1] {
            let mut bad = good.clone();
            bad[at] ^= 0x40;
            assert!(
                authority.issue(&bad, NodeId([4; 16]), Role::Node).is_err(),
                "byte {at}"
            );
        }
        assert!(authority.issue(&[], NodeId([4; 16]), Role::Node).is_err());
    }

    #[test]
    fn requests_of_one_key_have_one_digest() {
        let key = NodeKey::generate().unwrap();
        let digest = |key: &NodeKey| request_key_digest(&key.signing_request().unwrap()).unwrap();
        assert_eq!(digest(&key), digest(&key));
        assert_ne!(digest(&key), digest(&NodeKey::generate().unwrap()));
    }
}
