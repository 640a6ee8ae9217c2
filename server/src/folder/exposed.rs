//! Warns of secrets that every user of the machine can read, for example after `chmod -R 777`.

use ringfort_admin_api::figures::quoted;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

const SECRETS: [&str; 6] = [
    "admin-token",
    "root-key.json",
    "keyring",
    "authority.key",
    "node.key",
    "tls/server.key",
];

/// Logs the exposed secrets of a process's folder, and the command that hides them. Blocks.
pub(super) fn warn(folder: &Path) {
    let files = find(folder).join(", ");
    if !files.is_empty() {
        let folder = quoted(&folder.to_string_lossy());
        tracing::warn!(
            %files,
            "every user of this machine can read these secrets: run `chmod -R go-rwx {folder}`, and do the same for its other disks"
        );
    }
}

/// Access for the group does not count, because Kubernetes grants it on every volume with `fsGroup`.
fn find(folder: &Path) -> Vec<&'static str> {
    let allows = |path: &Path, bit: u32| path.metadata().is_ok_and(|it| it.mode() & bit != 0);
    let is_exposed = |name: &&str| allows(folder, 0o001) && allows(&folder.join(name), 0o004);
    SECRETS.into_iter().filter(is_exposed).collect()
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use std::fs::{Permissions, set_permissions};
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_secret_is_exposed_if_others_can_reach_and_read_it() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("keyring");
        std::fs::write(&file, b"").unwrap();
        for (of_folder, of_file, count) in [(0o777, 0o777, 1), (0o700, 0o777, 0), (0o777, 0o660, 0)]
        {
            set_permissions(folder.path(), Permissions::from_mode(of_folder)).unwrap();
            set_permissions(&file, Permissions::from_mode(of_file)).unwrap();
            assert_eq!(find(folder.path()).len(), count);
        }
    }
}
