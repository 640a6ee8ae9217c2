//! Four drives that a real MinIO has filled, held in memory, and the answers that it gave for them.

use super::commands::repeat;
use crate::clients::client::{Client, Request};
use crate::clients::document::Element;
use crate::whole::cluster::Cluster;
use flate2::read::GzDecoder;
use http::Method;
use parking_lot::Mutex;
use ringfort_admin_api::import::ImportAmount;
use ringfort_import::VolumeImport;
use ringfort_kms::{KeyName, Source};
use ringfort_minio_volume::{DirEntry, Drive, KmsKey, Volume};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Cursor, ErrorKind, Read};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::oneshot;

const ARCHIVE: &[u8] = include_bytes!("../../../../../gateway/minio-volume/fixtures/set.tar.gz");
const KMS_KEY: &str = "test:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";

/// One drive.
#[derive(Default)]
pub struct MemoryDrive {
    /// Its files by path.
    pub files: Mutex<BTreeMap<String, Vec<u8>>>,
    /// Paths that begin with this cannot be read.
    pub forbidden: Mutex<Option<&'static str>>,
}

/// Errors name a drive this way.
impl fmt::Debug for MemoryDrive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("drive")
    }
}

impl MemoryDrive {
    fn check_allowed(&self, path: &str) -> io::Result<()> {
        match *self.forbidden.lock() {
            Some(prefix) if path.starts_with(prefix) => Err(ErrorKind::PermissionDenied.into()),
            _ => Ok(()),
        }
    }
}

impl Drive for MemoryDrive {
    fn list(&self, folder: &str) -> io::Result<Vec<DirEntry>> {
        let prefix: String = folder
            .split_terminator('/')
            .flat_map(|it| [it, "/"])
            .collect();
        self.check_allowed(&prefix)?;
        let mut entries = BTreeMap::new();
        for path in self.files.lock().keys() {
            if let Some(rest) = path.strip_prefix(&prefix) {
                let name = rest.split('/').next().unwrap_or_default();
                entries.insert(name.to_owned(), name != rest);
            }
        }
        if entries.is_empty() {
            return Err(ErrorKind::NotFound.into());
        }
        let entries = entries.into_iter();
        Ok(entries
            .map(|(name, is_folder)| DirEntry { name, is_folder })
            .collect())
    }

    fn open(&self, file: &str, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        self.check_allowed(file)?;
        let bytes = self.files.lock().get(file).cloned();
        let mut reader = Cursor::new(bytes.ok_or(ErrorKind::NotFound)?);
        reader.set_position(offset);
        Ok(Box::new(reader))
    }
}

/// What a store has answered for a version.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct RecordedVersion {
    bucket: String,
    key: String,
    id: String,
    is_marker: bool,
    etag: String,
    sha256: String,
    modified_s: u64,
}

/// The volume, and how the operator starts its import.
pub struct RecordedVolume {
    /// The drives, with a code of 2+2.
    pub drives: [Arc<MemoryDrive>; 4],
    /// `MINIO_KMS_SECRET_KEY`.
    pub kms_key: Option<&'static str>,
    /// The operator's consent codes.
    pub consent: String,
    /// If set, the import continues the pass that began with this value.
    pub attempt_ms: Option<u64>,
    answers: Vec<RecordedVersion>,
}

impl RecordedVolume {
    /// All of it.
    #[must_use]
    pub fn whole() -> Self {
        Self::unpack().expect("the fixture is intact")
    }

    /// Without the bodies of several megabytes.
    #[must_use]
    pub fn small() -> Self {
        let mut volume = Self::whole();
        for folder in ["bodies/large/", "bodies/parts.txt/", "sealed/parts.txt/"] {
            volume.delete(folder);
        }
        volume
    }

    fn unpack() -> io::Result<Self> {
        let mut volume = Self {
            drives: Default::default(),
            kms_key: Some(KMS_KEY),
            consent: String::new(),
            attempt_ms: None,
            answers: Vec::new(),
        };
        for entry in tar::Archive::new(GzDecoder::new(ARCHIVE)).entries()? {
            let mut entry = entry?;
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            match entry.path()?.to_string_lossy().split_once('/') {
                Some((drive, path)) => {
                    let drive: usize = drive.parse().map_err(io::Error::other)?;
                    volume.drives[drive]
                        .files
                        .lock()
                        .insert(path.to_owned(), bytes);
                }
                None => volume.answers = serde_json::from_slice(&bytes)?,
            }
        }
        Ok(volume)
    }

    /// MinIO deletes the buckets or keys whose folders begin with this path.
    pub fn delete(&mut self, folder: &str) {
        for drive in &self.drives {
            drive
                .files
                .lock()
                .retain(|path, _| !path.starts_with(folder));
        }
        self.expect_missing(folder);
    }

    /// The keys in this folder must not arrive.
    pub fn expect_missing(&mut self, folder: &str) {
        self.answers
            .retain(|it| !format!("{}/{}/", it.bucket, it.key).starts_with(folder));
    }

    /// Creates the key that the objects with SSE-KMS name. A key file, which some seeds have, lacks a line for it.
    pub async fn create_key(cluster: &Cluster) -> Result<(), String> {
        let gateway = cluster.gateways.running(0).ok_or("no gateway runs")?;
        let name = KeyName::parse("test").map_err(|error| error.to_string())?;
        let kms = gateway.catalog().kms();
        let created = kms.create(&name, Some(Source::BuiltIn)).await;
        created.map(drop).map_err(|error| error.to_string())
    }

    /// The import, in the process of the first gateway.
    pub fn import(&self, cluster: &Cluster) -> Result<VolumeImport, String> {
        let gateway = cluster.gateways.running(0).ok_or("no gateway runs")?;
        let drives = self
            .drives
            .iter()
            .map(|it| Arc::clone(it) as Arc<dyn Drive>);
        let key = self.kms_key.map(KmsKey::parse).transpose();
        let volume = key.and_then(|key| Volume::open(drives.collect(), key));
        Ok(VolumeImport {
            objects: gateway.objects().clone(),
            people: Arc::clone(&gateway.identities().people),
            volume: volume.map_err(|error| error.to_string())?,
            root_user: "root-user".to_owned(),
            is_silo: false,
            total: ImportAmount::default(),
            consent: self.consent.clone(),
            attempt_ms: self.attempt_ms,
        })
    }

    /// Copies the volume and opens its buckets, in a task that dies with the first gateway. Returns any consent that is missing.
    pub async fn take_over(&self, cluster: &Cluster) -> Result<Option<String>, String> {
        let import = self.import(cluster)?;
        let work = async move {
            match import.copy().await?.missing_consent {
                None => import.open().await.map(|()| None),
                missing => Ok(missing),
            }
        };
        let (sender, outcome) = oneshot::channel();
        if let Some((process, _)) = &mut cluster.gateways.0[0].lock().running {
            process.spawn(async { drop(sender.send(work.await)) });
        }
        let outcome = outcome.await.map_err(|_| "the process has died")?;
        outcome.map_err(|error| error.to_string())
    }

    /// Checks that the buckets have exactly the versions that MinIO served, in the same order.
    pub async fn compare(&self, cluster: &Cluster) -> Result<(), String> {
        let mut client = Client::new(&cluster.clients(1), Duration::from_secs(60));
        for wanted in self
            .answers
            .chunk_by(|one, other| one.bucket == other.bucket)
        {
            let found = repeat(async || read_bucket(&mut client, &wanted[0].bucket).await).await?;
            if found != wanted {
                return Err(format!("MinIO had {wanted:?}, but the copy has {found:?}"));
            }
        }
        Ok(())
    }
}

/// Whether MinIO has served exactly these bytes with this ETag. Unlike the clients' bodies, the volume's do not name themselves.
pub(crate) fn minio_has_served(etag: &str, body: &[u8]) -> bool {
    static ANSWERS: LazyLock<Vec<RecordedVersion>> =
        LazyLock::new(|| RecordedVolume::whole().answers);
    let sha256 = hex::encode(Sha256::digest(body));
    ANSWERS
        .iter()
        .any(|it| it.etag == etag.trim_matches('"') && it.sha256 == sha256)
}

async fn read_bucket(client: &mut Client, bucket: &str) -> Result<Vec<RecordedVersion>, String> {
    let path = format!("/{bucket}");
    let request = Request {
        query: &[("encoding-type", "url"), ("versions", "")],
        ..Request::new(Method::GET, &path)
    };
    let listing = Element::parse(&client.insist(request).await?.body)?;
    let mut versions = Vec::new();
    for listed in listing
        .children
        .iter()
        .filter(|it| it.child("Key").is_some())
    {
        let key = listed.text_of("Key").replace('+', " ");
        let mut version = RecordedVersion {
            bucket: bucket.to_owned(),
            key: percent_encoding::percent_decode_str(&key)
                .decode_utf8_lossy()
                .into(),
            id: listed.text_of("VersionId").to_owned(),
            is_marker: listed.name == "DeleteMarker",
            etag: listed.text_of("ETag").replace('"', ""),
            ..RecordedVersion::default()
        };
        if !version.is_marker {
            let path = format!("/{bucket}/{}", version.key);
            let request = Request {
                query: &[("versionId", &version.id)],
                ..Request::new(Method::GET, &path)
            };
            let answer = client.insist(request).await?;
            let date =
                httpdate::parse_http_date(answer.header("last-modified").unwrap_or_default());
            let age = date.ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
            version.modified_s = age.unwrap_or_default().as_secs();
            version.sha256 = hex::encode(Sha256::digest(&answer.body));
        }
        versions.push(version);
    }
    Ok(versions)
}
