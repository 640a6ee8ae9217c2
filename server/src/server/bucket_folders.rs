//! MinIO's set-ups create a bucket with `mkdir /data/NAME`: before the server starts, or from a hook just after.

use super::first_bucket::{self, FirstBucket};
use super::folders::FOLDER;
use crate::folder;
use ringfort_control::file;
use ringfort_gateway::Gateway;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::task::spawn_boxed;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const WATCHED_FOR: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Creates a bucket for each empty folder in the first of `folders`, and for those that appear within a minute. The folders stay.
pub(super) async fn create(
    gateway: &Arc<Gateway>,
    folders: &[PathBuf],
    stops: &watch::Receiver<bool>,
) {
    let mut watcher = Watcher {
        gateway: Arc::clone(gateway),
        folders: folders.to_vec(),
        stops: stops.clone(),
        seen: BTreeSet::new(),
    };
    watcher.look().await;
    spawn_boxed(async move {
        let began = Instant::now();
        while began.elapsed() < WATCHED_FOR && !*watcher.stops.borrow() {
            sleep(LOOK_EVERY).await;
            watcher.look().await;
        }
    });
}

struct Watcher {
    gateway: Arc<Gateway>,
    folders: Vec<PathBuf>,
    stops: watch::Receiver<bool>,
    seen: BTreeSet<String>,
}

impl Watcher {
    async fn look(&mut self) {
        let folders = self.folders.clone();
        let mut names = match spawn_blocking(move || names_in(&folders)).await {
            Ok(names) => names,
            Err(error) => return tracing::warn!(%error, "cannot look for the folders of buckets"),
        };
        names.retain(|name| self.seen.insert(name.clone()));
        // Folders with other names are no buckets in MinIO either.
        let buckets = names.iter().filter_map(|it| FirstBucket::parse(it).ok());
        let buckets: Vec<_> = buckets.collect();
        if !buckets.is_empty() {
            first_bucket::create(&self.gateway, buckets, &self.stops).await;
        }
    }
}

fn names_in(folders: &[PathBuf]) -> Vec<String> {
    let first = &folders[0];
    let is_ours = |name: &str| {
        let is_node = name
            .strip_prefix("node-")
            .is_some_and(|it| it.parse::<u16>().is_ok());
        is_node || ["disk1", "tls", FOLDER].contains(&name) || folders.contains(&first.join(name))
    };
    let names = file::names_in(first)
        .inspect_err(|error| tracing::debug!(%error, "cannot look for the folders of buckets"));
    let names = names.ok().flatten().unwrap_or_default().into_iter();
    names
        .filter_map(|name| name.into_string().ok())
        // The takeover has dealt with MinIO's buckets. One that was deleted since must not return.
        .filter(|name| !first.join(".minio.sys/buckets").join(name).exists())
        // After a colon, `--bucket` would read who may use the bucket.
        .filter(|name| !is_ours(name) && !name.contains(':') && folder::is_empty(&first.join(name)))
        .collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn only_a_strangers_empty_folder_stands_for_a_bucket() {
        let data = tempfile::tempdir().unwrap();
        let at = |name: &str| data.path().join(name);
        for name in ["photos", "full/of", "disk1", "second", "open:public"] {
            std::fs::create_dir_all(at(name)).unwrap();
        }
        std::fs::write(at("file"), "").unwrap();
        assert_eq!(names_in(&[data.path().into(), at("second")]), ["photos"]);
    }
}
