//! `ringfort node rebuild-index`: the index of every disk of a folder, rebuilt from its segments alone.
//!
//! A node does this itself if it doubts its index; this command is for an operator who does. If the log is damaged, the old index
//! may be the only record of what was lost. The disk then keeps that index, and the command fails.

use crate::commands::output::{Column, print_columns, print_json};
use crate::failure::Failure;
use crate::folder;
use crate::settings::data_folder;
use clap::Args;
use ringfort_control::{disk_layout, layout_store};
use ringfort_engine::disk::os::OsDisk;
use ringfort_engine::{Engine, EngineOptions, RecoveryReport};
use ringfort_server::node;
use ringfort_server::server::store_folders;
use ringfort_wire::blocking::spawn_blocking;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

/// Whose index.
#[derive(Args)]
pub(crate) struct RebuildArgs {
    /// The data folder of a stopped node, or of a stopped `ringfort server`
    #[arg(long, env = "RINGFORT_DATA", value_delimiter = ',')]
    data: Vec<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// A disk whose index was rebuilt.
#[derive(Serialize)]
struct RebuiltDisk {
    disk: String,
    folder: PathBuf,
    rows: u64,
    chunks: u64,
    records_read: u64,
    rotten: usize,
    missing_segments: usize,
    lost_partitions: usize,
    index_kept: bool,
}

/// Runs the command.
pub(crate) async fn run(args: RebuildArgs) -> Result<ExitCode, Failure> {
    // The first folder of a store remembers the others.
    let data = data_folder(store_folders(&args.data).first())?;
    if !data.is_dir() {
        let no = format!("the folder {} does not exist", data.display());
        return Err(Failure::usage(no));
    }
    let disks = disks_of(&data)?;
    // Held to the end: neither a node nor a second rebuild may open the disks meanwhile.
    let lock = folder::open(&data)?;
    let mut rebuilt = Vec::new();
    for folder in disks {
        let at = folder.clone();
        let data = data.clone();
        let (engine, report) = spawn_blocking(move || rebuild(&data, &at))
            .await
            .map_err(Failure::failed)??;
        // So that the next start has nothing to replay.
        engine.checkpoint().await.map_err(Failure::failed)?;
        rebuilt.push(in_figures(&engine, folder, &report));
    }
    drop(lock);
    if args.json {
        print_json(&rebuilt)?;
        return conclude(&rebuilt);
    }
    let columns: &[Column<RebuiltDisk>] = &[
        ("DISK", |it| it.disk.clone()),
        ("FOLDER", |it| it.folder.display().to_string()),
        ("ROWS", |it| it.rows.to_string()),
        ("CHUNKS", |it| it.chunks.to_string()),
        ("RECORDS READ", |it| it.records_read.to_string()),
        ("DAMAGED", |it| it.rotten.to_string()),
        ("MISSING FILES", |it| it.missing_segments.to_string()),
        ("LOST PARTITIONS", |it| it.lost_partitions.to_string()),
    ];
    let outcome = conclude(&rebuilt);
    // A disk that kept its index has not counted its records or its damage.
    rebuilt.retain(|it| !it.index_kept);
    if !rebuilt.is_empty() {
        print_columns(columns, &rebuilt);
    }
    outcome
}

fn conclude(disks: &[RebuiltDisk]) -> Result<ExitCode, Failure> {
    let kept = disks.iter().filter(|it| it.index_kept);
    let kept = Vec::from_iter(kept.map(|it| it.folder.display().to_string()));
    if kept.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    Err(Failure::failed(format!(
        "kept the old index of {}: the log is damaged, and a new index would know less. Start Ringfort, and run `ringfort scrub \
         --wait` and `ringfort doctor`. Rebuild the index once the damage is gone",
        kept.join(", ")
    )))
}

fn rebuild(data: &Path, folder: &Path) -> Result<(Engine, RecoveryReport), Failure> {
    let named = |why: &dyn std::fmt::Display| format!("disk {}: {why}", folder.display());
    // A disk's own copy of the layout stays old until the disk opens, so the node's decides.
    let of_node = layout_store::look_at_layout(data);
    if matches!(&of_node, Ok(Some(layout)) if layout.needs_raise()) {
        return Err(Failure::usage(
            "this store is below feature level 6: start it once, which raises it, and then repeat this command",
        ));
    }
    let disk = OsDisk::open(folder).map_err(|error| Failure::failed(named(&error)))?;
    let layout = match disk_layout::read(folder) {
        Ok(Some(layout)) => Some(layout),
        _ => of_node.map_err(Failure::failed)?,
    };
    let options = EngineOptions {
        layout: layout.as_ref().map(Into::into).unwrap_or_default(),
        ..EngineOptions::default()
    };
    Engine::rebuild_index(Arc::new(disk), options).map_err(|error| Failure::failed(named(&error)))
}

fn in_figures(engine: &Engine, folder: PathBuf, report: &RecoveryReport) -> RebuiltDisk {
    let stats = engine.stats();
    RebuiltDisk {
        disk: engine.disk_id().to_string(),
        folder,
        rows: stats.rows + stats.parts,
        chunks: stats.chunks,
        records_read: report.records_replayed,
        index_kept: report.is_index_kept,
        rotten: report.rot.len() + report.holes.iter().filter(|it| it.from > 0).count(),
        missing_segments: report.missing_segments.len(),
        lost_partitions: report.lost_partitions.len(),
    }
}

/// The disks that a folder's settings name.
fn disks_of(data: &Path) -> Result<Vec<PathBuf>, Failure> {
    let in_process = ringfort_server::server::disks_of(data)?;
    if !in_process.is_empty() {
        return Ok(in_process);
    }
    let disks = node::remembered_disks(data)?;
    // Opening would make an absent folder.
    if let Some(absent) = disks.iter().find(|disk| !disk.is_dir()) {
        return Err(Failure::usage(format!(
            "the disk folder {} does not exist: is {} the --data folder of a node?",
            absent.display(),
            data.display()
        )));
    }
    Ok(disks)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::id::{ClusterId, DiskId};

    #[tokio::test]
    async fn an_index_is_built_anew_from_the_segments() {
        let folder = tempfile::tempdir().unwrap();
        let disk = folder.path().join("disk1");
        let os = Arc::new(OsDisk::open(&disk).unwrap());
        let ids = (DiskId([1; 16]), ClusterId([2; 16]));
        let engine = Engine::create(os, ids.0, ids.1, EngineOptions::default()).unwrap();
        drop(engine);
        let args = |data: &Path| RebuildArgs {
            data: vec![data.to_owned(), PathBuf::from("further")],
            json: true,
        };
        assert_eq!(run(args(folder.path())).await.unwrap(), ExitCode::SUCCESS);
        assert!(disk.join("index.redb").is_file());
        // An invalid folder is reported and left unchanged.
        let other = tempfile::tempdir().unwrap();
        let refusal = run(args(other.path())).await.unwrap_err();
        assert!(refusal.message.contains("does not exist"), "{refusal}");
        let left = std::fs::read_dir(other.path()).unwrap();
        assert_eq!(left.count(), 0);
    }
}
