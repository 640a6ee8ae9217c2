//! Checks that some drives form one erasure set, and finds its buckets.

use crate::error::{at, damaged, ensure, unsupported};
use crate::{Drive, KmsKey};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufReader, ErrorKind, Read as _, Result};
use std::sync::Arc;

const FORMAT_FILE: &str = ".minio.sys/format.json";
const FORMAT_BYTES_MAX: u64 = 1 << 20;

/// At least half the drives of one erasure set, each of them once.
#[derive(Clone, Debug)]
pub struct Volume {
    /// The id that MinIO drew when it formatted the drives.
    pub deployment: String,
    /// How many drives the set has, absent ones included.
    pub width: usize,
    /// By their position in the set.
    pub(crate) drives: BTreeMap<usize, Arc<dyn Drive>>,
    pub(crate) kms: Option<KmsKey>,
}

/// What all drives of a set say alike.
#[derive(Clone, PartialEq)]
struct ErasureSet {
    deployment: String,
    members: Vec<Value>,
}

impl Volume {
    /// Reads each drive's `format.json`. A drive without one counts as absent. The order of `drives` does not matter.
    pub fn open(drives: Vec<Arc<dyn Drive>>, kms: Option<KmsKey>) -> Result<Self> {
        let mut first = None;
        let mut present = BTreeMap::new();
        for drive in drives {
            let place = format!("{drive:?}/{FORMAT_FILE}");
            let (set, position) = match read_format(&*drive) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                other => other.map_err(|error| at(&place, error))?,
            };
            if *first.get_or_insert_with(|| set.clone()) != set {
                return unsupported(format!("several pools or deployments: {place} differs"));
            }
            if let Some(twin) = present.insert(position, drive) {
                return Err(damaged(format!("{place}: {twin:?} is the same drive")));
            }
        }

        let set = first.ok_or_else(|| damaged(format!("no drive has {FORMAT_FILE}")))?;
        let found = present.len();
        let width = set.members.len();
        let why = format!("found only {found} of MinIO's {width} drives: mount and name them all");
        ensure(2 * found >= width, &why)?;
        let volume = Self {
            deployment: set.deployment,
            width,
            drives: present,
            kms,
        };
        // One pool's drives look complete, but hold only some of the keys.
        if width > 1 && volume.pools()? > 1 {
            return unsupported("a deployment with several pools");
        }
        Ok(volume)
    }

    /// How many of the set's drives are missing or unformatted.
    pub fn absent_drives(&self) -> usize {
        self.width - self.drives.len()
    }

    /// The buckets' names, in order. A folder that only stale drives hold is a deleted bucket.
    pub fn buckets(&self) -> Result<Vec<String>> {
        let mut votes = BTreeMap::<String, usize>::new();
        for drive in self.drives.values() {
            for entry in drive.list("").map_err(|it| at(format!("{drive:?}"), it))? {
                if entry.is_folder && !is_system_folder(&entry.name) {
                    *votes.entry(entry.name).or_default() += 1;
                }
            }
        }
        votes.retain(|_, count| 2 * *count >= self.width || self.may_be_majority(*count));
        Ok(votes.into_keys().collect())
    }

    /// Whether so many drives, together with the absent ones, could have acknowledged a write.
    pub(crate) fn may_be_majority(&self, drives: usize) -> bool {
        2 * (drives + self.absent_drives()) > self.width
    }
}

/// File systems and NAS systems keep folders such as `@eaDir`, `#recycle` and `$RECYCLE.BIN`. No bucket can have these names.
fn is_system_folder(name: &str) -> bool {
    name.starts_with(['.', '@', '#', '$'])
        || matches!(name, "lost+found" | "System Volume Information")
}

/// A drive's set, and its position in it.
fn read_format(drive: &dyn Drive) -> Result<(ErasureSet, usize)> {
    let file = BufReader::new(drive.open(FORMAT_FILE, 0)?.take(FORMAT_BYTES_MAX));
    let format: Value = serde_json::from_reader(file)?;
    let xl = &format["xl"];
    let kind = [&format["format"], &format["version"], &xl["version"]];
    let kind = kind.map(|it| it.as_str().unwrap_or("-"));
    if !matches!(kind, ["xl" | "xl-single", "1", "3"]) {
        return unsupported(format!("the format {}", kind.join("/")));
    }
    let Some([Value::Array(members)]) = xl["sets"].as_array().map(Vec::as_slice) else {
        return unsupported("a deployment with several erasure sets");
    };
    let position = members.iter().position(|it| *it == xl["this"]);
    let position = position.ok_or_else(|| damaged("the drive is not in its own set"))?;
    let set = ErasureSet {
        deployment: format["id"].as_str().unwrap_or_default().to_owned(),
        members: members.clone(),
    };
    Ok((set, position))
}
