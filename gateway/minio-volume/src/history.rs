//! Decides which versions a key has, from what each drive says.

use crate::error::{at, damaged};
use crate::shards::Shard;
use crate::xl_meta::{self, Entry, Layout};
use crate::{Drive, Volume, encryption};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Result};
use std::sync::Arc;

/// Stands for a key's final slash in its folder's name.
pub(crate) const FINAL_SLASH: &str = "__XLDIR__";

/// What the volume holds under one key.
#[derive(Debug)]
pub struct History {
    pub key: String,
    /// Newest first.
    pub versions: Result<Vec<Version>>,
    /// How many further versions lie on too few drives: a stale drive missed their deletion, or their write failed.
    pub leftovers: usize,
}

/// A version on which enough drives agree. It holds no part of the body.
#[derive(Clone, Debug)]
pub struct Version {
    /// A UUID, or `null`.
    pub id: String,
    pub modified_ns: i64,
    pub is_marker: bool,
    /// As clients see it.
    pub size: u64,
    pub parts: Vec<Part>,
    /// Headers, tags and locks, with names in lower case.
    pub metadata: BTreeMap<String, String>,
    /// The same, byte for byte: a header need not be UTF-8.
    pub raw_metadata: BTreeMap<String, Vec<u8>>,
    /// MinIO's own notes, with names in lower case and without `x-minio-internal-`.
    pub internal: BTreeMap<String, Vec<u8>>,
    pub data_shards: usize,
    pub parity_shards: usize,
    /// The key's folder, from the bucket on.
    pub(crate) folder: String,
    pub(crate) layout: Layout,
    /// By their index, so data comes before parity.
    pub(crate) shards: BTreeMap<u8, Shard>,
}

/// A part of a multipart upload, or the whole body of another version.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    pub number: u32,
    /// As clients see it.
    pub size: u64,
    pub(crate) stored_size: u64,
}

impl Version {
    /// The length of its body after MinIO's compression and encryption, and before the erasure code.
    pub fn stored_size(&self) -> u64 {
        (self.parts.iter()).fold(0, |sum, it| sum.saturating_add(it.stored_size))
    }
}

struct Vote<'a> {
    drive: &'a Arc<dyn Drive>,
    /// The drive's position in the set.
    slot: usize,
    /// The entry's place in its file, which orders versions of the same time.
    rank: usize,
    entry: Entry,
}

/// The path of a key's `xl.meta` within a drive.
pub fn meta_path(bucket: &str, key: &str) -> String {
    match key.strip_suffix('/') {
        Some(stem) => format!("{bucket}/{stem}{FINAL_SLASH}/xl.meta"),
        None => format!("{bucket}/{key}/xl.meta"),
    }
}

impl Volume {
    /// Reads one key from every drive. A key that does not exist has no versions.
    pub fn history(&self, bucket: &str, key: &str) -> History {
        let mut leftovers = 0;
        History {
            key: key.to_owned(),
            versions: self.agree(&meta_path(bucket, key), &mut leftovers),
            leftovers,
        }
    }

    fn agree(&self, file: &str, leftovers: &mut usize) -> Result<Vec<Version>> {
        let folder = file.strip_suffix("/xl.meta").unwrap_or(file);
        let mut failures = Vec::new();
        let mut writes = BTreeMap::<_, Vec<Vote<'_>>>::new();
        for (&slot, drive) in &self.drives {
            match drive.open(file, 0).and_then(xl_meta::parse) {
                Ok(entries) => {
                    for (rank, entry) in entries.into_iter().enumerate() {
                        let write = writes.entry((entry.id.clone(), entry.layout.clone()));
                        write.or_default().push(Vote {
                            drive,
                            slot,
                            rank,
                            entry,
                        });
                    }
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => failures.push(at(format!("{drive:?}/{file}"), error)),
            }
        }
        let mut writes: Vec<_> = writes.into_values().collect();
        writes.sort_by_key(|votes| (Reverse(votes[0].entry.layout.m_time), votes[0].rank));

        let mut versions = Vec::new();
        let mut ids = BTreeSet::new();
        for votes in &writes {
            let Entry { id, layout, .. } = &votes[0].entry;
            let quorum = usize::from(layout.ec_m).max(self.width.div_ceil(2));
            if votes.len() >= quorum && ids.insert(id) {
                versions.push(Version::new(folder, votes, quorum).map_err(|it| at(file, it))?);
            } else if !ids.contains(id) && self.may_be_majority(votes.len() + failures.len()) {
                // MinIO may have acknowledged this write. Leaving it out would make an older version current.
                let why = damaged(format!("{file}: too few drives hold version {id}"));
                return Err(failures.pop().unwrap_or(why));
            } else {
                *leftovers += 1;
            }
        }
        let failure = failures.pop().filter(|_| versions.is_empty());
        failure.map_or(Ok(versions), Err)
    }
}

impl Version {
    /// A drive that missed only a change of tags or locks is outvoted on those, but its shard is still good.
    fn new(folder: &str, votes: &[Vote<'_>], quorum: usize) -> Result<Self> {
        let entries = || votes.iter().map(|it| &it.entry);
        let support = |entry: &Entry| entries().filter(|it| it.metadata == entry.metadata).count();
        let entry = entries().find(|it| support(it) >= quorum);
        let entry = entry.ok_or_else(|| damaged("the drives disagree on a version's metadata"))?;

        let parts = parts(entry).ok_or_else(|| damaged("a part's size is not recorded"))?;
        let metadata = entry.metadata.iter();
        let metadata = metadata.map(|it| (it.0.clone(), String::from_utf8_lossy(it.1).into()));
        Ok(Self {
            id: entry.id.clone(),
            modified_ns: entry.layout.m_time,
            is_marker: entry.is_marker,
            size: parts.iter().map(|it| it.size).fold(0, u64::saturating_add),
            parts,
            metadata: metadata.collect(),
            raw_metadata: entry.metadata.clone(),
            internal: entry.internal.clone(),
            data_shards: entry.layout.ec_m.into(),
            parity_shards: entry.layout.ec_n.into(),
            folder: folder.to_owned(),
            layout: entry.layout.clone(),
            shards: shards(votes, quorum),
        })
    }
}

/// Decides which shard each drive holds. No hash would notice shards in the wrong order.
///
/// The layout assigns the shards, and each drive repeats its own number. A drive that claims another number has another drive's
/// files, and is not used. But when MinIO copies an object onto itself, it overwrites each claim with the drive's position.
fn shards(votes: &[Vote<'_>], quorum: usize) -> BTreeMap<u8, Shard> {
    let assigned = |vote: &Vote<'_>| vote.entry.layout.ec_dist.get(vote.slot).copied();
    let confirms = |vote: &Vote<'_>| assigned(vote) == Some(vote.entry.shard_number);
    let is_renumbered = votes.iter().filter(|it| confirms(it)).count() < quorum;
    let shards = votes.iter().filter_map(|vote| {
        let claims_position = usize::from(vote.entry.shard_number) == vote.slot + 1;
        let is_in_place = confirms(vote) || (is_renumbered && claims_position);
        let drive = Arc::clone(vote.drive);
        let inline = vote.entry.inline.clone();
        is_in_place.then_some((assigned(vote)?.checked_sub(1)?, Shard { drive, inline }))
    });
    shards.collect()
}

/// Only a compressed part needs its recorded plain size. For any other, the stored size determines it.
fn parts(entry: &Entry) -> Option<Vec<Part>> {
    let layout = &entry.layout;
    let parts = layout.part_nums.iter().enumerate().map(|(index, &number)| {
        let stored_size = *layout.part_sizes.get(index)?;
        let size = if entry.internal.contains_key("compression") {
            u64::try_from(*layout.part_a_sizes.as_ref()?.get(index)?).ok()?
        } else if encryption::kind(&entry.internal).is_some() {
            encryption::decrypted_size(stored_size)
        } else {
            stored_size
        };
        Some(Part {
            number,
            size,
            stored_size,
        })
    });
    parts.collect()
}
