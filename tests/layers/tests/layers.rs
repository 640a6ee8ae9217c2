//! The rules of docs/internals/architecture.md, checked against what Cargo says of the workspace.

#![allow(clippy::unwrap_used, reason = "test code")]

use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The top-level folders, from the top down. Those in one row are independent of each other.
const LAYERS: &[&[&str]] = &[
    &["tests"],
    &["cli", "bench"],
    &["server"],
    &["admin"],
    &["gateway", "storage-node"],
    &["cluster"],
    &["common"],
    &["ring"],
];

/// A crate's folder, and those of our crates that it needs outside its tests.
type Crate = (PathBuf, Vec<PathBuf>);

fn workspace() -> Vec<Crate> {
    let arguments = ["metadata", "--no-deps", "--offline", "--format-version=1"];
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .args(arguments)
        .current_dir(env!("CARGO_MANIFEST_DIR"));
    let output = cargo.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let root = metadata["workspace_root"].as_str().unwrap();
    let relative = |path: &Value| {
        Some(
            Path::new(path.as_str()?)
                .strip_prefix(root)
                .ok()?
                .to_owned(),
        )
    };
    let describe = |package: &Value| {
        let dependencies = package["dependencies"].as_array().unwrap().iter();
        let needed = dependencies.filter(|it| it["kind"] != "dev");
        let manifest = relative(&package["manifest_path"]).unwrap();
        let folders = needed.filter_map(|it| relative(&it["path"])).collect();
        (manifest.parent().unwrap().to_owned(), folders)
    };
    let packages = metadata["packages"].as_array().unwrap();
    packages.iter().map(describe).collect()
}

/// The group of a folder, and that group's row.
fn layer(folder: &Path) -> Option<(&'static str, usize)> {
    let mut groups = LAYERS
        .iter()
        .zip(0..)
        .flat_map(|(groups, row)| groups.iter().map(move |group| (*group, row)));
    groups.find(|(group, _)| folder.starts_with(group))
}

fn violations(crates: &[Crate]) -> Vec<String> {
    let mut found = Vec::new();
    for (folder, dependencies) in crates {
        let name = folder.display();
        let Some((group, row)) = layer(folder) else {
            found.push(format!("{name} is in no group"));
            continue;
        };
        for (outer, _) in crates {
            if outer != folder && folder.starts_with(outer) {
                found.push(format!("{name} lies inside {}", outer.display()));
            }
        }
        for dependency in dependencies {
            if layer(dependency)
                .is_some_and(|(other, other_row)| other != group && other_row <= row)
            {
                found.push(format!("{name} must not use {}", dependency.display()));
            }
        }
    }
    found
}

#[test]
fn crates_use_only_their_own_group_and_those_below() {
    let crates = workspace();
    let cli = crates.iter().find(|(folder, _)| folder == Path::new("cli"));
    assert!(cli.unwrap().1.contains(&"server".into()));
    assert_eq!(violations(&crates), [""; 0]);
}

#[test]
fn each_kind_of_violation_is_found() {
    let crates = [
        ("cluster/wire", "gateway/s3"),
        ("gateway/s3", "storage-node/engine"),
        ("gateway/s3/xml", "gateway/s3"),
        ("elsewhere", "ring"),
    ];
    let crates = crates.map(|(folder, dependency)| (folder.into(), vec![dependency.into()]));
    let expected = [
        "cluster/wire must not use gateway/s3",
        "gateway/s3 must not use storage-node/engine",
        "gateway/s3/xml lies inside gateway/s3",
        "elsewhere is in no group",
    ];
    assert_eq!(violations(&crates), expected);
}
