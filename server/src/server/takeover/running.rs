//! Notices a MinIO that runs, or has run, on the drives. Every call blocks.
//!
//! MinIO holds no lock and no open file. But its process names its folders, and even an idle one writes about once a minute.

use crate::failure::Failure;
use crate::input::ranges;
use ringfort_control::file;
use ringfort_wire::environment::Environment;
use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::{Instant, sleep};

/// MinIO changes one of these folders whenever it starts, writes or deletes.
const SCRATCH_FOLDERS: [&str; 3] = [".minio.sys", ".minio.sys/tmp", ".minio.sys/tmp/.trash"];
const FOLDER_VARIABLES: [&str; 3] = ["MINIO_VOLUMES", "MINIO_ENDPOINTS", "MINIO_ARGS"];
/// A MinIO that runs does not stay quiet for so long.
const QUIET: Duration = Duration::from_secs(80);

/// When MinIO's scratch folders last changed, since 1970. While these times stay the same, MinIO has changed nothing.
pub(super) fn traces(drives: &[PathBuf]) -> Vec<Option<Duration>> {
    let of_drive = |drive: &PathBuf| SCRATCH_FOLDERS.map(|it| modified(&drive.join(it)));
    drives.iter().flat_map(of_drive).collect()
}

/// Refuses drives on which a MinIO runs. `record` is the file that the takeover has written last.
pub(super) async fn check_stopped(drives: &[PathBuf], record: &Path) -> Result<(), Failure> {
    let refusal = |evidence: &str| {
        Failure::failed(format!(
            "MinIO still runs on this volume, so nothing is deleted: {evidence}. Stop it, and run this again"
        ))
    };
    if let Some(id) = find_process(drives) {
        return Err(refusal(&format!("it is the process {}", id.display())));
    }

    // This process sees none in another container or on another machine.
    let seen = traces(drives);
    let written = seen.iter().flatten().max().copied();
    let Some(written) = written.filter(|it| Some(*it) > modified(record)) else {
        return Ok(());
    };
    let now = Duration::from_millis(Environment::os().now_ms());
    let left = QUIET.saturating_sub(now.saturating_sub(written));
    if !left.is_zero() {
        tracing::info!(
            seconds = left.as_secs(),
            "MinIO has just run: waiting to see that it has stopped"
        );
    }
    let until = Instant::now() + left;
    while Instant::now() < until {
        sleep(Duration::from_secs(1)).await;
        if traces(drives) != seen {
            return Err(refusal(
                "it has written just now, perhaps from another container or machine",
            ));
        }
    }
    Ok(())
}

/// The id of a MinIO that names one of the drives, among the processes that this one can see.
fn find_process(drives: &[PathBuf]) -> Option<std::ffi::OsString> {
    let drives = Vec::from_iter(drives.iter().filter_map(|it| identity(it)));
    let has_drive = |id: &OsStr| {
        let folders = folders_of_minio(&Path::new("/proc").join(id));
        folders
            .iter()
            .filter_map(|it| identity(it))
            .any(|it| drives.contains(&it))
    };
    let ids = file::names_in(Path::new("/proc")).ok()??;
    ids.into_iter().find(|id| has_drive(id))
}

/// What may be the folders of a process, if its command line is MinIO's. A fork of MinIO may have any name.
fn folders_of_minio(process: &Path) -> Vec<PathBuf> {
    let mut words = entries(&process.join("cmdline"), '\0');
    let is_minio = match words.iter().position(|it| it == "server") {
        None => false,
        Some(at) => at == 1 || words[0].ends_with("minio"),
    };
    if !is_minio {
        return Vec::new();
    }
    // The process may have other mounts. Only its own user and root can look at those.
    let resolve = |path: &Path| match path.strip_prefix("/") {
        Ok(_) if !process.join("root").exists() => path.to_owned(),
        Ok(below_root) => process.join("root").join(below_root),
        Err(_) => process.join("cwd").join(path),
    };
    let mut variables = entries(&process.join("environ"), '\0');
    let named = variables
        .iter()
        .find_map(|it| it.strip_prefix("MINIO_CONFIG_ENV_FILE="));
    let file = named.map(|it| resolve(Path::new(it)));
    variables.extend(file.iter().flat_map(|it| entries(it, '\n')));
    for (name, value) in variables.iter().filter_map(|it| it.split_once('=')) {
        if FOLDER_VARIABLES.iter().any(|it| name.trim().ends_with(it)) {
            words.extend(value.split([' ', '"', '\'', '\r']).map(str::to_owned));
        }
    }
    let folders = words.iter().skip(1).filter(|it| !it.is_empty());
    let folders = folders.flat_map(|it| ranges::expand(Path::new(it)));
    folders.map(|it| resolve(&it)).collect()
}

/// Empty if the process has ended, or hides the file.
fn entries(path: &Path, separator: char) -> Vec<String> {
    let bytes = file::read(path).ok().flatten().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    text.split(separator).map(str::to_owned).collect()
}

fn identity(folder: &Path) -> Option<(u64, u64)> {
    folder.metadata().ok().map(|it| (it.dev(), it.ino()))
}

fn modified(path: &Path) -> Option<Duration> {
    path.metadata()
        .ok()?
        .modified()
        .ok()?
        .duration_since(UNIX_EPOCH)
        .ok()
}
