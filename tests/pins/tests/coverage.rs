//! Nothing that is stored or sent goes without a pin.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]

use ringfort_pins::{FOLDER, extension_label};
use ringfort_types::form::ExtensionTag;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Each entry is the start of a path, or a path and a type. Neither a disk nor another release gets these types as postcard.
const UNPINNED: &[&str] = &[
    // The admin API and the output of commands, which the files `*.surface` and `openapi.json` cover.
    "cluster/admin-api/src/",
    "admin/server/src/auth/oidc.rs StartOidc",
    "admin/server/src/auth/sign_in.rs",
    "admin/server/src/permissions.rs",
    "admin/server/src/policy_validation.rs",
    "admin/server/src/s3/",
    // Settings, whose keys are the flags.
    "server/src/gateway.rs",
    "server/src/node/settings.rs",
    "server/src/server/settings.rs",
    "server/src/settings.rs",
    "server/src/settings/gateway.rs",
    // The set-up file, of which `everything.yaml` there has every key.
    "gateway/services/setup/src/",
    // What other programs write.
    "gateway/access/src/oidc/",
    "gateway/services/import/src/hidden_keys.rs",
    "gateway/services/import/src/origin.rs",
    "gateway/minio/",
    "gateway/s3/src/form/policy.rs",
    // The scratch index, which only the release that wrote it reads.
    "admin/extract/src/index.rs",
    // The checkpoint of a takeover's survey, likewise.
    "server/src/server/takeover/survey.rs",
    // Some fields of `StoredId` and `ServerManifest`, which are pinned.
    "server/src/restore/backup.rs NodeIds",
    // Fields of `TakeoverRecord`, which is pinned.
    "server/src/server/takeover/record.rs Stage",
    "server/src/server/takeover/record.rs VolumeFingerprint",
    // MinIO writes it, and the fixtures of that crate stand in for a pin.
    "gateway/minio-volume/src/xl_meta.rs Envelope",
    // It has no values.
    "ring/src/change.rs Never",
];

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if name.starts_with('.') || ["bench", "console", "node_modules", "target"].contains(&&*name)
        {
            continue;
        }
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files
}

/// The path and the text of each Rust file.
fn sources() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let files = files_below(&root).into_iter();
    files
        .filter(|path| path.extension().is_some_and(|it| it == "rs"))
        .map(|path| {
            let name = path.strip_prefix(&root).unwrap().to_string_lossy();
            (name.into_owned(), fs::read_to_string(&path).unwrap())
        })
        .collect()
}

/// The same without tests.
fn product() -> impl Iterator<Item = (String, String)> {
    let files = sources().into_iter();
    files
        .filter(|(path, _)| !path.ends_with("tests.rs") && !path.contains("tests/"))
        .map(|(path, mut text)| {
            text.truncate(text.find("\nmod tests {").unwrap_or(text.len()));
            (path, text)
        })
}

/// The names and the contents of all files of pins.
fn all_pins() -> String {
    let files = files_below(Path::new(FOLDER)).into_iter();
    files
        .flat_map(|path| {
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            [name, "\n".to_owned(), fs::read_to_string(path).unwrap()]
        })
        .collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '$')
        .filter(|word| !word.is_empty())
}

/// The types that derive `Deserialize`, except those that are encoded as another type.
fn decoded_types(source: &str) -> impl Iterator<Item = &str> {
    source.match_indices("#[derive(").filter_map(|(at, _)| {
        let (traits, rest) = source[at..].split_once(")]")?;
        let keywords = ["struct ", "enum "].iter();
        let (attributes, definition) =
            rest.split_at(keywords.filter_map(|it| rest.find(it)).min()?);
        let is_converted = attributes.contains("from = ") || attributes.contains("transparent");
        let name = words(definition).nth(1)?;
        (traits.contains("Deserialize") && !is_converted && !name.starts_with('$')).then_some(name)
    })
}

#[test]
fn every_extension_has_a_pin() {
    let mut tags = ExtensionTag::ALL.to_vec();
    for (_, source) in product() {
        let numbers = source.split("ExtensionTag::optional(").skip(1);
        let numbers = numbers.map(|rest| words(rest).next().unwrap().parse());
        tags.extend(numbers.map(|it| ExtensionTag::optional(it.expect("a literal tag"))));
    }
    let pins = all_pins();
    let labels = tags.iter().map(|tag| extension_label(tag.tag()));
    let missing: Vec<_> = labels.filter(|label| !pins.contains(label)).collect();
    assert!(
        missing.is_empty(),
        "pin these, as tests/stored/README.md describes: {missing:?}"
    );
}

#[test]
fn every_decoded_type_has_a_pin() {
    let pins = all_pins();
    let pinned: BTreeSet<_> = words(&pins).collect();
    let mut missing = Vec::new();
    for (path, source) in product() {
        let unpinned = decoded_types(&source).filter(|name| !pinned.contains(name));
        missing.extend(unpinned.map(|name| format!("{path} {name}")));
    }
    missing.retain(|entry| !UNPINNED.iter().any(|start| entry.starts_with(start)));
    assert!(
        missing.is_empty(),
        "pin these, as tests/stored/README.md describes, or add them to UNPINNED: {missing:#?}"
    );
}

#[test]
fn every_file_of_pins_has_its_test() {
    let sources: String = sources().into_iter().map(|(_, text)| text).collect();
    let macros = sources.split("pin_json!(").skip(1);
    let json_types: BTreeSet<_> = macros
        .flat_map(|rest| words(rest.split_once(')').unwrap().0))
        .collect();
    for path in files_below(Path::new(FOLDER)) {
        let name = path.file_stem().unwrap().to_str().unwrap();
        let is_checked = json_types.contains(name) || sources.contains(&format!("\"{name}\""));
        assert!(is_checked, "no test checks {}", path.display());
    }
}
