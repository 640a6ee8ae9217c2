//! Keeps a new cluster off what an earlier one has left.

use super::NodeSettings;
use crate::failure::Failure;
use crate::folder;
use ringfort_engine::Engine;
use ringfort_engine::disk::read_only::ReadOnlyDisk;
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
                "{shown} holds a disk of an earlier cluster, whose objects a new cluster would lose: give an empty --disk folder. \
                 To get the objects back, run `ringfort extract --disk {shown} --to FOLDER`, with a --disk for each old disk"
            )));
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
             them away to create a new one. `ringfort extract` reads the objects from the old disks",
            data.display()
        )));
    }
    Ok(())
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
        // As after an interrupted `init`.
        settings.remember().unwrap();
        assert_eq!(check_unused(&settings), Ok(()));
        disk().create("segment-0000000000000002", 0).unwrap();
        assert!(refusal().contains("give an empty --disk"));
    }
}
