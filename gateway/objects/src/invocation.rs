//! Recognises an SDK's retry of the same invocation (docs/internals/design/register.md).
//!
//! SDKs send the same invocation id with each try of one call. The id is hashed together with all of the request's arguments, so
//! a client that reuses an id is never told of a different request's success. Without an id there is no digest, and a retry
//! counts as a new request.
//!
//! Digests are stored, and a retry may reach a gateway that runs another Ringfort release. So the bytes that are hashed here must
//! never change.

use ringfort_s3::access_list::RequestedAcl;
use ringfort_s3::checksum::{ChecksumAlgorithm, ChecksumType};
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_s3::etag::ETagMatch;
use ringfort_s3::names::VersionId;
use ringfort_types::access_list::{Grant, Grantee, Permission};
use ringfort_types::id::InvocationDigest;
use ringfort_types::manifest::Extensions;

const ID_BYTES_MAX: usize = 256;

/// Hashes a request's invocation id and arguments, to recognise its retries. The default value has no id, and yields no digest.
#[derive(Default)]
pub struct Invocation(Option<Box<blake3::Hasher>>);

impl Invocation {
    /// Starts a digest with the client's invocation id. An empty or overlong id counts as none.
    pub fn new(id: &[u8]) -> Self {
        if id.is_empty() || id.len() > ID_BYTES_MAX {
            return Self(None);
        }
        Self(Some(Box::default())).with(id)
    }

    /// Adds a field, prefixed with its length so that field boundaries are unambiguous.
    pub fn with(mut self, field: &[u8]) -> Self {
        if let Some(hasher) = &mut self.0 {
            hasher.update(&(field.len() as u64).to_le_bytes());
            hasher.update(field);
        }
        self
    }

    /// Adds the version that the request names.
    pub fn with_version(self, version: Option<&VersionId>) -> Self {
        self.with(version.map_or("", VersionId::as_str).as_bytes())
    }

    /// Adds the condition of a write.
    pub fn with_condition(self, condition: &WriteCondition) -> Self {
        match condition {
            WriteCondition::None => self.with(b"None"),
            WriteCondition::IfAbsent => self.with(b"IfAbsent"),
            WriteCondition::IfMatch(ETagMatch::Any) => self.with(b"IfMatch(Any)"),
            WriteCondition::IfMatch(ETagMatch::OneOf(tags)) => {
                let tags = list_text(tags, |it| {
                    let is_weak = it.is_weak;
                    let tag = it.tag.as_str();
                    format!("NamedTag {{ is_weak: {is_weak}, tag: ETag({tag:?}) }}")
                });
                self.with(format!("IfMatch(OneOf([{tags}]))").as_bytes())
            }
        }
    }

    /// Adds the checksum algorithm and type that a multipart upload is created with.
    pub(crate) fn with_checksum(self, checksum: Option<(ChecksumAlgorithm, ChecksumType)>) -> Self {
        let Some((algorithm, kind)) = checksum else {
            return self.with(b"None");
        };
        let algorithm = pascal_case(
            &algorithm
                .name()
                .replace("NVME", "_NVME")
                .replace("XX", "XX_"),
        );
        self.with(format!("Some(({algorithm}, {}))", pascal_case(kind.name())).as_bytes())
    }

    /// Adds the encryption that the request asks for, if any. Call this after `with_labels`.
    pub(crate) fn with_encryption(self, request: &EncryptionRequest) -> Self {
        match (&request.customer, &request.managed) {
            (Some(key), _) => self.with(b"SSE-C").with(key.as_bytes()),
            (None, Some(managed)) => self
                .with(b"SSE")
                .with(&ringfort_types::extensions::encode(managed)),
            (None, None) => self,
        }
    }

    /// Adds a requested ACL.
    pub fn with_acl(self, acl: &RequestedAcl) -> Self {
        let text = match acl {
            RequestedAcl::Canned(canned) => format!("Canned({})", pascal_case(canned.name())),
            RequestedAcl::Grants(grants) => format!("Grants([{}])", list_text(grants, grant_text)),
        };
        self.with(text.as_bytes())
    }

    /// Adds headers, metadata or tags.
    pub fn with_pairs(mut self, pairs: &[(String, String)]) -> Self {
        for (name, value) in pairs {
            self = self.with(name.as_bytes()).with(value.as_bytes());
        }
        // Ends the list, so that the next field is not read as one of its pairs.
        self.with(&[])
    }

    /// Adds an object's labels, such as its tags and lock. Adds nothing if there are none, so that the digest matches the one
    /// computed by Ringfort releases that had no labels.
    pub fn with_labels(self, labels: &Extensions) -> Self {
        labels.iter().fold(self, |digest, (tag, bytes)| {
            digest.with(&tag.to_le_bytes()).with(bytes)
        })
    }

    /// Returns the digest, or `None` if the request has no invocation id.
    pub fn digest(self) -> Option<InvocationDigest> {
        let hash = self.0?.finalize();
        let mut digest = [0; 16];
        digest.copy_from_slice(&hash.as_bytes()[..16]);
        Some(digest)
    }
}

fn list_text<T>(items: &[T], item_text: impl Fn(&T) -> String) -> String {
    items.iter().map(item_text).collect::<Vec<_>>().join(", ")
}

/// `FULL_OBJECT` becomes `FullObject`, and `public-read` becomes `PublicRead`.
fn pascal_case(name: &str) -> String {
    let words = name
        .split(['-', '_'])
        .filter_map(|word| word.split_at_checked(1));
    words
        .map(|(first, rest)| first.to_ascii_uppercase() + &rest.to_ascii_lowercase())
        .collect()
}

fn grant_text(grant: &Grant) -> String {
    let grantee = match &grant.grantee {
        Grantee::AllUsers => "AllUsers",
        Grantee::AuthenticatedUsers => "AuthenticatedUsers",
        Grantee::LogDelivery => "LogDelivery",
        Grantee::Account(name) => &format!("Account({name:?})"),
    };
    let permission = match grant.permission {
        Permission::Read => "Read",
        Permission::Write => "Write",
        Permission::ReadAcp => "ReadAcp",
        Permission::WriteAcp => "WriteAcp",
        Permission::FullControl => "FullControl",
    };
    format!("Grant {{ grantee: {grantee}, permission: {permission} }}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_s3::access_list::CannedAcl;

    fn begun() -> Invocation {
        Invocation::new(b"id")
    }

    fn assert_field(invocation: Invocation, field: &str) {
        let length = (field.len() as u64).to_le_bytes();
        let hash = blake3::hash(&[b"\x02\0\0\0\0\0\0\0id", &length[..], field.as_bytes()].concat());
        assert_eq!(
            invocation.digest().unwrap(),
            hash.as_bytes()[..16],
            "{field}"
        );
    }

    #[test]
    fn the_hashed_bytes_are_those_of_earlier_releases() {
        for (condition, field) in [
            (WriteCondition::None, "None"),
            (WriteCondition::IfAbsent, "IfAbsent"),
            (WriteCondition::if_match("*"), "IfMatch(Any)"),
            (
                WriteCondition::if_match(r#""a\'", W/"b""#),
                r#"IfMatch(OneOf([NamedTag { is_weak: false, tag: ETag("a\\'") }, NamedTag { is_weak: true, tag: ETag("b") }]))"#,
            ),
        ] {
            assert_field(begun().with_condition(&condition), field);
        }

        assert_field(begun().with_checksum(None), "None");
        let names = "Crc32 Crc32c Crc64Nvme Sha1 Sha256 Sha512 Md5 XxHash64 XxHash3 XxHash128";
        for (algorithm, name) in ChecksumAlgorithm::ALL.iter().copied().zip(names.split(' ')) {
            let invocation = begun().with_checksum(Some((algorithm, ChecksumType::FullObject)));
            assert_field(invocation, &format!("Some(({name}, FullObject))"));
        }

        assert_field(
            begun().with_acl(&RequestedAcl::Canned(CannedAcl::AwsExecRead)),
            "Canned(AwsExecRead)",
        );
        let grant = Grant {
            grantee: Grantee::Account("a".to_owned()),
            permission: Permission::ReadAcp,
        };
        assert_field(
            begun().with_acl(&RequestedAcl::Grants(vec![grant])),
            r#"Grants([Grant { grantee: Account("a"), permission: ReadAcp }])"#,
        );
    }

    #[test]
    fn without_an_id_there_is_no_digest() {
        assert_eq!(Invocation::new(b"").with(b"a").digest(), None);
        assert_eq!(Invocation::new(&[1; 257]).digest(), None);
    }
}
