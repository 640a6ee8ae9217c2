//! Deletes MinIO's copies of what the store has. Everything else stays, together with what MinIO needs to serve it.
//!
//! It blocks the main thread, which has nothing else to do in a process without S3.

#![allow(
    clippy::disallowed_methods,
    reason = "MinIO's files need no sync for each deletion"
)]

use super::copy::each_item;
use super::record::Stage;
use super::{CHANGED, Takeover, incomplete};
use crate::failure::Failure;
use ringfort_admin_api::import::{ImportItem, ImportSeverity};
use ringfort_admin_api::verify::VerifyRequest;
use ringfort_gateway::Gateway;
use ringfort_minio_volume::{History, SYSTEM_BUCKET, Version, Volume, meta_path};
use ringfort_objects::verify::verify_page;
use ringfort_s3::names::BucketName;
use ringfort_types::id::ObjectKey;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

/// Every error ends the clean-up with the same advice.
type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

impl Takeover {
    pub(super) async fn clean_up(&mut self, gateway: &Gateway) -> Result<(), Failure> {
        let stopped = |why| {
            Failure::failed(format!(
                "the clean-up has stopped, and can be repeated: {why}"
            ))
        };
        verify(gateway).await.map_err(stopped)?;
        // Verifying may have taken hours.
        if self.survey().await?.fingerprint != self.survey.fingerprint {
            return Err(Failure::failed(CHANGED));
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

        self.enter(Stage::CleaningUp)?;
        if !self.delete(gateway, &volume).await.map_err(stopped)? {
            return Err(incomplete(
                "the store lacks what the log names, so those files stay, and `.minio.sys` too. MinIO can still serve them. If \
                 you do not need them, delete the buckets' folders and the contents of `.minio.sys`, but never `.ringfort`".to_owned(),
            ));
        }
        tracing::info!("MinIO's files are deleted");
        Ok(())
    }

    /// Returns whether everything is gone.
    async fn delete(&self, gateway: &Gateway, volume: &Volume) -> Outcome<bool> {
        let mut omitted = BTreeSet::new();
        let spare = |it: ImportItem| {
            if it.severity != ImportSeverity::Note {
                tracing::warn!(
                    bucket = it.bucket,
                    key = it.key,
                    why = it.message,
                    "not taken over"
                );
                omitted.insert(it.bucket.zip(it.key));
            }
        };
        each_item(gateway, spare).await?;

        let buckets = volume.buckets()?;
        for bucket in &buckets {
            tracing::info!(bucket, "deleting MinIO's files");
            for history in volume.walk(bucket, "", None) {
                let key = &history.key;
                if omitted.contains(&Some((bucket.clone(), key.clone())))
                    || !is_stored(gateway, volume, bucket, &history).await?
                {
                    tracing::warn!(
                        bucket,
                        key,
                        "kept: a version was left out, or has been deleted or replaced since"
                    );
                    continue;
                }
                // The metadata goes last, so that a repeated run finds the rest.
                let parts = history.versions.iter().flatten().flat_map(Version::files);
                for file in parts.chain([meta_path(bucket, key)]) {
                    self.drives
                        .iter()
                        .try_for_each(|it| remove_inside(it, &file))?;
                }
            }
        }

        let mut is_all = omitted.is_empty();
        for name in buckets
            .iter()
            .map(String::as_str)
            .chain([".minio.sys/multipart"])
        {
            for folder in self.drives.iter().map(|it| it.join(name)) {
                if folder.try_exists()? && !prune(&folder)? {
                    tracing::warn!(folder = %folder.display(), "kept: it has files that the store lacks");
                    is_all = false;
                }
            }
        }
        // The empty folder stays, so that older releases do not start an empty store here.
        for drive in self.drives.iter().filter(|_| is_all) {
            for entry in drive.join(SYSTEM_BUCKET).read_dir()? {
                let path = entry?.path();
                std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path))?;
            }
        }
        Ok(is_all)
    }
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

/// Deletes a file of a drive, unless its path has a link.
fn remove_inside(drive: &Path, file: &str) -> Outcome<()> {
    let path = drive.canonicalize()?.join(file);
    let removed = path.canonicalize().and_then(|real| match real == path {
        true => std::fs::remove_file(real),
        false => Ok(()),
    });
    match removed {
        Err(why) if why.kind() != ErrorKind::NotFound => {
            Err(format!("cannot delete {}: {why}", path.display()).into())
        }
        _ => Ok(()),
    }
}

/// Deletes the folders without files, and returns whether this was one.
fn prune(path: &Path) -> io::Result<bool> {
    if !path.symlink_metadata()?.is_dir() {
        return Ok(false);
    }
    let mut is_empty = true;
    for entry in path.read_dir()? {
        is_empty &= prune(&entry?.path())?;
    }
    if is_empty {
        std::fs::remove_dir(path)?;
    }
    Ok(is_empty)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_deleted_through_a_link() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().join(name);
        for folder in ["drive/bucket/key", "outside"] {
            std::fs::create_dir_all(at(folder).join("empty")).unwrap();
            std::fs::write(at(folder).join("xl.meta"), "").unwrap();
        }
        std::os::unix::fs::symlink(at("outside"), at("drive/bucket/link")).unwrap();
        for key in ["key", "link", "absent", "../../outside"] {
            remove_inside(&at("drive"), &format!("bucket/{key}/xl.meta")).unwrap();
        }
        assert!(!prune(&at("drive/bucket")).unwrap());
        assert!(!at("drive/bucket/key").exists());
        assert!(at("outside/xl.meta").exists() && at("outside/empty").exists());
    }
}
