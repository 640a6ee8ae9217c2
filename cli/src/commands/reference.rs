//! `ringfort reference`: generates the reference pages from the definitions of flags, metrics and findings.

mod command_line;
mod findings;
mod metrics;

use crate::failure::Failure;
use clap::Command;
use std::path::Path;

const REGENERATE: &str = "cargo run --profile checked -- reference docs/reference";

/// Writes the pages.
#[allow(clippy::disallowed_methods, reason = "documents, not stored data")]
pub(super) fn run(root: &Command, folder: &Path) -> Result<(), Failure> {
    for (name, text) in pages(root) {
        let path = folder.join(name);
        std::fs::write(&path, text).map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", path.display()))
        })?;
    }
    Ok(())
}

fn pages(root: &Command) -> [(&'static str, String); 4] {
    let pages = [
        ("settings.md", command_line::settings(root)),
        ("commands.md", command_line::commands(root)),
        ("metrics.md", metrics::page()),
        ("findings.md", findings::page()),
    ];
    pages.map(|(name, text)| {
        (
            name,
            format!("{text}\nThis page is generated: `{REGENERATE}`.\n"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_is_up_to_date() {
        for (name, text) in pages(&crate::commands::tree()) {
            let stored = ringfort_control::file::read(&Path::new("../docs/reference").join(name));
            assert!(
                stored.unwrap() == Some(text.into_bytes()),
                "docs/reference/{name} is stale: run `{REGENERATE}`"
            );
        }
    }
}
