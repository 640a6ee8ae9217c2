//! The lines of `report.jsonl`: every version with its metadata, everything that is missing, and a summary at the end.

use ringfort_ring::register::lock::Mode;
use ringfort_s3::headers::metadata_text;
use ringfort_types::manifest::ObjectHead;
use ringfort_types::{labels, locks};
use serde::Serialize;
use std::collections::BTreeMap;

/// The report's name in the target folder. It exists only once a run has ended.
pub const FILE_NAME: &str = "report.jsonl";

/// One line.
#[derive(Clone, Debug, Serialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum Line {
    /// Disks are missing, and with them keys that nothing names.
    Partitions { missing: u64, of: u32 },
    /// Most replicas of some partitions are missing, so their files may be out of date.
    Minority { partitions: u64, of: u32 },
    /// A place on a disk that cannot be read.
    Damage(Damage),
    /// A bucket. One without a name has lost its record, or was deleted with its objects.
    Bucket { id: String, name: Option<String> },
    /// A record of the catalog, such as a bucket or an access key, without an intact copy. Only a check looks for these.
    LostRecord { name: String },
    /// The record of the master key, which seals all access keys, if that key is not at hand. Only a check looks for this.
    LockedRecord { name: String, reason: String },
    /// A version.
    Object(Box<Object>),
    /// The last line.
    Summary(Summary),
}

/// A place on a disk that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Damage {
    pub disk: String,
    pub file: String,
    /// `None` if it concerns the whole file.
    pub offset: Option<u64>,
    pub reason: String,
}

/// What became of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, strum::IntoStaticStr)]
#[serde(into = "&'static str")]
#[strum(serialize_all = "kebab-case")]
pub enum Status {
    /// Its file is complete.
    Written,
    /// A check has verified its body.
    Intact,
    /// Its body was not asked for.
    Listed,
    /// It has no body.
    DeleteMarker,
    /// Its bytes are right, but it may have been replaced or deleted.
    Uncertain,
    /// Its record or a part of its body is on none of these disks.
    Lost,
    /// Its encryption key is not at hand.
    Locked,
    /// Its body is in another store.
    Tiered,
    /// The target folder does not take its file.
    Blocked,
}

/// A version, and what became of it.
#[derive(Clone, Debug, Serialize)]
pub struct Object {
    /// The bucket's name, or else its id.
    pub bucket: String,
    pub key: String,
    /// `None` if its record is lost, like `modified_ms`.
    pub version_id: Option<String>,
    pub is_latest: bool,
    pub status: Status,
    /// Why it is missing or uncertain.
    pub reason: Option<String>,
    /// Its file, relative to the target folder.
    pub path: Option<String>,
    pub modified_ms: Option<u64>,
    #[serde(flatten)]
    pub head: Option<Head>,
}

/// What a file cannot hold of an object.
#[derive(Clone, Debug, Serialize)]
pub struct Head {
    pub size: u64,
    pub etag: String,
    pub headers: BTreeMap<String, String>,
    pub metadata: BTreeMap<String, String>,
    pub tags: BTreeMap<String, String>,
    pub storage_class: String,
    pub retention_mode: Option<&'static str>,
    pub retain_until_ms: Option<u64>,
    pub legal_hold: Option<bool>,
}

impl From<&ObjectHead> for Head {
    fn from(head: &ObjectHead) -> Self {
        let lock = locks::lock(&head.extensions);
        let metadata = head.metadata.iter();
        let metadata = metadata.map(|(name, value)| (name.clone(), metadata_text(value)));
        Self {
            size: head.size,
            etag: head.etag.clone(),
            headers: head.headers.iter().cloned().collect(),
            metadata: metadata.collect(),
            tags: labels::tags(&head.extensions).into_iter().collect(),
            storage_class: labels::storage_class(&head.extensions)
                .unwrap_or("STANDARD")
                .to_owned(),
            retention_mode: lock.retention.map(|it| match it.mode {
                Mode::Governance => "GOVERNANCE",
                Mode::Compliance => "COMPLIANCE",
            }),
            retain_until_ms: lock.retention.map(|it| it.until_ms),
            legal_hold: lock.legal_hold,
        }
    }
}

/// The counts of a report's lines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Whether nothing is missing, damaged or in doubt.
    pub is_complete: bool,
    /// The versions that were written, verified or listed.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
    pub uncertain: u64,
    pub lost: u64,
    pub locked: u64,
    pub tiered: u64,
    pub blocked: u64,
    pub damaged_places: u64,
    pub missing_partitions: u64,
    pub minority_partitions: u64,
    pub unnamed_buckets: u64,
    /// The fewest replicas that any partition has on these disks. Only a majority is sure to have every write.
    pub replicas_min: usize,
}

impl Summary {
    pub(crate) fn count(&mut self, line: &Line) {
        let (gaps, added) = match line {
            Line::Partitions { missing, .. } => (&mut self.missing_partitions, *missing),
            Line::Minority { partitions, .. } => (&mut self.minority_partitions, *partitions),
            Line::LostRecord { .. } => (&mut self.lost, 1),
            Line::LockedRecord { .. } => (&mut self.locked, 1),
            Line::Damage(_) => (&mut self.damaged_places, 1),
            Line::Bucket { name: None, .. } => (&mut self.unnamed_buckets, 1),
            Line::Bucket { .. } | Line::Summary(_) => return,
            Line::Object(object) => match object.status {
                Status::Written | Status::Intact | Status::Listed => {
                    self.objects += 1;
                    self.bytes += object.head.as_ref().map_or(0, |it| it.size);
                    return;
                }
                Status::DeleteMarker => return,
                Status::Uncertain => (&mut self.uncertain, 1),
                Status::Lost => (&mut self.lost, 1),
                Status::Locked => (&mut self.locked, 1),
                Status::Tiered => (&mut self.tiered, 1),
                Status::Blocked => (&mut self.blocked, 1),
            },
        };
        *gaps += added;
        self.is_complete = false;
    }
}
