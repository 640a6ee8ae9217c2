//! The table of bucket settings that are one XML document each, with a Get, a Put and a Delete operation.
//!
//! Each entry of the table defines a setting's routing, permissions, handlers and storage. Backups copy the stored bytes, and
//! loading a backup validates them against this table. Settings that depend on each other, such as versioning and object lock,
//! have handlers of their own.

use crate::cors::Cors;
use crate::encryption::BucketEncryption;
use crate::error::{ErrorCode, S3Error};
use crate::public_access_block::PublicAccessBlock;
use crate::replication::Replication;
use crate::switched_off::SwitchedOff;
use crate::website::Website;
use crate::xml;
use ringfort_policy::Permission;
use ringfort_types::extensions::{Extension, Extensions, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::DecodeError;
use std::sync::Arc;

/// How S3 names a setting, and where it is stored.
#[derive(Debug)]
pub struct SettingSpec {
    /// The identifier under which this setting is stored in the bucket's metadata.
    pub tag: ExtensionTag,
    /// The query parameter that selects the setting.
    pub sub_resource: &'static str,
    /// The `ResourceType` in a `MethodNotAllowed` error.
    pub resource_type: &'static str,
    /// AWS's names for the setting's Get, Put and Delete operations.
    pub operations: [&'static str; 3],
    /// The policy actions that the Get, Put and Delete operations need.
    pub actions: [Permission; 3],
    /// Whether the setting controls access. If so, a change needs an administrator's key, and is written to the audit log.
    pub controls_access: bool,
    /// The error that a Get returns if the setting is not set.
    pub missing: ErrorCode,
}

/// A bucket setting that was parsed and validated, and is ready to be stored.
#[derive(Debug)]
pub struct ParsedSetting {
    /// The bytes to store.
    pub encoded: Vec<u8>,
    /// A short description of the setting's new value, for the audit log.
    pub summary: Option<String>,
}

macro_rules! bucket_settings {
    ($($field:ident: $name:ident {
        read: $read:expr, write: $write:expr, $(summarize: $summarize:expr,)? spec: $spec:expr,
    })+) => {
        /// A bucket setting that consists of one XML document.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Setting {
            $(#[doc = concat!("See [`", stringify!($name), "`].")] $name,)+
        }

        /// The decoded settings of one bucket.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct BucketSettings {
            $(#[doc = "`None` if it is not set."] pub $field: Option<Arc<$name>>,)+
            /// The unsupported features that a client has explicitly disabled.
            pub switched_off: SwitchedOff,
        }

        impl Setting {
            /// Every setting.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// Returns how S3 names this setting, and where it is stored.
            pub const fn spec(self) -> &'static SettingSpec {
                match self {
                    $(Self::$name => &$spec,)+
                }
            }

            /// Parses and validates the XML body of a request that writes this setting.
            ///
            /// # Errors
            /// S3's error if the document is invalid.
            pub fn parse(self, document: &[u8]) -> Result<ParsedSetting, S3Error> {
                match self {
                    $(Self::$name => $read(document).map(|value: $name| ParsedSetting {
                        encoded: encode(&value),
                        summary: None$(.or(Some($summarize(&value))))?,
                    }),)+
                }
            }
        }

        #[cfg(test)]
        ringfort_pins::pin!(
            "bucket-settings",
            extensions: [$(Extension::<$name>::new(Setting::$name.spec().tag)),+],
        );

        impl BucketSettings {
            /// Decodes the settings from `extensions`, the tagged entries in a bucket's stored metadata.
            ///
            /// # Errors
            /// The setting that cannot be decoded, and why.
            pub fn decode(extensions: &Extensions) -> Result<Self, (Setting, DecodeError)> {
                let mut settings = Self {
                    $($field: extensions
                        .get(Extension::new(Setting::$name.spec().tag))
                        .map_err(|error| (Setting::$name, error))?
                        .map(Arc::new),)+
                    switched_off: SwitchedOff::decode(extensions),
                };
                if let Some(rules) = &mut settings.replication {
                    let decoded = Arc::make_mut(rules).decode_disabled(extensions);
                    decoded.map_err(|error| (Setting::Replication, error))?;
                }
                Ok(settings)
            }

            /// Returns the setting as the XML that its Get operation responds with, or `None` if it is not set.
            pub fn document(&self, setting: Setting) -> Option<String> {
                match setting {
                    $(Setting::$name => self.$field.as_deref().map($write),)+
                }
            }
        }
    };
}

bucket_settings! {
    cors: Cors {
        read: xml::cors::read_cors,
        write: xml::cors::write_cors,
        spec: SettingSpec {
            tag: ExtensionTag::CORS,
            sub_resource: "cors",
            resource_type: "CORS",
            operations: ["GetBucketCors", "PutBucketCors", "DeleteBucketCors"],
            actions: [Permission::GetBucketCORS, Permission::PutBucketCORS, Permission::PutBucketCORS],
            controls_access: false,
            missing: ErrorCode::NoSuchCORSConfiguration,
        },
    }
    website: Website {
        read: xml::website::read_website,
        write: xml::website::write_website,
        spec: SettingSpec {
            tag: ExtensionTag::WEBSITE,
            sub_resource: "website",
            resource_type: "WEBSITE",
            operations: ["GetBucketWebsite", "PutBucketWebsite", "DeleteBucketWebsite"],
            actions: [Permission::GetBucketWebsite, Permission::PutBucketWebsite, Permission::DeleteBucketWebsite],
            controls_access: false,
            missing: ErrorCode::NoSuchWebsiteConfiguration,
        },
    }
    encryption: BucketEncryption {
        read: xml::encryption::read_encryption,
        write: xml::encryption::write_encryption,
        summarize: xml::encryption::summarize,
        spec: SettingSpec {
            tag: ExtensionTag::BUCKET_ENCRYPTION,
            sub_resource: "encryption",
            resource_type: "ENCRYPTION",
            operations: ["GetBucketEncryption", "PutBucketEncryption", "DeleteBucketEncryption"],
            actions: [Permission::GetEncryptionConfiguration, Permission::PutEncryptionConfiguration, Permission::PutEncryptionConfiguration],
            controls_access: true,
            missing: ErrorCode::ServerSideEncryptionConfigurationNotFoundError,
        },
    }
    replication: Replication {
        read: xml::replication::read_replication,
        write: xml::replication::write_replication,
        spec: SettingSpec {
            tag: ExtensionTag::REPLICATION,
            sub_resource: "replication",
            resource_type: "REPLICATION",
            operations: ["GetBucketReplication", "PutBucketReplication", "DeleteBucketReplication"],
            actions: [Permission::GetReplicationConfiguration, Permission::PutReplicationConfiguration, Permission::PutReplicationConfiguration],
            controls_access: true,
            missing: ErrorCode::ReplicationConfigurationNotFoundError,
        },
    }
    access_block: PublicAccessBlock {
        read: xml::public_access_block::read_public_access_block,
        write: xml::public_access_block::write_public_access_block,
        summarize: xml::public_access_block::blocked,
        spec: SettingSpec {
            tag: ExtensionTag::PUBLIC_ACCESS_BLOCK,
            sub_resource: "publicAccessBlock",
            resource_type: "PUBLIC_ACCESS_BLOCK",
            operations: ["GetPublicAccessBlock", "PutPublicAccessBlock", "DeletePublicAccessBlock"],
            actions: [Permission::GetBucketPublicAccessBlock, Permission::PutBucketPublicAccessBlock, Permission::PutBucketPublicAccessBlock],
            controls_access: true,
            missing: ErrorCode::NoSuchPublicAccessBlockConfiguration,
        },
    }
}

impl Setting {
    /// The setting that a query parameter selects.
    pub fn find(sub_resource: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|setting| setting.spec().sub_resource == sub_resource)
    }
}
