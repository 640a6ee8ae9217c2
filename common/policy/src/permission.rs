//! The table of S3's permissions that requests to Ringfort can need
//! (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazons3.html>).
//!
//! Operations name their permissions by its rows. The roles of access keys, the limits on other accounts, the validation of
//! conditions and the translation of MinIO's policies all follow from it.

use crate::names::ResourceType;

/// The kind of right. The roles of access keys are defined in these terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessLevel {
    /// Reads or lists.
    Read,
    /// Changes objects or uploads.
    Write,
    /// Creates or removes buckets, and changes their settings.
    ManageBucket,
    /// Overrides what protects data from others: a lock, who has access, or the ids and dates of versions.
    Administer,
}

/// Who a bucket's policy can give a permission to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Also other accounts, and anonymous requests.
    Anyone,
    /// Only the bucket's own account.
    Account,
}

/// Condition keys that only the requests for some permissions have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyGroup {
    /// What a listing selects.
    Listing,
    /// The version that a request names.
    Version,
    /// The tags of the object that a request names. Every permission for objects has them.
    ExistingTags,
    /// What a request gives an object: tags, a lock, encryption, a class.
    Attributes,
    /// What a copy reads. Every permission with [`Self::Attributes`] has it too.
    CopySource,
    /// A canned ACL, or grants.
    Acl,
    /// The client's own encryption key.
    CustomerKey,
    /// The condition of a write.
    Precondition,
    /// What a request gives a new bucket.
    NewBucket,
}

impl KeyGroup {
    /// The group of a condition key; `None`: any request can have it, or none does.
    #[rustfmt::skip]
    pub fn of(key: &str) -> Option<Self> {
        let key = key.to_ascii_lowercase();
        Some(match key.strip_prefix("s3:")?.split('/').next()? {
            "prefix" | "delimiter" | "max-keys" => Self::Listing,
            "versionid" => Self::Version,
            "existingobjecttag" => Self::ExistingTags,
            "requestobjecttag" | "requestobjecttagkeys" | "object-lock-legal-hold" | "object-lock-mode"
            | "object-lock-remaining-retention-days" | "object-lock-retain-until-date"
            | "x-amz-metadata-directive" | "x-amz-server-side-encryption" | "x-amz-server-side-encryption-aws-kms-key-id"
            | "x-amz-storage-class" | "x-amz-website-redirect-location" => Self::Attributes,
            "x-amz-copy-source" => Self::CopySource,
            "x-amz-acl" | "x-amz-grant-full-control" | "x-amz-grant-read" | "x-amz-grant-read-acp" | "x-amz-grant-write"
            | "x-amz-grant-write-acp" => Self::Acl,
            "x-amz-server-side-encryption-customer-algorithm" => Self::CustomerKey,
            "if-match" | "if-none-match" => Self::Precondition,
            "locationconstraint" | "x-amz-object-ownership" => Self::NewBucket,
            _ => return None,
        })
    }
}

struct Row {
    name: &'static str,
    resource: ResourceType,
    level: AccessLevel,
    audience: Audience,
    keys: &'static [KeyGroup],
}

macro_rules! permissions {
    ($($name:ident: $resource:ident, $level:ident, $audience:ident, [$($keys:ident),*];)+) => {
        /// One of S3's permissions.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(clippy::upper_case_acronyms, reason = "the names are AWS's")]
        pub enum Permission {
            $(#[doc = concat!("`s3:", stringify!($name), "`")] $name,)+
        }

        impl Permission {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            const fn row(self) -> &'static Row {
                match self {
                    $(Self::$name => &Row {
                        name: stringify!($name),
                        resource: ResourceType::$resource,
                        level: AccessLevel::$level,
                        audience: Audience::$audience,
                        keys: &[$(KeyGroup::$keys),*],
                    },)+
                }
            }
        }
    };
}

// Name: resource, level, audience, the condition keys that it has here or on AWS.
permissions! {
    ListAllMyBuckets: Bucket, Read, Anyone, [];
    CreateBucket: Bucket, ManageBucket, Anyone, [Acl, NewBucket];
    DeleteBucket: Bucket, ManageBucket, Anyone, [];
    ListBucket: Bucket, Read, Anyone, [Listing];
    ListBucketVersions: Bucket, Read, Anyone, [Listing];
    ListBucketMultipartUploads: Bucket, Read, Anyone, [Listing];
    ListenBucketNotification: Bucket, Read, Anyone, [Listing];
    GetBucketLocation: Bucket, Read, Anyone, [];

    GetBucketPolicy: Bucket, Read, Account, [];
    PutBucketPolicy: Bucket, Administer, Account, [];
    DeleteBucketPolicy: Bucket, Administer, Account, [];
    GetBucketPolicyStatus: Bucket, Read, Anyone, [];
    GetBucketAcl: Bucket, Read, Anyone, [];
    PutBucketAcl: Bucket, ManageBucket, Anyone, [Acl];
    GetBucketOwnershipControls: Bucket, Read, Anyone, [];
    PutBucketOwnershipControls: Bucket, Administer, Account, [];
    GetBucketPublicAccessBlock: Bucket, Read, Anyone, [];
    PutBucketPublicAccessBlock: Bucket, Administer, Account, [];
    GetEncryptionConfiguration: Bucket, Read, Anyone, [];
    PutEncryptionConfiguration: Bucket, Administer, Account, [];
    GetReplicationConfiguration: Bucket, Read, Anyone, [];
    PutReplicationConfiguration: Bucket, Administer, Account, [];

    GetBucketVersioning: Bucket, Read, Anyone, [];
    PutBucketVersioning: Bucket, ManageBucket, Anyone, [];
    GetBucketObjectLockConfiguration: Bucket, Read, Anyone, [];
    PutBucketObjectLockConfiguration: Bucket, ManageBucket, Anyone, [];
    GetLifecycleConfiguration: Bucket, Read, Anyone, [];
    PutLifecycleConfiguration: Bucket, ManageBucket, Anyone, [];
    GetBucketNotification: Bucket, Read, Anyone, [];
    PutBucketNotification: Bucket, ManageBucket, Anyone, [];
    GetBucketCORS: Bucket, Read, Anyone, [];
    PutBucketCORS: Bucket, ManageBucket, Anyone, [];
    GetBucketWebsite: Bucket, Read, Anyone, [];
    PutBucketWebsite: Bucket, ManageBucket, Anyone, [];
    DeleteBucketWebsite: Bucket, ManageBucket, Anyone, [];
    GetBucketTagging: Bucket, Read, Anyone, [];
    PutBucketTagging: Bucket, ManageBucket, Anyone, [];
    ListTagsForResource: Bucket, Read, Anyone, [];
    TagResource: Bucket, ManageBucket, Anyone, [];
    UntagResource: Bucket, ManageBucket, Anyone, [];

    GetObject: Object, Read, Anyone, [CopySource, CustomerKey];
    GetObjectVersion: Object, Read, Anyone, [CopySource, CustomerKey, Version];
    GetObjectAttributes: Object, Read, Anyone, [CustomerKey];
    GetObjectVersionAttributes: Object, Read, Anyone, [CustomerKey, Version];
    PutObject: Object, Write, Anyone, [Attributes, Acl, CustomerKey, Precondition];
    DeleteObject: Object, Write, Anyone, [Precondition];
    DeleteObjectVersion: Object, Write, Anyone, [Precondition, Version];
    RestoreObject: Object, Write, Anyone, [Version];

    // These see the keys of the request that started the upload.
    AbortMultipartUpload: Object, Write, Anyone, [Attributes, Acl, CustomerKey];
    ListMultipartUploadParts: Object, Read, Anyone, [Attributes, Acl, CustomerKey];

    // An upload with an ACL, tags or a lock needs these too, and they then see all of its keys.
    PutObjectAcl: Object, Write, Anyone, [Attributes, Acl, CustomerKey, Precondition];
    PutObjectTagging: Object, Write, Anyone, [Attributes, Acl, CustomerKey, Precondition];
    PutObjectRetention: Object, Write, Anyone, [Attributes, Acl, CustomerKey, Precondition, Version];
    PutObjectLegalHold: Object, Write, Anyone, [Attributes, Acl, CustomerKey, Precondition, Version];
    BypassGovernanceRetention: Object, Administer, Anyone, [Attributes, Acl, CustomerKey, Precondition, Version];

    GetObjectAcl: Object, Read, Anyone, [];
    GetObjectVersionAcl: Object, Read, Anyone, [Version];
    PutObjectVersionAcl: Object, Write, Anyone, [Attributes, Acl, Version];
    GetObjectTagging: Object, Read, Anyone, [CopySource];
    GetObjectVersionTagging: Object, Read, Anyone, [CopySource, Version];
    PutObjectVersionTagging: Object, Write, Anyone, [Attributes, Precondition, Version];
    DeleteObjectTagging: Object, Write, Anyone, [Precondition];
    DeleteObjectVersionTagging: Object, Write, Anyone, [Precondition, Version];
    GetObjectRetention: Object, Read, Anyone, [Version];
    GetObjectLegalHold: Object, Read, Anyone, [Version];

    // A replica brings its own id and date, which no plain writer may choose.
    ReplicateObject: Object, Administer, Account, [Attributes, CustomerKey];
    ReplicateTags: Object, Administer, Account, [];
    ReplicateDelete: Object, Administer, Account, [];

    // Settings that Ringfort lacks, and reports as unset.
    GetAccelerateConfiguration: Bucket, Read, Anyone, [];
    PutAccelerateConfiguration: Bucket, ManageBucket, Anyone, [];
    GetAnalyticsConfiguration: Bucket, Read, Anyone, [];
    PutAnalyticsConfiguration: Bucket, ManageBucket, Anyone, [];
    GetBucketAbac: Bucket, Read, Anyone, [];
    PutBucketAbac: Bucket, ManageBucket, Anyone, [];
    GetBucketDefaultStorageClass: Bucket, Read, Anyone, [];
    PutBucketDefaultStorageClass: Bucket, ManageBucket, Anyone, [];
    GetBucketLogging: Bucket, Read, Anyone, [];
    PutBucketLogging: Bucket, ManageBucket, Anyone, [];
    GetBucketRequestPayment: Bucket, Read, Anyone, [];
    PutBucketRequestPayment: Bucket, ManageBucket, Anyone, [];
    GetIntelligentTieringConfiguration: Bucket, Read, Anyone, [];
    PutIntelligentTieringConfiguration: Bucket, ManageBucket, Anyone, [];
    GetInventoryConfiguration: Bucket, Read, Anyone, [];
    PutInventoryConfiguration: Bucket, ManageBucket, Anyone, [];
    GetMetricsConfiguration: Bucket, Read, Anyone, [];
    PutMetricsConfiguration: Bucket, ManageBucket, Anyone, [];
    ListObjectAnnotations: Object, Read, Anyone, [];
    DeleteObjectAnnotation: Object, Write, Anyone, [];
}

impl Permission {
    /// The permission with this name, such as `s3:GetObject`.
    pub fn find(name: &str) -> Option<Self> {
        let name = name.strip_prefix("s3:")?;
        let mut all = Self::ALL.iter().copied();
        all.find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// Its name in a policy, after `s3:`.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// What it applies to.
    pub const fn resource(self) -> ResourceType {
        self.row().resource
    }

    /// Decides which roles of access keys have it.
    pub const fn level(self) -> AccessLevel {
        self.row().level
    }

    /// Who a bucket's policy can give it to.
    pub const fn audience(self) -> Audience {
        self.row().audience
    }

    /// Whether a request for it can have the keys of this group, here or on AWS.
    pub fn has_keys(self, group: KeyGroup) -> bool {
        self.row().keys.contains(&group)
            || group == KeyGroup::CopySource && self.row().keys.contains(&KeyGroup::Attributes)
            || group == KeyGroup::ExistingTags && self.resource() == ResourceType::Object
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::names::{names_an_extended_action, resource_types};
    use crate::pattern::Template;

    #[test]
    fn policies_can_name_every_permission_for_its_resource() {
        for permission in Permission::ALL {
            let name = format!("s3:{}", permission.name()).to_ascii_lowercase();
            assert_eq!(Permission::find(&name), Some(*permission));
            let pattern = Template::parse(&name, false, true).unwrap();
            let types: Vec<_> = resource_types(pattern.parts()).collect();
            let is_extended = names_an_extended_action(pattern.parts());
            assert!(is_extended || types == [permission.resource()], "{name}");
        }
        assert_eq!(Permission::find("GetObject"), None);
        assert_eq!(Permission::find("s3:GetObjct"), None);
    }

    /// AWS's read-only policies, and most that people write, allow `s3:Get*` and `s3:List*`.
    #[test]
    fn get_and_list_name_exactly_what_reads() {
        for permission in Permission::ALL {
            let name = permission.name();
            let is_named = name.starts_with("Get") || name.starts_with("List");
            assert_eq!(is_named, permission.level() == AccessLevel::Read, "{name}");
        }
    }
}
