//! `ringfort extract`: reads objects from any set of disks into plain files, without a cluster and without writing to the disks.
//!
//! 1. `scan` notes in a scratch `index` where each record of each log is.
//! 2. `register` merges the records of a key, and `walk` decides which of its versions count.
//! 3. `body` verifies and decrypts their bytes, and `target` gives each finished file its name.
//!
//! `ringfort backup check` shares the first steps, and writes no files: see [`check()`].
//!
//! Memory does not grow with the number or the size of the objects. Whatever is missing or in doubt goes into the [`report`].

mod body;
mod buckets;
mod check;
mod disks;
mod error;
mod index;
mod names;
mod partitions;
mod register;
pub mod report;
mod scan;
mod target;
#[cfg(test)]
mod tests;
mod walk;

pub use check::{CheckOptions, check};
pub use error::ExtractError;

use disks::Disks;
use index::IndexWriter;
use report::{Line, Summary};
use ringfort_engine::disk::Disk;
use ringfort_engine::restore::PinChoice;
use ringfort_kms::OfflineKeys;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use target::{Target, TargetFolder};
use walk::Walk;

/// A disk, or a copy of one.
#[derive(Clone, Debug)]
pub struct Source {
    /// What messages call it.
    pub name: String,
    /// Its files.
    pub disk: Arc<dyn Disk>,
}

/// What to extract, and where to.
#[derive(Clone, Debug, Default)]
pub struct ExtractOptions {
    /// An empty folder, a new one, or that of an earlier run on the same disks.
    pub to: PathBuf,
    /// Reads only the segments that `cluster restore` would keep with this choice. `None` reads all.
    pub pin: Option<PinChoice>,
    /// Names or ids of buckets. None means all.
    pub buckets: Vec<String>,
    /// Only keys that begin with this.
    pub prefix: String,
    /// Whether older versions and delete markers count too.
    pub has_versions: bool,
    /// Whether only the report is written.
    pub is_listing: bool,
    /// The copies of the layout that lie beside the disks. The newest says how many replicas there were.
    pub layouts: Vec<ringfort_ring::layout::Layout>,
    /// Whether files get their names without a sync. Only for tests: a power cut could then leave wrong bytes under a name.
    pub skips_syncs: bool,
}

/// How far a run is.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// So many segments are still to be scanned.
    Scanning(u64),
    /// So many bytes of bodies have been read. It comes for each chunk.
    Copying(u64),
    /// The report has a new line.
    Reported(&'a Line),
}

/// Extracts what the disks hold. It blocks its thread, and awaits only Vault. A repeated run keeps what an earlier one has finished.
///
/// # Errors
/// If the run cannot begin or go on. Damage is no error: see [`Summary::is_complete`].
pub async fn extract(
    sources: &[Source],
    options: &ExtractOptions,
    keys: OfflineKeys,
    observe: &mut dyn FnMut(Event<'_>),
) -> Result<Summary, ExtractError> {
    let logs = scan::open(sources, options.pin)?;
    let folder = TargetFolder::open(&options.to, scan::contents(&logs))?;
    // Its lock also keeps a second run out of the folder.
    let mut writer = IndexWriter::open(&folder.index_path(), scan::fingerprint(&logs))?;
    let mut target = Target::begin(&folder, options.skips_syncs, observe)?;
    scan::run(&logs, &mut writer, &mut |event| target.observe(event))?;
    let disks = Disks::new(logs, writer.finish()?)?;
    for gap in disks.gaps(&options.layouts, &BTreeSet::new())? {
        target.report(gap?)?;
    }

    let mut walk = Walk {
        disks: &disks,
        options,
        keys,
        target,
    };
    for bucket in buckets::select(&disks, &options.buckets)? {
        walk.bucket(&bucket).await?;
    }
    walk.report_damage()?;
    let summary = walk.target.finish(disks.partitions.copies_min())?;
    // The run after a listing need not scan again, unless a disk may have been mended in between.
    if !options.is_listing || summary.damaged_places > 0 {
        folder.remove_index()?;
    }
    Ok(summary)
}
