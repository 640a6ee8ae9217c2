//! Copies of a store's own small files on its other disks, so that it can lose any disk, also the first one.
//!
//! They are in the folder `store` of each further disk. The server runs from one while the first disk is away (`home`), and
//! recovers them when it is replaced. The layout gets there through the mirror. `control`, what the node has promised as a member
//! of the control set, is not copied: with an old copy, the node could decide a layout twice.

use super::folders::{FOLDER, has_copy};
use super::manifest::ServerManifest;
use crate::failure::Failure;
use crate::folder::{self, admin_token};
use crate::settings::protections;
use crate::start_advice::missing_disk;
use ringfort_control::acceptor::ControlAcceptor;
use ringfort_control::file::{self, FileError, Secrecy};
use ringfort_control::layout_store::look_at_layout;
use ringfort_control::mirror::{LayoutCopy, is_majority};
use ringfort_jobs::report;
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_storage_node::folders::{Held, look_into};
use ringfort_wire::blocking::spawn_blocking;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Between two tries to write a copy.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// The last one is written last: if it exists, all do.
const FILES: &[(&str, Secrecy)] = &[
    ("settings.json", Secrecy::Plain),
    ("layout", Secrecy::Plain),
    (protections::FILE, Secrecy::Plain),
    ("admin-token", Secrecy::Secret),
    (admin_token::HISTORY_FILE, Secrecy::Secret),
    (folder::first_secret::FORMER_FILE, Secrecy::Secret),
    ("root-key.json", Secrecy::Secret),
    ("root-key.made", Secrecy::Plain),
    ("authority.key", Secrecy::Secret),
    ("authority.crt", Secrecy::Plain),
    ("node.key", Secrecy::Secret),
    ("node.crt", Secrecy::Plain),
    ("tls/server.key", Secrecy::Secret),
    ("tls/server.crt", Secrecy::Plain),
    ("tls/ca.crt", Secrecy::Plain),
    ("admin-endpoint.json", Secrecy::Plain),
    ("recovery", Secrecy::Plain),
    (super::takeover::RECORD_FILE, Secrecy::Secret),
    ("server.json", Secrecy::Plain),
];

/// Recovers the files if the first folder of `--data` is new and further ones have copies.
pub(super) fn recover_files(folders: &[PathBuf]) -> Result<(), Failure> {
    let data = &folders[0];
    if data.join("server.json").exists() {
        return Ok(());
    }
    let mut newest: Option<(Layout, PathBuf)> = None;
    let mut unusable = Vec::new();
    let age = |layout: &Layout| (layout.era, layout.version);
    for folder in folders[1..].iter().filter(|folder| has_copy(folder)) {
        let copy = folder.join(FOLDER);
        match look_at_copy(&copy) {
            Ok(Some(layout)) => {
                let newest_age = newest.as_ref().map(|(newest, _)| age(newest));
                if newest_age.is_none_or(|newest| newest < age(&layout)) {
                    newest = Some((layout, copy));
                }
            }
            Ok(None) => {}
            Err(_) => unusable.push(copy.display().to_string()),
        }
    }
    let unusable = unusable.join(", ");
    let Some((layout, copy)) = newest else {
        return match unusable.is_empty() {
            true => Ok(()),
            false => Err(Failure::failed(format!(
                "{} is empty, and the copies of the server's own files in {unusable} cannot be read or are damaged: restore \
                 {} from a backup. Do not empty the other folders: they contain data",
                data.display(),
                data.display()
            ))),
        };
    };
    if !unusable.is_empty() {
        tracing::warn!(%unusable, "ignoring damaged copies of the server's own files: another disk has a good one");
    }
    let disk = data.join("disk1");
    let held = look_into(&disk);
    if held == Held::Unknown {
        return Err(Failure::failed(format!(
            "cannot read the disk in {}: make it usable and start again",
            disk.display()
        )));
    }
    if held == Held::Nothing {
        // A file system may be mounted in a moment.
        return Err(Failure::failed(format!(
            "{} is empty, but it was the first folder of the server that {} belongs to: is its file system mounted?",
            data.display(),
            copy.display(),
        )).with_steps(missing_disk(&disk, layout.replicas == 1, "--data")));
    }
    if keeps_vote(&layout, &folders[1..]) {
        ControlAcceptor::reset(data).map_err(Failure::start)?;
        copy_files(&copy, data).map_err(Failure::start)?;
        tracing::warn!(from = %copy.display(), "restored the server's own files; the new disk is filled from the others");
        return Ok(());
    }
    ControlAcceptor::mark_lost(data).map_err(Failure::start)?;
    copy_files(&copy, data).map_err(Failure::start)?;
    tracing::warn!(from = %copy.display(), "restored the server's own files, but not its vote on the layout: `ringfort doctor` says what to do");
    Ok(())
}

/// Whether the server is its cluster's only node, and so many copies are left that one has the newest layout.
fn keeps_vote(layout: &Layout, further: &[PathBuf]) -> bool {
    let copies: Vec<_> = further
        .iter()
        .filter_map(|disk| LayoutCopy::read(&disk.join(FOLDER)).ok().flatten())
        .collect();
    let mirrored = count_mirrored(layout, &copies);
    let counted = layout
        .disks
        .iter()
        .filter(|it| it.standing == DiskStanding::In);
    layout.nodes.len() == 1
        && layout.replicas > 1
        && is_majority(mirrored, counted.count().max(further.len() + 1), false)
}

/// How many copies count towards a majority: those that the mirror of this layout's cluster has written.
pub(super) fn count_mirrored<'a>(
    layout: &Layout,
    copies: impl IntoIterator<Item = &'a LayoutCopy>,
) -> usize {
    let counts = |copy: &&LayoutCopy| copy.is_mirrored() && copy.layout.cluster == layout.cluster;
    copies.into_iter().filter(counts).count()
}

/// The layout of a copy whose files can be used.
fn look_at_copy(copy: &Path) -> Result<Option<Layout>, Failure> {
    folder::read_json::<ServerManifest>(&copy.join("server.json"))?;
    look_at_layout(copy).map_err(Failure::start)
}

/// Copies all files to a first folder that was replaced.
fn copy_files(from: &Path, to: &Path) -> Result<(), FileError> {
    copy_some(from, to, |_| true)
}

/// Gives a first folder that has returned what was written in its absence. Its own secrets stay, because an operator may have
/// replaced them. Only an admin token that has been revoked meanwhile goes.
pub(super) fn bring_back(copy: &Path, first: &Path) -> Result<(), FileError> {
    let is_token_revoked = admin_token::is_revoked(first, copy);
    copy_some(copy, first, |name| match name {
        "settings.json" | protections::FILE | admin_token::HISTORY_FILE | "recovery" => true,
        "admin-token" if is_token_revoked => true,
        _ => !first.join(name).exists(),
    })
}

/// Copies those of the wanted files that differ.
fn copy_some(from: &Path, to: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<(), FileError> {
    for &(name, secrecy) in FILES.iter().filter(|(name, _)| is_wanted(name)) {
        let source = from.join(name);
        let copy_path = to.join(name);
        if let Some(bytes) = folder::copies::read(&source)?
            && !file::read(&copy_path).is_ok_and(|found| found.as_ref() == Some(&bytes))
        {
            file::create_folder(copy_path.parent().unwrap_or(to))?;
            file::write_durably(&copy_path, &bytes, secrecy)?;
        }
    }
    Ok(())
}

/// Updates the copy on a disk, unless the disk is away or belongs to another store.
fn update_copy(home: &Path, disk: &Path) -> Result<(), FileError> {
    let copy = disk.join(FOLDER);
    let cluster = |folder| look_at_layout(folder).map(|it| it.map(|layout| layout.cluster));
    let found = cluster(&copy)?;
    if found.is_none() || found != cluster(home)? {
        let source = std::io::Error::other("its disk is missing");
        return Err(FileError::Io {
            what: "use",
            path: copy.clone(),
            source,
        });
    }
    copy_some(home, &copy, |name| name != "layout")
}

/// Updates the copy in the folder of a further disk with each new layout, and when `is_prepared` changes, until `shutdown`
/// turns true.
pub(super) async fn keep(
    data: PathBuf,
    disk: PathBuf,
    mut layouts: watch::Receiver<Option<Arc<Layout>>>,
    mut is_prepared: watch::Receiver<bool>,
    mut shutdown: watch::Receiver<bool>,
) {
    if std::path::absolute(&data).is_ok_and(|data| data == disk.join(FOLDER)) {
        return;
    }
    let mut is_told = false;
    loop {
        drop(layouts.borrow_and_update());
        drop(is_prepared.borrow_and_update());
        let from = data.clone();
        let to = disk.clone();
        let copied = spawn_blocking(move || update_copy(&from, &to)).await;
        let error = match copied {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(error.to_string()),
            Err(error) => Some(error.to_string()),
        };
        if let Some(error) = &error {
            report::error(error);
        }
        report::pass_finished();
        let has_failed = error.is_some();
        if let Some(error) = error.filter(|_| !is_told) {
            tracing::warn!(%error, "cannot copy the server's own files to a disk; trying again");
        }
        is_told = has_failed;
        tokio::select! {
            changed = layouts.changed() => if changed.is_err() { return },
            changed = is_prepared.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(AGAIN_AFTER), if has_failed => {}
            _ = shutdown.wait_for(|ends| *ends) => return,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
pub(super) mod tests {
    use super::*;
    use crate::server::folders::{ANCHOR, check_new, check_order};
    use ringfort_control::layout_store::LayoutStore;
    use ringfort_engine::disk::os::NEW_DISK;
    use ringfort_ring::id::{ClusterId, DiskId, NodeId};

    #[test]
    fn a_replaced_first_disk_gets_back_what_another_one_knows() {
        let parent = tempfile::tempdir().unwrap();
        let [a, b] = ["a", "b"].map(|name| parent.path().join(name));
        let folders = [a.clone(), b.clone()];
        assert_eq!(recover_files(&folders), Ok(()));
        file::create_folder(&a).unwrap();
        let write = |name: &str, bytes: &[u8]| {
            file::write_durably(&a.join(name), bytes, Secrecy::Plain).unwrap();
        };
        write("admin-token", b"token");
        let cluster = ClusterId::from_u128(7);
        let made = serde_json::json!({
            "cluster": cluster.to_string(), "nodes": [], "replicas": 3, "partitions": 1, "is_store": true
        });
        write("server.json", made.to_string().as_bytes());
        // Without a layout there is nothing to bring back.
        copy_files(&a, &b.join(FOLDER)).unwrap();
        std::fs::remove_dir_all(&a).unwrap();
        assert_eq!(recover_files(&folders), Ok(()));
        assert!(!a.exists());
        let layouts = LayoutStore::open(&b.join(FOLDER), cluster).unwrap();
        layouts.adopt(layout(cluster)).unwrap();
        let refusal = recover_files(&folders).unwrap_err();
        assert!(refusal.message.contains("&& echo lost >"), "{refusal}");
        // A damaged copy does not stop a good one, and is never a reason to start over.
        let damaged = parent.path().join("c");
        copy_files(&b.join(FOLDER), &damaged.join(FOLDER)).unwrap();
        std::fs::write(damaged.join(FOLDER).join("layout"), b"rotten").unwrap();
        let refusal = recover_files(&[a.clone(), damaged.clone()]).unwrap_err();
        assert!(refusal.message.contains("Do not empty"), "{refusal}");
        let folders = [a.clone(), damaged, b.clone()];
        file::create_folder(&a.join("disk1")).unwrap();
        write("disk1/new-disk", b"");
        assert_eq!(recover_files(&folders), Ok(()));
        assert_eq!(
            file::read(&a.join("admin-token")).unwrap().unwrap(),
            b"token"
        );
        assert!(!file::is_readable_by_others(&a.join("admin-token")).unwrap());
        assert!(a.join("layout").is_file() && a.join("server.json").is_file());
        // The copy of the layout may be older than what the node has promised.
        let layouts = Arc::new(LayoutStore::open(&a, cluster).unwrap());
        let acceptor = ControlAcceptor::open(&a, NodeId::from_u128(1), layouts).unwrap();
        assert!(acceptor.standing().is_lost);
    }

    #[test]
    fn a_store_and_its_further_disks_are_told_apart() {
        let parent = tempfile::tempdir().unwrap();
        let [a, b, new, node] = ["a", "b", "new", "node"].map(|name| parent.path().join(name));
        for (folder, file) in [
            (&a, "server.json"),
            (&b, ANCHOR),
            (&node, "membership.json"),
        ] {
            std::fs::create_dir(folder).unwrap();
            std::fs::write(folder.join(file), b"").unwrap();
        }
        let refusal = |folders: &[&PathBuf]| {
            let folders: Vec<PathBuf> = folders.iter().map(|&folder| folder.clone()).collect();
            check_order(&folders).map_err(|refusal| refusal.message)
        };
        assert_eq!(refusal(&[&a, &b, &new]), Ok(()));
        assert_eq!(refusal(&[&new]), Ok(()));
        for wrong in [&[&b][..], &[&b, &a], &[&b, &new]] {
            assert!(refusal(wrong).unwrap_err().contains("further disk"));
        }
        for wrong in [[&new, &a], [&a, &node]] {
            assert!(refusal(&wrong).unwrap_err().contains("first folder"));
        }
        // The folder of a lost disk gets a spare copy before it becomes a disk again.
        std::fs::remove_file(b.join(ANCHOR)).unwrap();
        std::fs::create_dir(b.join(FOLDER)).unwrap();
        std::fs::write(b.join(FOLDER).join("server.json"), b"").unwrap();
        assert!(refusal(&[&b]).is_err());
    }

    #[test]
    fn a_store_that_was_there_is_not_begun_anew() {
        let parent = tempfile::tempdir().unwrap();
        let [a, b] = ["a", "b"].map(|name| parent.path().join(name));
        let folders = [a.clone(), b.clone()];
        std::fs::create_dir_all(a.join("disk1")).unwrap();
        std::fs::create_dir(&b).unwrap();
        assert_eq!(check_new(&folders), Ok(()));
        for (file, says) in [
            (a.join("disk1").join(NEW_DISK), "remove the file"),
            (a.join(NEW_DISK), "remove the file"),
            (a.join("disk1").join(ANCHOR), "store's own files"),
            (b.join(ANCHOR), "disk of another store"),
        ] {
            std::fs::write(&file, b"").unwrap();
            let refusal = check_new(&folders).unwrap_err();
            assert!(refusal.message.contains(says), "{refusal}");
            std::fs::remove_file(&file).unwrap();
        }
        std::fs::write(a.join("disk1").join(NEW_DISK), b"").unwrap();
        std::fs::create_dir(b.join(FOLDER)).unwrap();
        std::fs::write(b.join(FOLDER).join("server.json"), b"").unwrap();
        assert_eq!(check_new(&folders), Ok(()));
        assert!(check_new(&folders[..1]).is_err());
    }

    /// That of a store with one disk.
    pub(in crate::server) fn layout(cluster: ClusterId) -> Layout {
        use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
        let node = NodeSpec {
            id: NodeId::from_u128(1),
            name: "n1".to_owned(),
            address: "a:1".to_owned(),
            zone: String::new(),
            disks: vec![DiskSpec {
                id: DiskId::from_u128(1),
                capacity_bytes: 1,
            }],
        };
        let topology = Topology {
            cluster,
            replicas: 1,
            control: vec![node.id],
            nodes: vec![node],
        };
        ringfort_ring::assign::first_layout(&topology, 1).unwrap()
    }
}
