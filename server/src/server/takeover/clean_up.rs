//! Deletes MinIO's copies of what the store has. What has arrived, but has left the store since, needs consent. Everything else
//! stays, together with what MinIO needs to serve it.
//!
//! It blocks the main thread, which has nothing else to do in a process without S3.

use super::changed::AFTER_CLEAN_UP;
use super::copy::{each_item, log_item};
use super::files::{empty, prune, prune_inside, remove_inside};
use super::record::Stage;
use super::{FORMAT_FILE, RECORD_FILE, Takeover, incomplete, running};
use crate::failure::Failure;
use ringfort_admin_api::figures::bytes;
use ringfort_admin_api::import::{ImportItem, ImportSeverity};
use ringfort_admin_api::verify::VerifyRequest;
use ringfort_gateway::Gateway;
use ringfort_minio_volume::{History, SYSTEM_BUCKET, Version, Volume, meta_path};
use ringfort_objects::verify::verify_page;
use ringfort_s3::names::BucketName;
use ringfort_types::id::ObjectKey;
use std::collections::BTreeSet;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Every error ends the clean-up with the same advice.
type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// What the takeover has left out.
#[derive(Default)]
struct Spared {
    /// Files and folders, relative to a drive. No consent covers them, or anything below them.
    paths: BTreeSet<PathBuf>,
    /// Whether the report names a loss, which may also be an identity or a setting.
    has_omissions: bool,
}

/// The files that only consent deletes.
#[derive(Default)]
struct Leftovers {
    files: u64,
    size: u64,
    /// Makes the consent lapse when a file changes.
    dates: i64,
    /// The latest time of modification, in seconds and nanoseconds.
    newest: Option<(i64, i64)>,
}

impl Leftovers {
    fn count(&mut self, file: &Metadata) {
        self.files += 1;
        self.size += file.len();
        self.dates = self.dates.wrapping_add(file.mtime() ^ file.mtime_nsec());
        self.newest = self.newest.max(Some((file.mtime(), file.mtime_nsec())));
    }

    /// Whether the count can have included a file. A MinIO that still runs may have written others since.
    fn covers(&self, file: &Metadata) -> bool {
        Some((file.mtime(), file.mtime_nsec())) <= self.newest
    }
}

impl Takeover {
    pub(super) async fn clean_up(&mut self, gateway: &Gateway) -> Result<(), Failure> {
        let stopped = |why| {
            Failure::failed(format!(
                "the clean-up has stopped, and can be repeated: {why}"
            ))
        };
        if self.record.stage == Stage::Complete {
            self.confirm_clean_up(gateway)?;
        }
        verify(gateway).await.map_err(stopped)?;
        // Verifying may have taken hours.
        running::check_stopped(&self.drives, &self.home.join(RECORD_FILE)).await?;
        let now = self.survey(None).await?;
        if now.fingerprint != self.survey.fingerprint
            || running::traces(&self.drives) != self.traces
        {
            return Err(Failure::failed(
                "MinIO's files have changed just now, so nothing is deleted: stop MinIO",
            ));
        }
        let volume = self.open()?;
        for drive in &self.drives {
            let access =
                rustix::fs::access(drive.join(SYSTEM_BUCKET), rustix::fs::Access::WRITE_OK);
            access.map_err(|why| {
                Failure::failed(format!(
                    "cannot delete in {} ({why}): mount it writable, and run this as MinIO's user",
                    drive.display()
                ))
            })?;
        }

        if self.record.stage != Stage::CleaningUp {
            self.enter(Stage::CleaningUp)?;
        }
        let mut folders = volume.buckets().map_err(Failure::failed)?;
        let mut spared = omitted(gateway).await.map_err(stopped)?;
        for bucket in &folders {
            tracing::info!(bucket, "deleting MinIO's files");
            let deleted = self.delete_stored(gateway, &volume, bucket, &mut spared);
            deleted.await.map_err(stopped)?;
        }

        folders.push(".minio.sys/multipart".to_owned());
        let mut leftovers = Leftovers::default();
        let count = |it: &Metadata| {
            leftovers.count(it);
            false
        };
        self.sweep(&folders, &spared, count).map_err(stopped)?;
        let (files, size, dates) = (leftovers.files, leftovers.size, leftovers.dates);
        if files > 0 {
            let question = format!(
                "{files} of MinIO's files ({}) hold what the store no longer has: objects that were deleted or replaced since the \
                 takeover, which the log names, or unfinished writes. To delete them too",
                bytes(size)
            );
            self.require_consent(&format!("{files} {size} {dates}"), &question)?;
        }
        let mut has_newer = false;
        let may_go = |it: &Metadata| {
            let is_covered = leftovers.covers(it);
            has_newer |= !is_covered;
            is_covered
        };
        let is_all_gone = self.sweep(&folders, &spared, may_go).map_err(stopped)?;
        if has_newer {
            return Err(stopped("MinIO has written just now, so stop it".into()));
        }
        if !is_all_gone {
            return Err(incomplete(
                "the store has never had what the log names, so those files stay, and `.minio.sys` too. MinIO can still serve them. If \
                 you do not need them, delete the buckets' folders and the contents of `.minio.sys`, but never `.ringfort`".to_owned(),
            ));
        }
        if spared.has_omissions {
            tracing::warn!(
                "MinIO's objects are deleted. `.minio.sys` stays, with its secrets, because it has settings that were not taken over: empty it when you no longer need them"
            );
            return Ok(());
        }
        self.enter(Stage::Emptying)?;
        self.empty_system_folder()
    }

    /// The empty folder stays, so that older releases do not start an empty store here.
    pub(super) fn empty_system_folder(&self) -> Result<(), Failure> {
        // MinIO may have run since an earlier clean-up. It would then have formatted the drives again.
        if self.drives.iter().all(|it| it.join(FORMAT_FILE).exists())
            && !self.open()?.buckets().map_err(Failure::failed)?.is_empty()
        {
            return Err(Failure::failed(AFTER_CLEAN_UP));
        }
        for drive in &self.drives {
            let folder = drive.join(SYSTEM_BUCKET);
            empty(&folder).map_err(|why| {
                Failure::failed(format!("cannot empty {}: {why}", folder.display()))
            })?;
        }
        tracing::info!("MinIO's files are deleted");
        Ok(())
    }

    /// Deletes from MinIO's volume the keys that the store has. Keys that the store never had stay.
    async fn delete_stored(
        &self,
        gateway: &Gateway,
        volume: &Volume,
        bucket: &str,
        spared: &mut Spared,
    ) -> Outcome<()> {
        // MinIO may have run since the takeover.
        let is_newer = |it: &Version| it.modified_ns > self.record.fingerprint.newest_ns;
        for history in volume.walk(bucket, "", None) {
            let key = &history.key;
            let folder = folder_of(bucket, key);
            let has_arrived = ObjectKey::parse(key).is_some() && !spared.paths.contains(&folder);
            match &history.versions {
                Ok(versions) if has_arrived && !versions.iter().any(is_newer) => {
                    if !is_stored(gateway, volume, bucket, &history).await? {
                        tracing::info!(bucket, key, "the store does not have all its versions");
                        continue;
                    }
                    // The metadata goes last, so that a repeated run finds the rest.
                    let parts = versions.iter().flat_map(Version::files);
                    for file in parts.chain([meta_path(bucket, key)]) {
                        for drive in &self.drives {
                            remove_inside(drive, &file)?;
                        }
                    }
                }
                _ => {
                    tracing::warn!(bucket, key, "kept, because it was not taken over");
                    // The key may stand for a folder that cannot be listed.
                    spared.paths.extend([folder, Path::new(bucket).join(key)]);
                }
            }
        }
        Ok(())
    }

    /// Offers each remaining file that is not spared to `may_go`. Returns whether all `folders` are gone.
    fn sweep(
        &self,
        folders: &[String],
        spared: &Spared,
        mut may_go: impl FnMut(&Metadata) -> bool,
    ) -> Outcome<bool> {
        let mut is_all = true;
        for folder in folders {
            let mut is_empty = true;
            for drive in &self.drives {
                let mut judge = |path: &Path, found: &Metadata| {
                    // The report cannot spell a name that is not UTF-8, and no object has one.
                    if path
                        .strip_prefix(drive)
                        .is_ok_and(|it| it.to_str().is_none())
                    {
                        return false;
                    }
                    let mut around = path.ancestors().flat_map(|it| it.strip_prefix(drive));
                    !around.any(|it| spared.paths.contains(it)) && may_go(found)
                };
                is_empty &= prune_inside(&drive.join(folder), &mut judge)?;
            }
            // A later run finds a bucket only if half of the drives have its folder.
            for drive in self.drives.iter().filter(|_| is_empty) {
                is_all &= prune(&drive.join(folder), &mut |_, _| false)?;
            }
            is_all &= is_empty;
        }
        Ok(is_all)
    }
}

/// Reads what the takeover's report names.
async fn omitted(gateway: &Gateway) -> Outcome<Spared> {
    let mut imported = gateway.catalog().list_buckets().await?;
    imported.retain(|it| it.import.is_some());
    let mut spared = Spared::default();
    let spare = |item: ImportItem| {
        let is_imported = |name: &str| imported.iter().any(|it| it.name.as_str() == name);
        let path = match (&item.bucket, &item.key, item.severity) {
            (_, _, ImportSeverity::Note) => return,
            (None, ..) => None,
            (Some(bucket), Some(key), _) => Some(folder_of(bucket, key)),
            // Only a setting is missing.
            (Some(bucket), None, ImportSeverity::Skipped) if is_imported(bucket) => None,
            (Some(bucket), None, _) => Some(bucket.into()),
        };
        spared.paths.extend(path);
        spared.has_omissions = true;
        log_item(item);
    };
    each_item(gateway, spare).await?;
    Ok(spared)
}

fn folder_of(bucket: &str, key: &str) -> PathBuf {
    Path::new(&meta_path(bucket, key)).with_file_name("")
}

/// Reads back every version in the store.
async fn verify(gateway: &Gateway) -> Outcome<()> {
    tracing::info!("reading back every version in the store");
    let mut request = VerifyRequest::default();
    loop {
        let page = verify_page(gateway.objects(), &request, Duration::from_secs(2)).await?;
        if !page.report.is_clean() {
            return Err("the store cannot read all its objects, so MinIO's files stay. Start the server, and run `ringfort verify --objects`".into());
        }
        request.cursor = page.next;
        if request.cursor.is_none() {
            return Ok(());
        }
    }
}

/// Whether the store has every body that the key's files hold.
async fn is_stored(
    gateway: &Gateway,
    volume: &Volume,
    bucket: &str,
    history: &History,
) -> Outcome<bool> {
    let (Ok(name), Some(key), Ok(versions)) = (
        BucketName::parse(bucket),
        ObjectKey::parse(&history.key),
        &history.versions,
    ) else {
        return Ok(false);
    };
    let Some(bucket) = gateway.catalog().bucket_fresh(&name).await? else {
        return Ok(false);
    };
    let stored = gateway.objects().history(&bucket, &key).versions().await;
    let stored = stored.map_err(|why| format!("cannot look up {:?}: {why:?}", history.key))?;
    let stored = stored
        .iter()
        .filter_map(|it| Some((it.id.as_str(), it.object.as_ref()?)));
    let stored: BTreeSet<_> = stored
        .map(|(id, it)| (id, it.size, it.etag.as_str().trim_matches('"')))
        .collect();
    let has = |it: &Version| {
        volume
            .unseal(it)
            .is_ok_and(|plain| stored.contains(&(it.id.as_str(), it.size, plain.etag.as_str())))
    };
    Ok(history.leftovers == 0 && versions.iter().all(|it| it.is_marker || has(it)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use std::time::UNIX_EPOCH;

    /// MinIO holds no lock on its volume. If it runs unnoticed, a client can write between the count and the deletion.
    #[test]
    fn a_file_that_was_written_after_the_count_stays() {
        let [old, counted, new] = [1, 2, 3].map(|second| {
            let file = tempfile::tempfile().unwrap();
            let modified = UNIX_EPOCH + Duration::from_secs(second);
            file.set_modified(modified).unwrap();
            file.metadata().unwrap()
        });
        let mut leftovers = Leftovers::default();
        assert!(!leftovers.covers(&old));
        leftovers.count(&counted);
        leftovers.count(&old);
        assert!(leftovers.covers(&old) && leftovers.covers(&counted));
        assert!(!leftovers.covers(&new));
    }
}
