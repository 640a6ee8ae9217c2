//! The *recovery kit*: one file with all that a restore needs besides the data disks. It holds the built-in encryption keys, the
//! admin token, and the key and certificate of the cluster's CA.
//!
//! ```text
//! NAME:KEY                       one line for each key, as in any key file
//! # ringfort-kit-1 CRC32C JSON   everything else. The checksum covers the keys too
//! ```
//!
//! To readers of key files, the last line is a comment. So `kms import` and `extract` take a kit as well.

use crate::failure::Failure;
use crate::input::text;
use crate::{folder, member, secrets, server};
use ringfort_admin_server::hash_token;
use ringfort_control::layout_store::look_at_layout;
use ringfort_control::{file, keyring};
use ringfort_kms::KeyFile;
use ringfort_ring::id::ClusterId;
use ringfort_wire::authority::Authority;
use ringfort_wire::message::KeyringEntry;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

const MARKER: &str = "# ringfort-kit-1 ";

/// The contents of a recovery kit.
pub struct Kit {
    /// Empty if the store keeps all its keys in a key file or in Vault.
    pub keys: KeyFile,
    secrets: KitSecrets,
}

#[derive(Serialize, Deserialize)]
struct KitSecrets {
    cluster: String,
    admin_token: String,
    /// The CA's key as PEM, and its certificate as hexadecimal DER. A server that nobody can join has no CA.
    authority: Option<(String, String)>,
}

#[cfg(test)]
ringfort_pins::pin_json!(KitSecrets);

impl Kit {
    /// Makes a kit without keys from the data folder of a member of `cluster`. `token` is used if the folder has no admin token.
    pub fn gather(data: &Path, cluster: String, token: String) -> Result<Self, Failure> {
        let refusal = |why: &str| Err(Failure::usage(format!("{} {why}", data.display())));
        let layout = look_at_layout(data).map_err(Failure::start)?;
        if layout.is_none_or(|it| it.cluster.to_string() != cluster) {
            return refusal("is not a folder of the store that answered: correct --data");
        }

        let hash = member::admin_token_hash(data)?;
        let authority = Authority::load(data).map_err(Failure::start)?;
        if hash.is_some() && authority.is_none() {
            return refusal("lacks the cluster's CA: run this on a node of the control set");
        }
        let admin_token = stored_token(data)?.unwrap_or(token);
        if hash.is_some_and(|it| it != hash_token(&admin_token)) {
            return refusal(
                "lacks the admin token: run this on the node that created the cluster, or add --admin-token-file",
            );
        }

        let secrets = KitSecrets {
            cluster,
            admin_token,
            authority: authority.map(|it| (it.key_pem(), hex::encode(it.certificate()))),
        };
        let keys = KeyFile(Vec::new());
        Ok(Self { keys, secrets })
    }

    /// Returns the file's text, which contains the secrets.
    pub fn to_text(&self) -> Result<String, Failure> {
        let json = serde_json::to_string(&self.secrets).map_err(Failure::failed)?;
        let keys = self.keys.to_text();
        Ok(format!("{keys}{MARKER}{} {json}\n", checksum(&keys, &json)))
    }

    /// Reads and verifies a kit.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let shown = path.display();
        let kit = Self::parse(&text::read("kit", path)?).ok_or_else(|| Failure::usage(format!(
            "{shown} is damaged, or is not a recovery kit: give an unchanged file from `ringfort kms export --kit`"
        )))?;
        if file::is_readable_by_others(path).map_err(Failure::start)? {
            tracing::warn!("other users can read the secrets in {shown}: set its mode to 0600");
        }
        kit.authority()?;
        Ok(kit)
    }

    fn parse(text: &str) -> Option<Self> {
        let (keys, rest) = text.split_once(MARKER)?;
        let (stated, json) = rest.trim_ascii().split_once(' ')?;
        let json = json.trim_ascii();
        // A vault or an editor may have changed the white space, so lay the lines out again as `KeyFile::to_text` does.
        let lines = keys.lines().filter(|it| !it.trim_ascii().is_empty());
        let keys = String::from_iter(lines.map(|line| {
            let words = Vec::from_iter(line.split_ascii_whitespace());
            words.join(" ").replace(" #", "  #") + "\n"
        }));
        let is_intact = stated == checksum(&keys, json);
        let keys = match keys.as_str() {
            "" => KeyFile(Vec::new()),
            lines => KeyFile::parse(lines).ok()?,
        };
        let secrets = serde_json::from_str(json).ok()?;
        is_intact.then_some(Self { keys, secrets })
    }

    /// Refuses the kit of another cluster.
    pub(super) fn check_cluster(&self, cluster: ClusterId) -> Result<(), Failure> {
        let own = &self.secrets.cluster;
        if *own == cluster.to_string() {
            return Ok(());
        }
        Err(Failure::usage(format!(
            "the kit is from cluster {own}, but these disks are from {cluster}: give their own kit. Nothing was changed"
        )))
    }

    /// Returns whether `data` holds a key, a CA or an admin token that the kit lacks.
    pub fn is_stale(&self, data: &Path) -> Result<bool, Failure> {
        let mut held = Vec::new();
        for folder in keyring_folders(data)? {
            // The restore's report names an unreadable keyring.
            let entries = keyring::read_entries(&folder.join(keyring::FILE_NAME));
            held.extend(entries.unwrap_or_default());
        }
        let is_in_kit = |entry: &KeyringEntry| {
            let mut keys = self.keys.0.iter();
            keys.any(|(_, key)| *key.as_bytes() == entry.material)
        };
        Ok(!held.iter().flatten().all(is_in_kit)
            || self.has_other_token(data)?
            || (self.secrets.authority.is_none() && data.join("authority.crt").exists()))
    }

    /// Whether the admin token of `data` has been replaced. A file that differs only as rot would does not count.
    fn has_other_token(&self, data: &Path) -> Result<bool, Failure> {
        let own = &self.secrets.admin_token;
        if let Some(hash) = member::admin_token_hash(data)? {
            return Ok(hash != hash_token(own));
        }
        let path = folder::admin_token_path(data);
        if folder::copies::is_rotten(&file::read(&path), format!("{own}\n").as_bytes()) {
            tracing::warn!(
                "{} is damaged: after a restore, write the kit's admin_token into it",
                path.display()
            );
            return Ok(false);
        }
        Ok(stored_token(data)?.is_some_and(|it| it != *own))
    }

    /// Writes the CA and the admin token into a data folder that is being rebuilt. Those in the folder or the environment win.
    pub(super) fn install_secrets(&self, data: &Path) -> Result<(), Failure> {
        if let Some(authority) = self.authority()?
            && Authority::load(data).map_err(Failure::start)?.is_none()
        {
            authority.save(data).map_err(Failure::start)?;
        }
        match stored_token(data)?.or(folder::admin_token::chosen_for_new_folder(data)?) {
            Some(_) => Ok(()),
            None => folder::write_admin_token(data, &self.secrets.admin_token),
        }
    }

    /// Adds the kit's keys to the keyring in `data`. Numbers their generations as `kms import` does.
    pub(super) fn install_keys(&self, data: &Path, cluster: ClusterId) -> Result<(), Failure> {
        let by_name = self.keys.0.chunk_by(|one, other| one.0 == other.0);
        let numbered = by_name.flat_map(|keys| keys.iter().zip(1..));
        let entries = numbered.map(|((name, key), generation)| KeyringEntry {
            name: name.to_string(),
            generation,
            material: *key.as_bytes(),
        });
        keyring::add_entries(data, cluster, entries.collect()).map_err(Failure::failed)
    }

    pub(super) fn authority(&self) -> Result<Option<Authority>, Failure> {
        let Some((key, certificate)) = &self.secrets.authority else {
            return Ok(None);
        };
        let certificate = hex::decode(certificate).map_err(Failure::usage)?;
        let authority = Authority::from_parts(key, &certificate);
        authority.map(Some).map_err(Failure::usage)
    }
}

/// A server that runs several nodes has a keyring for each.
pub(super) fn keyring_folders(data: &Path) -> Result<Vec<PathBuf>, Failure> {
    let disks = server::disks_of(data)?;
    let nodes = disks.iter().filter_map(|it| it.parent());
    let folders = nodes.chain(disks.is_empty().then_some(data));
    Ok(folders
        .filter(|it| it.is_dir())
        .map(Path::to_owned)
        .collect())
}

fn stored_token(data: &Path) -> Result<Option<String>, Failure> {
    let path = folder::admin_token_path(data);
    path.exists().then(|| secrets::read_line(&path)).transpose()
}

fn checksum(keys: &str, json: &str) -> String {
    format!("{:08x}", crc32c::crc32c([keys, json].concat().as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> ClusterId {
        ClusterId::from_u128(1)
    }

    fn kit(keys: u8, token: &str) -> Kit {
        let lines = Vec::from_iter((1..=keys).map(|it| hex::encode([it; 32])));
        let secrets = KitSecrets {
            cluster: cluster().to_string(),
            admin_token: token.to_owned(),
            authority: None,
        };
        let keys = KeyFile::parse(&lines.join("\n")).unwrap_or(KeyFile(Vec::new()));
        Kit { keys, secrets }
    }

    #[test]
    fn a_damaged_or_foreign_kit_is_refused() {
        for kit in [kit(0, "token"), kit(2, "token")] {
            let text = kit.to_text().unwrap();
            assert_eq!(Kit::parse(&text).unwrap().keys, kit.keys);
            let pasted = format!("\n{}", text.replace("  ", "\t").replace('\n', " \r\n\n  "));
            assert_eq!(Kit::parse(&pasted).unwrap().keys, kit.keys);
            for at in 0..text.len() - 1 {
                let mut bytes = text.clone().into_bytes();
                bytes[at] ^= 1;
                assert!(
                    Kit::parse(&String::from_utf8(bytes).unwrap()).is_none(),
                    "{at}"
                );
                assert!(Kit::parse(&text[..at]).is_none(), "{at}");
            }
            assert!(kit.check_cluster(cluster()).is_ok());
            assert!(kit.check_cluster(ClusterId::from_u128(2)).is_err());
        }
    }

    #[test]
    fn a_damaged_keyring_is_reported_until_a_kit_refills_it() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path();
        let reported = || crate::restore::unreadable_keyrings(data).unwrap().len();
        assert_eq!(reported(), 0);

        let path = data.join(keyring::FILE_NAME);
        file::write_durably(&path, b"rotten", file::Secrecy::Secret).unwrap();
        assert_eq!(reported(), 1);
        let kit = kit(1, "token");
        assert!(!kit.is_stale(data).unwrap());
        kit.install_keys(data, cluster()).unwrap();
        assert_eq!(reported(), 0);
    }

    #[test]
    fn a_rotten_token_does_not_make_the_kit_stale() {
        let data = tempfile::tempdir().unwrap();
        let path = folder::admin_token_path(data.path());
        for bit in 0..48 {
            let mut bytes = *b"token\n";
            bytes[bit / 8] ^= 1 << (bit % 8);
            file::write_durably(&path, &bytes, file::Secrecy::Secret).unwrap();
            assert!(!kit(0, "token").is_stale(data.path()).unwrap(), "{bit}");
        }
    }

    #[test]
    fn a_stale_kit_is_noticed_and_replaces_nothing() {
        let folder = tempfile::tempdir().unwrap();
        for (kit, is_stale) in [
            (kit(2, "new"), false),
            (kit(1, "new"), true),
            (kit(2, "old"), true),
        ] {
            kit.install_secrets(folder.path()).unwrap();
            kit.install_keys(folder.path(), cluster()).unwrap();
            assert_eq!(kit.is_stale(folder.path()).unwrap(), is_stale);
        }
    }
}
