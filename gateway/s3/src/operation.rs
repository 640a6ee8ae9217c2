//! The operations of S3, by AWS's names (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_Operations.html>).
//!
//! Each operation that Ringfort serves has a variant. Those that it recognises but does not support share the variant
//! `Unsupported`.

use super::configuration::Configuration;
use super::error::{ErrorCode, S3Error};
use super::replication::ReplicaOperation;
use super::settings::Setting;

macro_rules! operations {
    ($($name:ident)+) => {
        /// The S3 operation that a request asks for.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Operation {
            $(#[doc = concat!("AWS's `", stringify!($name), "`.")] $name,)+
            /// Reads a bucket setting.
            GetSetting(Setting),
            /// Replaces a bucket setting.
            PutSetting(Setting),
            /// Removes a bucket setting.
            DeleteSetting(Setting),
            /// A request from another Ringfort cluster that replicates into the bucket.
            Replica(ReplicaOperation),
            /// A read of a setting that Ringfort does not support.
            GetConfiguration(&'static Configuration),
            /// A write of a setting that Ringfort does not support. It succeeds only if it leaves the feature off.
            PutConfiguration(&'static Configuration),
            /// A removal of a setting that Ringfort does not support.
            DeleteConfiguration(&'static Configuration),
            /// A feature of S3 that Ringfort does not offer. The request gets a 501, and is never treated as a plain GET, PUT or
            /// DELETE.
            Unsupported {
                /// The name of the unsupported sub-resource or operation.
                name: &'static str,
            },
        }

        impl Operation {
            /// Every operation of S3 except those on unsupported settings and features.
            pub fn served() -> impl Iterator<Item = Self> {
                let of_setting = |&it| [Self::GetSetting(it), Self::PutSetting(it), Self::DeleteSetting(it)];
                [$(Self::$name),+].into_iter().chain(Setting::ALL.iter().flat_map(of_setting))
            }

            /// AWS's name, for logs and metrics.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                    Self::GetSetting(setting) => setting.spec().operations[0],
                    Self::PutSetting(setting) => setting.spec().operations[1],
                    Self::DeleteSetting(setting) => setting.spec().operations[2],
                    Self::Replica(operation) => operation.name(),
                    Self::GetConfiguration(configuration) => configuration.operation,
                    Self::PutConfiguration(configuration) => match configuration.put {
                        Some(name) => name,
                        None => configuration.sub_resource,
                    },
                    Self::DeleteConfiguration(configuration) => match configuration.delete {
                        Some(name) => name,
                        None => configuration.sub_resource,
                    },
                    Self::Unsupported { name } => name,
                }
            }
        }
    };
}

operations! {
    ListBuckets
    CreateBucket
    HeadBucket
    DeleteBucket
    GetBucketLocation
    GetBucketVersioning
    PutBucketVersioning
    GetBucketLifecycleConfiguration
    PutBucketLifecycleConfiguration
    DeleteBucketLifecycle
    GetBucketNotificationConfiguration
    PutBucketNotificationConfiguration
    GetObjectLockConfiguration
    PutObjectLockConfiguration
    GetBucketOwnershipControls
    PutBucketOwnershipControls
    DeleteBucketOwnershipControls
    GetBucketAcl
    PutBucketAcl
    GetBucketPolicy
    PutBucketPolicy
    DeleteBucketPolicy
    GetBucketPolicyStatus
    GetBucketTagging
    PutBucketTagging
    DeleteBucketTagging
    ListObjects
    ListObjectsV2
    ListObjectVersions
    DeleteObjects
    ListMultipartUploads
    ListenBucketNotification
    PutObject
    PostObject
    CopyObject
    GetObject
    HeadObject
    DeleteObject
    GetObjectAttributes
    GetObjectAcl
    PutObjectAcl
    GetObjectTagging
    PutObjectTagging
    DeleteObjectTagging
    GetObjectRetention
    PutObjectRetention
    GetObjectLegalHold
    PutObjectLegalHold
    RestoreObject
    CreateMultipartUpload
    UploadPart
    UploadPartCopy
    CompleteMultipartUpload
    AbortMultipartUpload
    ListParts
    GetPart
    ListTagsForResource
    TagResource
    UntagResource
}

impl Operation {
    /// Whether the operation changes what is stored.
    pub const fn is_write(self) -> bool {
        matches!(
            self,
            Self::CreateBucket
                | Self::DeleteBucket
                | Self::PutBucketAcl
                | Self::PutBucketOwnershipControls
                | Self::DeleteBucketOwnershipControls
                | Self::PutBucketVersioning
                | Self::PutBucketPolicy
                | Self::DeleteBucketPolicy
                | Self::PutObjectLockConfiguration
                | Self::PutObjectRetention
                | Self::PutObjectLegalHold
                | Self::RestoreObject
                | Self::PutObjectAcl
                | Self::PutBucketTagging
                | Self::DeleteBucketTagging
                | Self::TagResource
                | Self::UntagResource
                | Self::PutBucketLifecycleConfiguration
                | Self::DeleteBucketLifecycle
                | Self::PutBucketNotificationConfiguration
                | Self::PutObjectTagging
                | Self::DeleteObjectTagging
                | Self::DeleteObjects
                | Self::PutObject
                | Self::PostObject
                | Self::CopyObject
                | Self::DeleteObject
                | Self::CreateMultipartUpload
                | Self::UploadPart
                | Self::UploadPartCopy
                | Self::CompleteMultipartUpload
                | Self::AbortMultipartUpload
                | Self::PutSetting(_)
                | Self::DeleteSetting(_)
                | Self::Replica(_)
                | Self::PutConfiguration(_)
                | Self::DeleteConfiguration(_)
        )
    }

    /// Returns whether this is a client operation that adds, changes or removes object versions. Starting a multipart upload and
    /// uploading a part count too.
    pub const fn changes_versions(self) -> bool {
        self.describes_object()
            || matches!(
                self,
                Self::UploadPart
                    | Self::UploadPartCopy
                    | Self::CompleteMultipartUpload
                    | Self::DeleteObject
                    | Self::DeleteObjects
                    | Self::PutObjectAcl
                    | Self::PutObjectTagging
                    | Self::DeleteObjectTagging
                    | Self::PutObjectRetention
                    | Self::PutObjectLegalHold
            )
    }

    /// Returns whether the operation accepts the `versionId` parameter.
    pub const fn takes_version(self) -> bool {
        match self {
            Self::GetConfiguration(configuration)
            | Self::PutConfiguration(configuration)
            | Self::DeleteConfiguration(configuration) => {
                matches!(configuration.of, super::configuration::SettingScope::Object)
            }
            _ => matches!(
                self,
                Self::GetObject
                    | Self::HeadObject
                    | Self::DeleteObject
                    | Self::GetObjectAttributes
                    | Self::GetObjectAcl
                    | Self::PutObjectAcl
                    | Self::GetObjectTagging
                    | Self::PutObjectTagging
                    | Self::DeleteObjectTagging
                    | Self::GetObjectRetention
                    | Self::PutObjectRetention
                    | Self::GetObjectLegalHold
                    | Self::PutObjectLegalHold
                    | Self::RestoreObject
            ),
        }
    }

    /// Whether the request's headers describe a new object: its ACL, tags, lock and storage class.
    pub const fn describes_object(self) -> bool {
        matches!(
            self,
            Self::PutObject | Self::PostObject | Self::CopyObject | Self::CreateMultipartUpload
        )
    }

    /// Returns whether the operation acts on an existing multipart upload, for example by adding parts, listing them or
    /// completing it.
    pub const fn continues_upload(self) -> bool {
        matches!(
            self,
            Self::UploadPart
                | Self::UploadPartCopy
                | Self::CompleteMultipartUpload
                | Self::AbortMultipartUpload
                | Self::ListParts
        )
    }

    /// Returns whether the operation refuses anonymous requests, whatever policies and ACLs allow.
    ///
    /// Multipart uploads need a signature because their parts use space that object listings do not show. Copy requests need one
    /// because they let a client fill space without sending the bytes.
    pub const fn needs_signature(self) -> bool {
        matches!(
            self,
            Self::CreateBucket
                | Self::CopyObject
                | Self::CreateMultipartUpload
                | Self::UploadPart
                | Self::UploadPartCopy
                | Self::CompleteMultipartUpload
                | Self::ListTagsForResource
                | Self::TagResource
                | Self::UntagResource
                | Self::Replica(_)
                | Self::Unsupported { .. }
        )
    }

    /// Returns whether the operation copies from a source object.
    pub const fn is_copy(self) -> bool {
        matches!(self, Self::CopyObject | Self::UploadPartCopy)
    }

    /// Whether the request's body is the object's or the part's bytes.
    pub const fn streams_body(self) -> bool {
        matches!(self, Self::PutObject | Self::UploadPart)
    }

    /// Returns the size limit for a request body that the operation reads into memory. Returns 0 if it has no body, or streams
    /// it.
    pub const fn document_bytes_max(self) -> usize {
        match self {
            Self::CompleteMultipartUpload => super::xml::COMPLETE_BYTES_MAX,
            Self::DeleteObjects => super::xml::DELETE_BYTES_MAX,
            Self::PutBucketLifecycleConfiguration | Self::PutSetting(Setting::Replication) => {
                super::xml::RULES_BYTES_MAX
            }
            Self::PutBucketNotificationConfiguration
            | Self::PutSetting(Setting::Cors | Setting::Website) => super::xml::SETTING_BYTES_MAX,
            Self::CreateBucket
            | Self::PutBucketAcl
            | Self::PutBucketOwnershipControls
            | Self::PutBucketVersioning
            | Self::PutBucketPolicy
            | Self::PutObjectLockConfiguration
            | Self::PutObjectRetention
            | Self::PutObjectLegalHold
            | Self::PutObjectAcl
            | Self::PutBucketTagging
            | Self::PutObjectTagging
            | Self::RestoreObject
            | Self::TagResource
            | Self::PutSetting(_)
            | Self::PutConfiguration(_) => super::xml::OTHER_BYTES_MAX,
            _ => 0,
        }
    }

    /// Returns 501 for an unsupported operation, and `Ok` for any other.
    pub fn require_supported(self) -> Result<(), S3Error> {
        match self {
            Self::Unsupported { name } => Err(not_implemented(name)),
            _ => Ok(()),
        }
    }
}

/// `NotImplemented`, naming the header, query parameter or element that asks for the missing feature.
pub(super) fn not_implemented(name: impl Into<String>) -> S3Error {
    let code = ErrorCode::NotImplemented;
    let name = name.into();
    let message = format!("{} Ringfort does not support {name} here.", code.message());
    S3Error::with_message(code, message).with_extra("Header", name)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_offered_answers_501() {
        let error = Operation::Unsupported { name: "torrent" }
            .require_supported()
            .unwrap_err();
        assert_eq!(
            (error.status(), error.code),
            (501, ErrorCode::NotImplemented)
        );
        assert!(Operation::GetObject.require_supported().is_ok());
        assert_eq!(Operation::ListObjectsV2.name(), "ListObjectsV2");
    }
}
