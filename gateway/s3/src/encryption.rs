//! The headers of server-side encryption (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/serv-side-encryption.html>).
//!
//! A header that asks for encryption either takes effect or is refused. An SSE-C key never appears in `Debug` output, or in this
//! module's errors.

use crate::error::{ErrorCode, S3Error};
use crate::operation::{Operation, not_implemented};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::HeaderMap;
use http::header::HeaderValue;
use md5::{Digest as _, Md5};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::str::FromStr;
use zeroize::Zeroizing;

/// The header that selects SSE-S3 or SSE-KMS.
pub const SSE_HEADER: &str = "x-amz-server-side-encryption";
/// The header that names a KMS key.
pub const KMS_KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
const MANAGED: [&str; 4] = [SSE_HEADER, KMS_KEY_ID, CONTEXT, BUCKET_KEY];
pub(crate) const CUSTOMER_KEY: &str = "x-amz-server-side-encryption-customer-key";
pub(crate) const CUSTOMER_KEY_MD5: &str = "x-amz-server-side-encryption-customer-key-md5";
const CUSTOMER: [&str; 3] = [
    "x-amz-server-side-encryption-customer-algorithm",
    CUSTOMER_KEY,
    CUSTOMER_KEY_MD5,
];
const SOURCE_CUSTOMER: [&str; 3] = [
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
];
/// The longest key id, as in AWS KMS.
const KEY_ID_BYTES_MAX: usize = 2048;

/// The kind of server-side encryption. An object is encrypted with a data key, and this selects the server's key that in turn
/// encrypts the data key. The variants are serialised by their index, so do not reorder them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SseAlgorithm {
    /// SSE-S3, which uses the cluster's master key.
    #[default]
    Aes256,
    /// SSE-KMS, in which the client can choose a key by name.
    Kms,
}

impl SseAlgorithm {
    /// Returns the algorithm's name in S3's headers and documents.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Aes256 => "AES256",
            Self::Kms => "aws:kms",
        }
    }

    pub(crate) fn parse(name: &str) -> Result<Self, S3Error> {
        match name {
            "AES256" => Ok(Self::Aes256),
            "aws:kms" => Ok(Self::Kms),
            "aws:kms:dsse" | "aws:fsx" => Err(not_implemented(SSE_HEADER)),
            _ => Err(S3Error::invalid_argument(
                "The encryption method specified is not supported",
                SSE_HEADER,
                name,
            )),
        }
    }
}

/// Encryption with a key that the server holds: SSE-S3 or SSE-KMS. This struct is stored, so changing its fields changes the disk
/// format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedEncryption {
    /// Whether this is SSE-S3 or SSE-KMS.
    pub algorithm: SseAlgorithm,
    /// The id of the KMS key, exactly as the client sent it. If it is `None`, the master key is used.
    pub key_id: Option<String>,
    /// The KMS encryption context: a JSON object in base64.
    pub context: Option<String>,
    /// Whether the client asked for an S3 Bucket Key.
    pub bucket_key: Option<bool>,
}

impl ManagedEncryption {
    pub(crate) fn new(algorithm: SseAlgorithm, key_id: Option<&str>) -> Result<Self, S3Error> {
        if let Some(id) = key_id {
            if algorithm != SseAlgorithm::Kms {
                return Err(invalid(
                    "A KMS key id is only applicable if the algorithm is aws:kms.",
                    SSE_HEADER,
                ));
            }
            if !(1..=KEY_ID_BYTES_MAX).contains(&id.len())
                || !id.bytes().all(|byte| byte.is_ascii_graphic())
            {
                return Err(invalid("The KMS key id is not valid.", KMS_KEY_ID));
            }
        }
        Ok(Self {
            algorithm,
            key_id: key_id.map(str::to_owned),
            ..Self::default()
        })
    }

    fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, S3Error> {
        let [algorithm, key_id, context, bucket_key] =
            MANAGED.map(|name| single_value(headers, name));
        let algorithm = algorithm?.map(SseAlgorithm::parse).transpose()?;
        let key_id = key_id?;
        let context = context?;
        let bucket_key = bucket_key?
            .map(|text| text.to_ascii_lowercase().parse::<bool>())
            .transpose();
        let bucket_key =
            bucket_key.map_err(|_| invalid("The value must be true or false.", BUCKET_KEY))?;

        if algorithm != Some(SseAlgorithm::Kms) && key_id.or(context).is_some() {
            return Err(invalid(
                "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms",
                SSE_HEADER,
            ));
        }
        if let Some(context) = context {
            let json = BASE64.decode(context).unwrap_or_default();
            serde_json::from_slice::<BTreeMap<String, String>>(&json).map_err(|_| {
                invalid(
                    "The encryption context must be a Base64-encoded JSON object of strings.",
                    CONTEXT,
                )
            })?;
        }

        let Some(algorithm) = algorithm else {
            return Ok(None);
        };
        Ok(Some(Self {
            context: context.map(str::to_owned),
            bucket_key,
            ..Self::new(algorithm, key_id)?
        }))
    }

    /// Returns the response headers that describe this encryption. The encryption context is included only for operations that
    /// set it, such as PutObject.
    pub fn response_headers(
        &self,
        operation: Operation,
    ) -> impl Iterator<Item = (&'static str, &str)> {
        let values = [
            Some(self.algorithm.name()),
            self.key_id.as_deref(),
            self.context
                .as_deref()
                .filter(|_| operation.describes_object()),
            (self.bucket_key == Some(true)).then_some("true"),
        ];
        MANAGED
            .into_iter()
            .zip(values)
            .filter_map(|(name, value)| Some((name, value?)))
    }
}

/// Parses the notation that operators use: `AES256`, `aws:kms` or `aws:kms:KEY`.
impl FromStr for ManagedEncryption {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed = match text.strip_prefix("aws:kms:") {
            Some("dsse") | None => SseAlgorithm::parse(text).and_then(|it| Self::new(it, None)),
            key_id => Self::new(SseAlgorithm::Kms, key_id),
        };
        parsed.map_err(|_| "write AES256 for the master key, or aws:kms:NAME for a named key")
    }
}

/// An encryption key that the client sends with each request (SSE-C).
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("CustomerKey(..)")]
pub struct CustomerKey(Zeroizing<[u8; 32]>);

impl CustomerKey {
    /// A key with these bytes.
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// Returns the secret bytes of the key.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns the response headers that confirm which key was used: the algorithm and the key's MD5.
    pub fn response_headers(&self) -> [(&'static str, String); 2] {
        let [algorithm, _, md5] = CUSTOMER;
        [(algorithm, "AES256".to_owned()), (md5, self.md5())]
    }

    fn md5(&self) -> String {
        BASE64.encode(Md5::digest(self.as_bytes()))
    }

    fn from_headers(
        headers: &HeaderMap,
        names: [&'static str; 3],
    ) -> Result<Option<Self>, S3Error> {
        let lacks = |what: &str| {
            let message = format!(
                "Requests specifying Server Side Encryption with Customer provided keys must provide {what}."
            );
            Err(invalid(message, SSE_HEADER))
        };

        let [algorithm, key, md5] = names.map(|name| single_value(headers, name));
        let (key, md5) = match (algorithm?, key?, md5?) {
            (None, None, None) => return Ok(None),
            (None, ..) => return lacks("a valid encryption algorithm"),
            (_, None, _) => return lacks("an appropriate secret key"),
            (.., None) => return lacks("the client calculated MD5 of the secret key"),
            (Some("AES256"), Some(key), Some(md5)) => (key, md5),
            _ => return Err(ErrorCode::InvalidEncryptionAlgorithmError.into()),
        };

        let bytes = Zeroizing::new(BASE64.decode(key).unwrap_or_default());
        let key = <[u8; 32]>::try_from(bytes.as_slice())
            .map(Self::new)
            .map_err(|_| {
                invalid(
                    "The secret key was invalid for the specified algorithm.",
                    SSE_HEADER,
                )
            })?;
        if key.md5() != md5 {
            return Err(invalid(
                "The calculated MD5 hash of the key did not match the hash that was provided.",
                SSE_HEADER,
            ));
        }
        Ok(Some(key))
    }
}

/// The encryption that a request asks for. At most one of `managed` (a key that the server holds) and `customer` (a key that the
/// client sends) is set. If neither is, a new object gets its bucket's default encryption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncryptionRequest {
    /// The SSE-S3 or SSE-KMS encryption for the object that the request writes.
    pub managed: Option<ManagedEncryption>,
    /// The SSE-C key of the object or upload that the request addresses.
    pub customer: Option<CustomerKey>,
    /// The client-supplied (SSE-C) key that decrypts the source object of a copy request.
    pub source: Option<CustomerKey>,
}

impl EncryptionRequest {
    /// Parses a request's server-side encryption headers.
    ///
    /// # Errors
    /// S3's error for headers that are invalid, incomplete, contradictory, or not allowed for `operation`.
    pub fn parse(operation: Operation, headers: &HeaderMap) -> Result<Self, S3Error> {
        if !headers
            .keys()
            .any(|name| is_encryption_header(name.as_str()))
        {
            return Ok(Self::default());
        }

        let managed = ManagedEncryption::from_headers(headers)?;
        let customer = CustomerKey::from_headers(headers, CUSTOMER)?;
        let source = CustomerKey::from_headers(headers, SOURCE_CUSTOMER)?;

        let writes = operation.describes_object()
            || matches!(
                operation,
                Operation::UploadPart
                    | Operation::UploadPartCopy
                    | Operation::CompleteMultipartUpload
            );
        let reads = matches!(
            operation,
            Operation::GetObject
                | Operation::HeadObject
                | Operation::GetObjectAttributes
                | Operation::GetPart
                | Operation::ListParts
        );

        if managed.is_some() && !writes {
            return Err(invalid(
                "x-amz-server-side-encryption header is not supported for this operation.",
                SSE_HEADER,
            ));
        }
        if managed.is_some() && customer.is_some() {
            return Err(invalid(
                "Server Side Encryption with Customer provided key is incompatible with the encryption method specified",
                SSE_HEADER,
            ));
        }

        // Some clients send their SSE-C key with every request, so ignore it where the operation has no use for it.
        Ok(Self {
            managed,
            customer: customer.filter(|_| writes || reads),
            source: source.filter(|_| operation.is_copy()),
        })
    }

    /// Refuses a request that sent an SSE-C key without TLS.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check_transport(&self, is_secure: bool) -> Result<(), S3Error> {
        if is_secure || (self.customer.is_none() && self.source.is_none()) {
            return Ok(());
        }
        Err(invalid(
            "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure connection.",
            SSE_HEADER,
        ))
    }
}

/// A bucket's encryption setting, from PutBucketEncryption. This struct is stored, so changing its fields changes the disk
/// format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketEncryption {
    /// The encryption for new objects whose request does not choose one.
    pub default: Option<ManagedEncryption>,
    /// The bucket's `BucketKeyEnabled` flag. New SSE-KMS objects report this value, unless the request that writes them sets its
    /// own.
    pub bucket_key: bool,
    /// Whether writes with a client-supplied key (SSE-C) are refused. `None` if PutBucketEncryption did not specify this.
    pub blocks_customer_keys: Option<bool>,
}

pub(crate) fn is_encryption_header(name: &str) -> bool {
    name.len() >= SSE_HEADER.len()
        && (MANAGED.contains(&name) || CUSTOMER.contains(&name) || SOURCE_CUSTOMER.contains(&name))
}

fn single_value<'a>(
    headers: &'a HeaderMap,
    name: &'static str,
) -> Result<Option<&'a str>, S3Error> {
    let mut lines = headers.get_all(name).iter();
    let first = lines.next();
    if lines.any(|line| Some(line) != first) {
        return Err(invalid(
            "The header was given more than once, with different values.",
            name,
        ));
    }
    first
        .map(HeaderValue::to_str)
        .transpose()
        .map_err(|_| invalid("The header must be ASCII text.", name))
}

fn invalid(message: impl Into<Cow<'static, str>>, header: &str) -> S3Error {
    S3Error::with_message(ErrorCode::InvalidArgument, message).with_extra("ArgumentName", header)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(
        operation: Operation,
        lines: &[(&'static str, &str)],
    ) -> Result<EncryptionRequest, S3Error> {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, value.parse().unwrap());
        }
        EncryptionRequest::parse(operation, &headers)
    }

    #[test]
    fn incomplete_and_contradictory_headers_are_refused_without_showing_the_key() {
        let (secret, digest) = (BASE64.encode([7; 32]), CustomerKey::new([7; 32]).md5());
        let (algorithm, key, md5) = (
            (CUSTOMER[0], "AES256"),
            (CUSTOMER[1], &*secret),
            (CUSTOMER[2], &*digest),
        );
        let (s3, kms) = ((SSE_HEADER, "AES256"), (SSE_HEADER, "aws:kms"));

        let valid = parse(Operation::PutObject, &[algorithm, key, md5]).unwrap();
        assert_eq!(valid.customer, Some(CustomerKey::new([7; 32])));
        assert!(!format!("{valid:?}").contains('7'));
        assert!(valid.check_transport(true).is_ok() && valid.check_transport(false).is_err());

        for lines in [
            &[algorithm, key][..],
            &[algorithm, md5],
            &[key, md5],
            &[(algorithm.0, "AES128"), key, md5],
            &[algorithm, (key.0, "c2hvcnQ="), md5],
            &[algorithm, key, (md5.0, "AAAAAAAAAAAAAAAAAAAAAA==")],
            &[algorithm, key, md5, s3],
            &[s3, kms],
            &[(SSE_HEADER, "aes256")],
            &[(KMS_KEY_ID, "k")],
            &[s3, (KMS_KEY_ID, "k")],
            &[kms, (CONTEXT, "WzFd")],
            &[kms, (BUCKET_KEY, "maybe")],
        ] {
            let error = parse(Operation::PutObject, lines).unwrap_err();
            assert_eq!(error.status(), 400, "{lines:?}");
            assert!(!error.to_xml("", "", "").contains(&secret));
        }
        assert!(parse(Operation::GetObject, &[s3]).is_err());
    }

    #[test]
    fn an_operator_names_an_algorithm_and_a_key() {
        let key_of = |text: &str| text.parse::<ManagedEncryption>().map(|it| it.key_id);
        assert_eq!(key_of("AES256"), Ok(None));
        assert_eq!(key_of("aws:kms:k"), Ok(Some("k".to_owned())));
        for text in ["", "on", "aws:kms:", "aws:kms:dsse", "AES256:k"] {
            assert!(key_of(text).is_err(), "{text}");
        }
    }
}
