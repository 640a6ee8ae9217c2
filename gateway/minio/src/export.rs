//! Reads the archives of `mc admin cluster iam export` and `mc admin cluster bucket export`.
//!
//! Files are found by the end of their path, so an archive may have been unpacked and packed again. An incomplete one is refused:
//! the missing file may have held a denial.

use crate::bucket::{BucketDocuments, QUOTA};
use ringfort_catalog::dn_key;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{Cursor, Read as _};
use zip::ZipArchive;

/// The largest export, packed or unpacked.
pub const EXPORT_BYTES_MAX: usize = 64 << 20;
/// Where MinIO serves its IAM export.
pub const IAM_EXPORT_PATH: &str = "/minio/admin/v3/export-iam";
/// Where MinIO serves its bucket export.
pub const BUCKET_EXPORT_PATH: &str = "/minio/admin/v3/export-bucket-metadata";

/// Why an export cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the export {why}: give the file that `mc admin cluster {kind} export ALIAS` writes")]
pub struct ExportError {
    kind: &'static str,
    why: String,
}

/// MinIO's identities by name, with their secrets.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("IamExport {{ .. }}")]
pub struct IamExport {
    pub(crate) policies: BTreeMap<String, Value>,
    pub(crate) users: BTreeMap<String, User>,
    pub(crate) groups: BTreeMap<String, Group>,
    pub(crate) service_accounts: BTreeMap<String, ServiceAccount>,
    pub(crate) user_policies: BTreeMap<String, Mapping>,
    pub(crate) group_policies: BTreeMap<String, Mapping>,
    /// The policies of people who sign in through LDAP or OpenID Connect.
    pub(crate) external_policies: BTreeMap<String, Mapping>,
    /// Whether a document that could not be read may have limited such people.
    pub(crate) may_lack_denials: bool,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct User {
    #[serde(default)]
    pub(crate) secret_key: String,
    pub(crate) status: Status,
}

#[derive(Clone, Deserialize)]
pub(crate) struct Group {
    pub(crate) status: Status,
    pub(crate) members: Option<Vec<String>>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServiceAccount {
    #[serde(alias = "parentUser")]
    pub(crate) parent: String,
    pub(crate) secret_key: String,
    pub(crate) status: Status,
    pub(crate) groups: Option<Vec<String>>,
    #[serde(default)]
    pub(crate) claims: Value,
    #[serde(default)]
    pub(crate) session_policy: Value,
    pub(crate) expiration: Option<String>,
    pub(crate) name: Option<String>,
    pub(crate) description: Option<String>,
    /// The description, as releases before 2023 call it.
    pub(crate) comment: Option<String>,
}

impl ServiceAccount {
    /// Whether its parent signs in through LDAP or OpenID Connect.
    pub(crate) fn is_external(&self) -> bool {
        ["ldapUser", "sub", "roleArn"]
            .iter()
            .any(|claim| self.claims.get(claim).is_some())
    }

    pub(crate) fn is_of_directory(&self) -> bool {
        self.claims["ldapUser"].is_string() && dn_key(&self.parent).is_some()
    }

    /// Whether its parent has signed in through OpenID Connect, with a token that names policies.
    pub(crate) fn is_of_policy_claim(&self) -> bool {
        let has = |claim| self.claims.get(claim).is_some();
        has("iss") && has("sub") && !has("roleArn") && !has("ldapUser")
    }
}

#[derive(Clone, Deserialize)]
pub(crate) struct Status(pub(crate) String);

impl Status {
    pub(crate) fn is_enabled(&self) -> bool {
        matches!(self.0.as_str(), "enabled" | "on")
    }
}

/// The policies of a user or a group.
#[derive(Clone, Deserialize)]
pub(crate) struct Mapping {
    policy: String,
}

impl Mapping {
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.policy
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty())
    }
}

impl IamExport {
    /// Reads the archive.
    ///
    /// # Errors
    /// If it is damaged, incomplete, too large or another kind of file.
    pub fn read(zip: &[u8]) -> Result<Self, ExportError> {
        let read = |files: Vec<File>| {
            const EXTERNAL: &str = "stsuser_mappings.json";
            let has_external = files.iter().any(|file| file.name == EXTERNAL);
            Ok(Self {
                policies: table(&files, "policies.json")?,
                users: table(&files, "users.json")?,
                groups: table(&files, "groups.json")?,
                service_accounts: table(&files, "svcaccts.json")?,
                user_policies: table(&files, "user_mappings.json")?,
                group_policies: table(&files, "group_mappings.json")?,
                external_policies: if has_external {
                    table(&files, EXTERNAL)?
                } else {
                    BTreeMap::new()
                },
                may_lack_denials: false,
            })
        };
        unpack(zip)
            .and_then(read)
            .map_err(|why| ExportError { kind: "iam", why })
    }
}

/// What MinIO knows about its buckets, but does not tell through S3.
#[derive(Clone, Debug)]
pub struct BucketExport {
    quotas: BTreeMap<String, Vec<u8>>,
}

impl BucketExport {
    /// Reads the archive.
    ///
    /// # Errors
    /// If it is damaged, too large or another kind of file.
    pub fn read(zip: &[u8]) -> Result<Self, ExportError> {
        let refusal = |why| ExportError {
            kind: "bucket",
            why,
        };
        let files = unpack(zip).map_err(refusal)?;
        let has_files = !files.is_empty();
        let mut quotas = BTreeMap::new();
        for file in files
            .into_iter()
            .filter(|file| file.name == "quota.json" && !file.folder.is_empty())
        {
            if quotas.insert(file.folder.clone(), file.content).is_some() {
                return Err(refusal(format!("has the bucket {:?} twice", file.folder)));
            }
        }
        if has_files && quotas.is_empty() {
            return Err(refusal("has no BUCKET/quota.json".to_owned()));
        }
        Ok(Self { quotas })
    }

    /// Adds the bucket's quota to the settings that the source itself has returned.
    pub fn add_to(&self, bucket: &str, documents: &mut BucketDocuments) {
        if let Some(quota) = self.quotas.get(bucket) {
            documents.insert(QUOTA.to_owned(), quota.clone());
        }
    }
}

struct File {
    /// The innermost folder.
    folder: String,
    name: String,
    content: Vec<u8>,
}

fn unpack(zip: &[u8]) -> Result<Vec<File>, String> {
    let too_large = || format!("has more than {} MiB", EXPORT_BYTES_MAX >> 20);
    if zip.len() > EXPORT_BYTES_MAX {
        return Err(too_large());
    }
    let damaged = |error: &dyn fmt::Display| format!("is not a readable zip file ({error})");
    let mut archive = ZipArchive::new(Cursor::new(zip)).map_err(|error| damaged(&error))?;
    let (mut files, mut bytes_left) = (Vec::new(), EXPORT_BYTES_MAX);
    for index in 0..archive.len() {
        let entry = archive.by_index(index).map_err(|error| damaged(&error))?;
        let path = String::from_utf8_lossy(entry.name_raw()).into_owned();
        let mut names = path.rsplit(['/', '\\']).map(str::to_owned);
        // The sizes that an archive states are not to be trusted.
        let mut content = Vec::new();
        entry
            .take(bytes_left as u64 + 1)
            .read_to_end(&mut content)
            .map_err(|error| damaged(&error))?;
        bytes_left = bytes_left
            .checked_sub(content.len())
            .ok_or_else(too_large)?;
        files.push(File {
            name: names.next().unwrap_or_default(),
            folder: names.next().unwrap_or_default(),
            content: content
                .strip_prefix("\u{feff}".as_bytes())
                .map(<[u8]>::to_vec)
                .unwrap_or(content),
        });
    }
    Ok(files)
}

fn table<T: DeserializeOwned>(files: &[File], name: &str) -> Result<BTreeMap<String, T>, String> {
    let mut found = files.iter().filter(|file| file.name == name);
    let file = found.next().ok_or_else(|| format!("has no {name}"))?;
    if found.next().is_some() {
        return Err(format!("has {name} twice"));
    }
    // The parser's own message may quote a secret.
    serde_json::from_slice(&file.content)
        .map(Option::unwrap_or_default)
        .map_err(|error| {
            format!(
                "has a malformed {name} (line {}, column {})",
                error.line(),
                error.column()
            )
        })
}
