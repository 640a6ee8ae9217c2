//! A server's part in a restore: its own files, and the recovery that a lone server needs no operator for.

use super::folders::{FOLDER, NESTED, has_copy};
use super::manifest::ServerManifest;
use super::{minio_keys, nodes, spare};
use crate::failure::Failure;
use crate::folder::{self, probe};
use ringfort_admin_api::recovery::RecoveryRequest;
use ringfort_admin_server::Recover;
use ringfort_control::disk_layout;
use ringfort_control::file::{self, Secrecy};
use ringfort_ring::layout::{Layout, NodeEntry};
use ringfort_wire::blocking::spawn_blocking;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const MADE: &str = "server.json";
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The copies of a server's own files on these disks.
pub(crate) fn copies(disks: &[PathBuf]) -> Vec<PathBuf> {
    let further = disks.iter().filter(|it| has_copy(it));
    further.map(|it| it.join(FOLDER)).collect()
}

pub(crate) fn is_server(homes: &[PathBuf], node: &NodeEntry) -> bool {
    node.address == nodes::IN_PROCESS || homes.iter().any(|it| it.join(MADE).exists())
}

/// Gives the first folder its files, if it lacks them. Returns true if there was no copy, so that its secrets are lost.
pub(crate) fn rebuild(
    data: &Path,
    homes: &[PathBuf],
    layout: &Layout,
    node: &NodeEntry,
) -> Result<bool, Failure> {
    if data.join(MADE).exists() {
        return Ok(false);
    }
    if let Some(copy) = homes.iter().find(|it| *it != data) {
        return spare::bring_back(copy, data)
            .map(|()| false)
            .map_err(Failure::start);
    }
    if layout.nodes.len() > 1 {
        return Err(Failure::usage(
            "this store was created with --nodes: restore its whole folder, and give that as --data",
        ));
    }
    // The catalog has the first key, or an operator has deleted it.
    let mark = data.join("root-key.made");
    file::write_durably(&mark, b"", Secrecy::Plain).map_err(Failure::start)?;
    // Nothing on the disks says whether the key was in use. An ordinary store may only share MinIO's environment.
    let keys = data.ends_with(NESTED).then(minio_keys).transpose()?;
    let made = ServerManifest {
        minio_key: keys.flatten().map(|it| it.0[0].1.fingerprint().to_string()),
        cluster: layout.cluster.to_string(),
        nodes: vec![node.id.to_string()],
        replicas: layout.replicas,
        code: layout.standard_code(),
        partitions: layout.standard_partitions(),
        is_store: true,
        ..ServerManifest::default()
    };
    folder::write_json(&data.join(MADE), &made, Secrecy::Plain).map(|()| true)
}

/// Whether `cluster restore` has marked one of the disks, and no recovery has followed. Opening a disk reports a damaged mark.
/// Blocks.
fn is_pending(disks: &[PathBuf]) -> bool {
    probe::each(disks, |it| disk_layout::is_pending(it).unwrap_or(false)).contains(&Some(true))
}

/// Does what `unsafe-recover --restored` does for a cluster.
pub(super) async fn finish(recover: Arc<dyn Recover>, disks: Vec<PathBuf>) {
    let mut told = String::new();
    loop {
        let disks = disks.clone();
        let pending = spawn_blocking(move || is_pending(&disks)).await;
        if !pending.unwrap_or(false) {
            return;
        }
        let request = RecoveryRequest {
            restored: true,
            ..RecoveryRequest::default()
        };
        let Err(why) = recover.carry_out(request).await else {
            return;
        };
        if why != told {
            tracing::warn!(%why, "cannot finish the restore yet; trying again");
            told = why;
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}
