//! Parses the access control list (ACL) that a request asks for, and builds the ACL to store
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html>).

pub mod allows;
mod grantee;

pub use grantee::{grantee, group_uri};

use super::error::{ErrorCode, S3Error};
use super::operation::{Operation, not_implemented};
use super::ownership::ObjectOwnership;
use grantee::grantees;
use http::HeaderMap;
use ringfort_types::access_list::{AccessList, Grant, Grantee, Permission};
use std::fmt;

/// The header that selects a canned (predefined) ACL.
pub const CANNED: &str = "x-amz-acl";
const GRANT: &str = "x-amz-grant-";
const GRANT_HEADERS: [(&str, Permission); 5] = [
    ("x-amz-grant-read", Permission::Read),
    ("x-amz-grant-write", Permission::Write),
    ("x-amz-grant-read-acp", Permission::ReadAcp),
    ("x-amz-grant-write-acp", Permission::WriteAcp),
    ("x-amz-grant-full-control", Permission::FullControl),
];
/// S3's limit on the grants in one ACL.
const GRANTS_MAX: usize = 100;

/// The ACL that a request asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedAcl {
    /// A canned ACL.
    Canned(CannedAcl),
    /// An explicit list of grants. The ACL gets exactly these, so not even a grant for the owner is added.
    Grants(Vec<Grant>),
}

/// S3's predefined ACLs (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html#canned-acl>).
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::EnumString)]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum CannedAcl {
    /// Only the owner has access.
    Private,
    /// Everybody may read.
    PublicRead,
    /// Everybody may read and write.
    PublicReadWrite,
    /// Anyone with an access key may read.
    AuthenticatedRead,
    /// Lets Amazon EC2 read machine images. Ringfort does not support this.
    AwsExecRead,
    /// The bucket's owner may read.
    BucketOwnerRead,
    /// The bucket's owner has full control too.
    BucketOwnerFullControl,
    /// Access logs may be written into the bucket.
    LogDeliveryWrite,
}

impl CannedAcl {
    /// Returns the name of this canned ACL, as it appears in `x-amz-acl`.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }

    /// Parses the name of a canned (predefined) ACL, such as `public-read`.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown name.
    pub fn parse(name: &str) -> Result<Self, S3Error> {
        name.parse()
            .map_err(|_| S3Error::invalid_argument("Invalid canned ACL", CANNED, name))
    }

    /// Returns the grants that are specific to this canned ACL. Every canned ACL also gives the owner full control, but the
    /// caller adds that grant.
    fn grants(self, bucket_owner: &str) -> Result<Vec<(Grantee, Permission)>, S3Error> {
        let owner = || Grantee::Account(bucket_owner.to_owned());
        Ok(match self {
            Self::Private => Vec::new(),
            Self::PublicRead => vec![(Grantee::AllUsers, Permission::Read)],
            Self::PublicReadWrite => vec![
                (Grantee::AllUsers, Permission::Read),
                (Grantee::AllUsers, Permission::Write),
            ],
            Self::AuthenticatedRead => vec![(Grantee::AuthenticatedUsers, Permission::Read)],
            Self::AwsExecRead => return Err(not_implemented(CANNED)),
            Self::BucketOwnerRead => vec![(owner(), Permission::Read)],
            Self::BucketOwnerFullControl => vec![(owner(), Permission::FullControl)],
            Self::LogDeliveryWrite => vec![
                (Grantee::LogDelivery, Permission::Write),
                (Grantee::LogDelivery, Permission::ReadAcp),
            ],
        })
    }
}

impl RequestedAcl {
    /// Parses `x-amz-acl` and the `x-amz-grant-*` headers. Returns `None` if the request has none of them.
    ///
    /// # Errors
    /// `InvalidArgument` or `UnresolvableGrantByEmailAddress` for an invalid value. `InvalidRequest` if the request has both a
    /// canned ACL and grants.
    pub fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, S3Error> {
        let mut grants = Vec::new();
        let mut names_grants = false;
        for (name, value) in headers {
            if !name.as_str().starts_with(GRANT) {
                continue;
            }
            let known = GRANT_HEADERS
                .into_iter()
                .find(|(known, _)| *known == name.as_str());
            let (_, permission) = known.ok_or_else(|| not_implemented(name.as_str()))?;
            names_grants = true;
            let value = value.to_str().unwrap_or("\u{fffd}");
            for grantee in grantees(name.as_str(), value)? {
                grants.push(Grant {
                    grantee,
                    permission,
                });
            }
        }

        match headers.get(CANNED) {
            Some(_) if names_grants => Err(S3Error::invalid_request(
                "Specifying both Canned ACLs and Header Grants is not allowed",
            )),
            Some(name) => {
                let canned = CannedAcl::parse(name.to_str().unwrap_or("\u{fffd}"))?;
                Ok(Some(Self::Canned(canned)))
            }
            None => Ok(names_grants.then_some(Self::Grants(grants))),
        }
    }

    /// Returns whether the ACL gives the owner full control and grants nothing else. A bucket with ACLs disabled already behaves
    /// that way.
    pub fn is_owners_alone(&self, owner: &str) -> bool {
        match self {
            Self::Canned(canned) => {
                matches!(
                    canned,
                    CannedAcl::Private | CannedAcl::BucketOwnerFullControl
                )
            }
            Self::Grants(grants) => {
                !grants.is_empty() && grants.iter().all(|grant| *grant == Grant::full(owner))
            }
        }
    }

    /// Builds the ACL to store for a bucket or an object that belongs to `owner`. `bucket_owner` is needed for canned ACLs such
    /// as `bucket-owner-read`.
    ///
    /// # Errors
    /// `MalformedACLError` for more than 100 grants. `NotImplemented` for the canned ACL `aws-exec-read`.
    pub fn list(&self, owner: &str, bucket_owner: &str) -> Result<AccessList, S3Error> {
        let grants = match self {
            Self::Canned(canned) => {
                let others = canned.grants(bucket_owner)?.into_iter();
                let others = others.filter(|(to, _)| *to != Grantee::Account(owner.to_owned()));
                let others = others.map(|(grantee, permission)| Grant {
                    grantee,
                    permission,
                });
                others.chain([Grant::full(owner)]).collect()
            }
            Self::Grants(grants) if grants.len() > GRANTS_MAX => {
                return Err(S3Error::with_message(
                    ErrorCode::MalformedACLError,
                    format!("An access control list has at most {GRANTS_MAX} grants."),
                ));
            }
            Self::Grants(grants) => grants.clone(),
        };
        Ok(AccessList::new(owner, grants))
    }

    /// Returns whether the ACL grants anything to the public.
    pub fn is_public(&self) -> bool {
        match self {
            Self::Canned(canned) => matches!(
                canned,
                CannedAcl::PublicRead | CannedAcl::PublicReadWrite | CannedAcl::AuthenticatedRead
            ),
            Self::Grants(grants) => grants.iter().any(|grant| grant.grantee.is_public()),
        }
    }

    /// Returns the accounts that the ACL names in explicit grants.
    pub fn accounts(&self) -> impl Iterator<Item = &str> {
        let grants = match self {
            Self::Canned(_) => &[][..],
            Self::Grants(grants) => grants,
        };
        grants.iter().filter_map(|grant| match &grant.grantee {
            Grantee::Account(account) => Some(account.as_str()),
            _ => None,
        })
    }
}

/// Formats the ACL on one line: a canned ACL's name, or grants such as `read:id=NAME`.
impl fmt::Display for RequestedAcl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let grants = match self {
            Self::Canned(canned) => return f.write_str(canned.name()),
            Self::Grants(grants) => grants,
        };
        let mut separator = "";
        for (header, grantees) in grant_headers(grants) {
            for (kind, name) in grantees {
                write!(
                    f,
                    "{separator}{}:{kind}={name}",
                    header.trim_start_matches(GRANT)
                )?;
                separator = " ";
            }
        }
        Ok(())
    }
}

/// Converts grants to `x-amz-grant-*` headers. Yields each header's name with its grantees, which are `("id", account)` or
/// `("uri", group)`.
pub fn grant_headers(
    grants: &[Grant],
) -> impl Iterator<Item = (&'static str, Vec<(&'static str, &str)>)> {
    GRANT_HEADERS.into_iter().map(move |(header, permission)| {
        let granted = grants.iter().filter(|grant| grant.permission == permission);
        let grantees = granted.map(|grant| match &grant.grantee {
            Grantee::Account(account) => ("id", account.as_str()),
            group => ("uri", group_uri(group).unwrap_or_default()),
        });
        (header, grantees.collect())
    })
}

/// The ACL of an object that `writer` puts into a bucket with ACLs enabled.
///
/// # Errors
/// The errors of [`RequestedAcl::list`].
pub fn of_new_object(
    ownership: Option<ObjectOwnership>,
    asked: Option<&RequestedAcl>,
    writer: &str,
    bucket_owner: &str,
) -> Result<AccessList, S3Error> {
    let gives_all = asked == Some(&RequestedAcl::Canned(CannedAcl::BucketOwnerFullControl));
    match asked {
        _ if gives_all && ownership == Some(ObjectOwnership::BucketOwnerPreferred) => {
            Ok(AccessList::private(bucket_owner))
        }
        None => Ok(AccessList::private(writer)),
        Some(asked) => asked.list(writer, bucket_owner),
    }
}

/// Whether an operation takes ACL headers for the object or bucket that it creates or changes.
pub const fn takes_list(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::CreateBucket
            | Operation::PutBucketAcl
            | Operation::PutObjectAcl
            | Operation::PutObject
            | Operation::CopyObject
            | Operation::CreateMultipartUpload
    )
}

/// Returns the error for setting an ACL in a bucket that has ACLs disabled. The exact error code matters: some applications
/// always send an ACL, and retry without it when they see one of these codes
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/about-object-ownership.html>).
pub fn no_access_list(operation: Operation) -> S3Error {
    match operation {
        Operation::CreateBucket => ErrorCode::InvalidBucketAclWithObjectOwnership.into(),
        _ => ErrorCode::AccessControlListNotSupported.into(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
