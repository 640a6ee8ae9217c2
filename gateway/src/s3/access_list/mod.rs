//! Access control lists: what a request asks for, and the resulting list
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html>).

pub mod allows;
mod grantee;

pub use grantee::{grantee, group_uri};

use super::error::{ErrorCode, S3Error};
use super::operation::{Operation, not_implemented};
use super::ownership::ObjectOwnership;
use grantee::grantees;
use http::HeaderMap;
use ringfort_wire::access_list::{AccessList, Grant, Grantee, Permission};

/// The header that names a canned list.
pub const CANNED: &str = "x-amz-acl";
const GRANT: &str = "x-amz-grant-";
/// S3's limit on the grants in one ACL.
const GRANTS_MAX: usize = 100;

/// The list that a request asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
    /// A canned ACL.
    Canned(Canned),
    /// These grants and no others.
    Grants(Vec<Grant>),
}

/// S3's canned lists (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html#canned-acl>).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Canned {
    /// Only the owner has access.
    Private,
    /// Everybody may read.
    PublicRead,
    /// Everybody may read and write.
    PublicReadWrite,
    /// Anyone with an access key may read.
    AuthenticatedRead,
    /// For images of Amazon's virtual machines.
    AwsExecRead,
    /// The bucket's owner may read.
    BucketOwnerRead,
    /// The bucket's owner has full control too.
    BucketOwnerFullControl,
    /// Access logs may be written into the bucket.
    LogDeliveryWrite,
}

impl Canned {
    /// The canned ACL with this name.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn parse(name: &str) -> Result<Self, S3Error> {
        Ok(match name {
            "private" => Self::Private,
            "public-read" => Self::PublicRead,
            "public-read-write" => Self::PublicReadWrite,
            "authenticated-read" => Self::AuthenticatedRead,
            "aws-exec-read" => Self::AwsExecRead,
            "bucket-owner-read" => Self::BucketOwnerRead,
            "bucket-owner-full-control" => Self::BucketOwnerFullControl,
            "log-delivery-write" => Self::LogDeliveryWrite,
            _ => {
                return Err(S3Error::invalid_argument(
                    "Invalid canned ACL",
                    CANNED,
                    name,
                ));
            }
        })
    }

    /// What it grants besides full control for the owner.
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

impl Asked {
    /// What the headers ask for; `None`: nothing.
    ///
    /// # Errors
    /// `InvalidArgument`, `UnresolvableGrantByEmailAddress`; `InvalidRequest` for both kinds at once.
    pub fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, S3Error> {
        let mut grants = Vec::new();
        let mut names_grants = false;
        for (name, value) in headers {
            let Some(permission) = name.as_str().strip_prefix(GRANT) else {
                continue;
            };
            let permission = match permission {
                "read" => Permission::Read,
                "write" => Permission::Write,
                "read-acp" => Permission::ReadAcp,
                "write-acp" => Permission::WriteAcp,
                "full-control" => Permission::FullControl,
                _ => return Err(not_implemented(name.as_str())),
            };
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
            Some(_) if names_grants => Err(S3Error::with_message(
                ErrorCode::InvalidRequest,
                "Specifying both Canned ACLs and Header Grants is not allowed",
            )),
            Some(name) => {
                let canned = Canned::parse(name.to_str().unwrap_or("\u{fffd}"))?;
                Ok(Some(Self::Canned(canned)))
            }
            None => Ok(names_grants.then_some(Self::Grants(grants))),
        }
    }

    /// Whether this is the ACL that applies when the bucket owner owns everything.
    #[must_use]
    pub fn is_owners_alone(&self, owner: &str) -> bool {
        match self {
            Self::Canned(canned) => {
                matches!(canned, Canned::Private | Canned::BucketOwnerFullControl)
            }
            Self::Grants(grants) => {
                !grants.is_empty() && grants.iter().all(|grant| *grant == Grant::full(owner))
            }
        }
    }

    /// The resulting ACL for a resource that belongs to `owner`, in a bucket that belongs to `bucket_owner`.
    ///
    /// # Errors
    /// `MalformedACLError` for more grants than a list can have; `NotImplemented`.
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

    /// Whether it grants anything to the public.
    #[must_use]
    pub fn is_public(&self) -> bool {
        match self {
            Self::Canned(canned) => matches!(
                canned,
                Canned::PublicRead | Canned::PublicReadWrite | Canned::AuthenticatedRead
            ),
            Self::Grants(grants) => grants.iter().any(|grant| grant.grantee.is_public()),
        }
    }

    /// The accounts that it names.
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

/// The ACL of an object that `writer` puts into a bucket with ACLs enabled.
///
/// # Errors
/// As [`Asked::list`].
pub fn of_new_object(
    ownership: Option<ObjectOwnership>,
    asked: Option<&Asked>,
    writer: &str,
    bucket_owner: &str,
) -> Result<AccessList, S3Error> {
    let gives_all = asked == Some(&Asked::Canned(Canned::BucketOwnerFullControl));
    match asked {
        _ if gives_all && ownership == Some(ObjectOwnership::BucketOwnerPreferred) => {
            Ok(AccessList::private(bucket_owner))
        }
        None => Ok(AccessList::private(writer)),
        Some(asked) => asked.list(writer, bucket_owner),
    }
}

/// Whether an operation takes ACL headers for the object or bucket that it creates or changes.
#[must_use]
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

/// S3's error if the bucket owner owns everything. Applications that always send an ACL retry without one on these codes
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/about-object-ownership.html>).
#[must_use]
pub fn no_access_list(operation: Operation) -> S3Error {
    match operation {
        Operation::CreateBucket => ErrorCode::InvalidBucketAclWithObjectOwnership.into(),
        _ => ErrorCode::AccessControlListNotSupported.into(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
