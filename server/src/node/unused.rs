//! Keeps a new cluster off what an earlier one has left.

use super::NodeSettings;
use crate::failure::Failure;
use crate::folder;
use crate::start_advice::lost_node_folder;
use ringfort_engine::Engine;
use ringfort_engine::disk::read_only::ReadOnlyDisk;
use ringfort_storage_node::folders::{Held, look_into};
use ringfort_wire::authority::Authority as CertificateAuthority;

/// A new layout over an earlier cluster's disks would drop their rows.
pub fn check_unused(settings: &NodeSettings) -> Result<(), Failure> {
    for path in settings.disks.iter().filter(|it| it.is_dir()) {
        let shown = path.display();
        let failed =
            |why: &dyn std::fmt::Display| Failure::failed(format!("--disk {shown}: {why}"));
        let disk = ReadOnlyDisk::open(path).map_err(|error| failed(&error))?;
        if Engine::exists(&disk).map_err(|error| failed(&error))? {
            return Err(Failure::usage(format!(
                "{shown} holds a disk of an earlier cluster, whose objects a new cluster would lose: give an empty --disk folder."
            )).with_steps(lost_node_folder(&settings.data, &settings.disks)));
        }
    }
    // The authority holds the cluster's id, so the other nodes could join with their old disks. An interrupted `init` has saved
    // its settings first.
    let data = &settings.data;
    let has_authority = CertificateAuthority::load(data)
        .map_err(Failure::start)?
        .is_some();
    if has_authority && !folder::remembered_path(data).exists() {
        return Err(Failure::usage(format!(
            "{} holds the authority.key and authority.crt of an earlier cluster, which `cluster init` cannot bring back: move \
             them away to create a new one. `ringfort cluster restore --pin none` brings back the old one from its disks",
            data.display()
        )));
    }
    Ok(())
}

/// Recognises a lost system disk, for a node that has neither a membership nor a token.
pub(super) fn lost_folder(settings: &NodeSettings) -> Option<Failure> {
    let used = settings
        .disks
        .iter()
        .find(|it| matches!(look_into(it), Held::Disk(_)))?;
    let (used, data) = (used.display(), settings.data.display());
    Some(Failure::usage(format!(
        "{used} is a disk of a cluster, but {data} lacks the node's own files, and there is no --join TOKEN"
    )).with_steps(lost_node_folder(&settings.data, &settings.disks)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::NodeArgs;

    #[test]
    fn a_used_disk_or_a_restored_authority_is_refused() {
        use ringfort_engine::disk::{Disk as _, os::OsDisk};
        let data = tempfile::tempdir().unwrap();
        let settings =
            NodeSettings::new(&NodeArgs::default(), data.path(), Default::default()).unwrap();
        let disk = || OsDisk::open(&settings.disks[0]).unwrap();
        let refusal = || check_unused(&settings).unwrap_err().message;
        drop(disk());
        CertificateAuthority::create(Default::default())
            .unwrap()
            .save(data.path())
            .unwrap();
        assert!(refusal().contains("move them away"));
        // The original disks may hold a pin, and the writes after it.
        assert!(refusal().contains("`ringfort cluster restore --pin none`"));
        // As after an interrupted `init`.
        settings.remember().unwrap();
        assert_eq!(check_unused(&settings), Ok(()));
        disk().create("segment-0000000000000002", 0).unwrap();
        assert!(refusal().contains("give an empty --disk"));
    }
}
