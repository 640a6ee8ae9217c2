//! Rebuilds the crate when the console's bundle appears or changes.

#![allow(clippy::disallowed_methods, reason = "a build script is not simulated")]

const BUNDLE: &str = "../console/dist";

fn main() {
    // Cargo treats a missing path as always changed, which would recompile the crate in every build.
    if let Err(error) = std::fs::create_dir_all(BUNDLE) {
        println!("cargo::warning=cannot create {BUNDLE}: {error}");
    }
    println!("cargo::rerun-if-changed={BUNDLE}");
}
