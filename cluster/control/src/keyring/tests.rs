#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]

use super::*;
use std::fs;
use tempfile::{TempDir, tempdir};

fn open(folders: &[&TempDir], cluster: u128) -> Keyring {
    let mirror_folders = folders.iter().map(|folder| MirrorFolder {
        folder: folder.path().to_owned(),
        marker: folder.path().to_owned(),
    });
    Keyring::in_folders(
        mirror_folders.collect(),
        ClusterId::from_u128(cluster),
        false,
    )
}

fn rivals(numbers: &[u8]) -> Vec<KeyringEntry> {
    let entry = |number: &u8| KeyringEntry {
        name: "master".to_owned(),
        generation: 1,
        material: [*number; 32],
    };
    numbers.iter().map(entry).collect()
}

#[tokio::test]
async fn folders_that_missed_keys_end_with_all_of_them() {
    let [a, b, c] = [(); 3].map(|()| tempdir().unwrap());
    open(&[&b], 1).store(rivals(&[1])).await.unwrap();
    open(&[&c], 1).store(rivals(&[2])).await.unwrap();
    open(&[&a, &b, &c], 1).entries().await;
    for folder in [&a, &b, &c] {
        assert_eq!(open(&[folder], 1).entries().await, rivals(&[1, 2]));
        assert!(!file_is_public(folder));
    }
}

fn file_is_public(folder: &TempDir) -> bool {
    crate::file::is_readable_by_others(&folder.path().join("keyring")).unwrap()
}

#[tokio::test]
async fn a_key_is_acknowledged_only_on_a_majority_of_the_folders() {
    let [a, b, c] = [(); 3].map(|()| tempdir().unwrap());
    let keyring = open(&[&a, &b, &c], 1);
    drop(b);
    keyring.store(rivals(&[1])).await.unwrap();
    drop(c);
    keyring.store(rivals(&[2])).await.unwrap_err();
    let reply = keyring.fetch(&FetchKeysRequest { unless: None }).await;
    assert!(!reply.is_durable);
}

#[tokio::test]
async fn either_copy_is_enough_and_damaged_bytes_are_kept() {
    let folder = tempdir().unwrap();
    let copies = ["keyring", "keyring.new"].map(|name| folder.path().join(name));
    open(&[&folder], 1).store(rivals(&[1])).await.unwrap();
    for copy in &copies {
        fs::write(copy, b"damaged").unwrap();
        assert_eq!(open(&[&folder], 1).entries().await, rivals(&[1]));
        fs::remove_file(copy).unwrap();
        assert_eq!(open(&[&folder], 1).entries().await, rivals(&[1]));
    }
    for copy in &copies {
        fs::write(copy, b"damaged").unwrap();
    }
    open(&[&folder], 1).store(rivals(&[2])).await.unwrap();
    let files = fs::read_dir(folder.path()).unwrap();
    let contents = files.map(|file| fs::read(file.unwrap().path()).unwrap());
    assert_eq!(contents.filter(|bytes| bytes == b"damaged").count(), 2);
}

#[tokio::test]
async fn the_keyring_of_another_store_is_neither_read_nor_overwritten() {
    let folder = tempdir().unwrap();
    open(&[&folder], 1).store(rivals(&[1])).await.unwrap();
    let other = open(&[&folder], 2);
    assert!(other.entries().await.is_empty());
    other.store(rivals(&[2])).await.unwrap_err();
    assert_eq!(open(&[&folder], 1).entries().await, rivals(&[1]));
}
