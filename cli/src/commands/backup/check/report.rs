//! The result of `backup check`: its JSON, its text and its exit code.

use crate::commands::output::{bytes, moment, printable};
use crate::failure::{Failure, INCOMPLETE, USAGE};
use ringfort_extract::report::{Line, Status};
use ringfort_server::restore::RestoreReport;
use serde::Serialize;

/// Bounds the memory for a backup that has lost millions of versions.
const NAMED_MAX: usize = 1_000;

#[derive(Default, Serialize)]
pub(super) struct CheckReport {
    pub(super) exit_code: u8,
    pub(super) nodes: Vec<NodeReport>,
    pub(super) missing_nodes: Vec<String>,
    pub(super) needs_raise_level: bool,
    pub(super) is_kit_stale: bool,
    /// Whether the store needs an encryption key that was not given.
    pub(super) lacks_keys: bool,
    /// Why the copies cannot be merged.
    pub(super) refusal: Option<String>,
    /// `None` if they were not checked.
    pub(super) versions: Option<Versions>,
}

/// What `cluster restore` would say on one node.
#[derive(Default, Serialize)]
pub(super) struct NodeReport {
    name: String,
    restore_exit_code: u8,
    returns_to_ms: Option<u64>,
    holes: Vec<String>,
    warnings: Vec<String>,
    refusal: Option<String>,
}

#[derive(Default, Serialize)]
pub(super) struct Versions {
    pub(super) intact: u64,
    intact_bytes: u64,
    tiered: u64,
    uncertain: u64,
    lost: u64,
    lost_records: u64,
    missing_partitions: u64,
    /// Most of their replicas have holes or no copy, so they may have lost versions that nothing names.
    uncertain_partitions: u64,
    /// The first of the lost and uncertain ones.
    named: Vec<Line>,
    #[serde(skip)]
    pub(super) lacks_keys: bool,
}

impl CheckReport {
    pub(super) fn is_of_one_node(&self) -> bool {
        self.nodes.len() == 1 && !self.missing_nodes.is_empty()
    }

    /// Returns the command's exit code. A refusal, with 1 or 2, outranks an incomplete restore.
    pub(super) fn verdict(&self) -> u8 {
        let has_gaps = self.versions.as_ref().is_some_and(|it| {
            it.lost + it.lost_records + it.missing_partitions > 0 || !self.missing_nodes.is_empty()
        });
        let codes = self.nodes.iter().map(|it| it.restore_exit_code);
        let codes = codes.chain(self.refusal.as_ref().map(|_| USAGE));
        let codes =
            codes.chain((has_gaps || self.is_kit_stale || self.lacks_keys).then_some(INCOMPLETE));
        codes.filter(|it| *it != 0).min().unwrap_or(0)
    }

    pub(super) fn print(&self) {
        let mut lines = Vec::from_iter(self.nodes.iter().flat_map(NodeReport::lines));
        lines.extend(
            self.refusal
                .iter()
                .map(|why| format!("The copies cannot be merged: {why}.")),
        );
        match &self.versions {
            Some(versions) => lines.extend(versions.lines()),
            None => lines.push("The objects were NOT checked.".to_owned()),
        }

        let missing = format!(
            "No copy was given of: {}. Add their folders to check the whole backup.",
            self.missing_nodes.join(", ")
        );
        let has_holes = self.nodes.iter().any(|it| !it.holes.is_empty());
        #[rustfmt::skip]
        let notes = [
            (!self.missing_nodes.is_empty(), missing.as_str()),
            (has_holes, "A copy is damaged or incomplete. Scrub the store, and then take a new backup."),
            (self.needs_raise_level, "The restore raises this store to feature level 6, which releases before 0.6.0 cannot run."),
            (self.lacks_keys, "ENCRYPTION KEYS ARE MISSING. Without them, access keys or encrypted objects do not work after a restore. \
                               Add a current --kit, or the store's --kms-key-file or --vault-address."),
            (self.is_kit_stale, "The kit is STALE: save a new one with `ringfort kms export --kit --output FILE`."),
        ];
        lines.extend(notes.iter().filter(|it| it.0).map(|it| it.1.to_owned()));
        for line in lines {
            outln!("{}", printable(&line));
        }
    }
}

impl NodeReport {
    pub(super) fn new(name: String, preview: Result<RestoreReport, Failure>) -> Self {
        let mut node = Self {
            name,
            ..Self::default()
        };
        match preview {
            Ok(report) => {
                node.restore_exit_code = report.exit_code();
                node.returns_to_ms = report.returns_to_ms;
                node.holes = report.holes;
                node.warnings = report.warnings;
            }
            Err(failure) => {
                node.restore_exit_code = failure.code;
                // Drop the steps that follow. Their commands would change the backup itself.
                let why = failure.message.split(". Nothing was changed").next();
                node.refusal = why.map(str::to_owned);
            }
        }
        node
    }

    fn lines(&self) -> Vec<String> {
        let outcome = match (&self.refusal, self.returns_to_ms) {
            (Some(_), _) => "REFUSE this copy".to_owned(),
            (None, Some(at_ms)) => format!("return to the pin of {}", moment(at_ms)),
            (None, None) if self.restore_exit_code == 0 => "keep every write".to_owned(),
            (None, None) => "keep what is there, but objects may be MISSING".to_owned(),
        };
        let code = self.restore_exit_code;
        let first = format!(
            "{}: a restore would {outcome} (exit code {code}).",
            self.name
        );
        let details = self
            .refusal
            .iter()
            .chain(&self.holes)
            .chain(&self.warnings)
            .map(|it| format!("  {it}"));
        std::iter::once(first).chain(details).collect()
    }
}

impl Versions {
    pub(super) fn note(&mut self, line: &Line) {
        match line {
            Line::Partitions { missing, .. } => self.missing_partitions = *missing,
            Line::Minority { partitions, .. } => self.uncertain_partitions = *partitions,
            Line::LostRecord { .. } | Line::LockedRecord { .. } => self.lost_records += 1,
            Line::Object(object) => match object.status {
                Status::Intact => {
                    self.intact += 1;
                    self.intact_bytes += object.head.as_ref().map_or(0, |it| it.size);
                }
                Status::DeleteMarker => {}
                Status::Tiered => self.tiered += 1,
                Status::Uncertain => self.uncertain += 1,
                _ => self.lost += 1,
            },
            // The nodes' reports already name the damage.
            Line::Damage(_) | Line::Bucket { .. } | Line::Summary(_) => {}
        }
        if self.named.len() < NAMED_MAX && describe_loss(line).is_some() {
            self.named.push(line.clone());
        }
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.named.iter().filter_map(describe_loss));
        let size = bytes(self.intact_bytes);
        lines.push(format!(
            "Versions that would come back: {} ({size}). Known to be lost: {}.",
            self.intact, self.lost
        ));
        #[rustfmt::skip]
        let counts = [
            ("Lost records of buckets, keys and settings", self.lost_records),
            ("Partitions without a copy, whose objects cannot be named", self.missing_partitions),
            ("Partitions that may have LOST MORE, because most of their replicas have holes or no copy", self.uncertain_partitions),
            ("Intact versions that were perhaps deleted", self.uncertain),
            ("Versions in tiers, whose bodies are NOT in the backup", self.tiered),
        ];
        lines.extend(
            counts
                .iter()
                .filter(|it| it.1 > 0)
                .map(|(what, count)| format!("{what}: {count}.")),
        );
        lines
    }
}

fn describe_loss(line: &Line) -> Option<String> {
    match line {
        Line::LostRecord { name } => Some(format!("lost: the record {name}")),
        Line::LockedRecord { reason, .. } => Some(format!("locked: every access key: {reason}")),
        Line::Object(it)
            if matches!(it.status, Status::Lost | Status::Locked | Status::Uncertain) =>
        {
            let status = <&str>::from(it.status);
            let id = it.version_id.as_deref().unwrap_or("unknown");
            let why = it.reason.as_deref().unwrap_or_default();
            Some(format!(
                "{status}: {}/{}, version {id}: {why}",
                it.bucket, it.key
            ))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_copies_do_not_hide_a_loss_and_a_refusal_outranks_it() {
        for (codes, lost, expected) in [
            ([0, 0], 0, 0),
            ([0, 0], 1, 4),
            ([0, 4], 0, 4),
            ([4, 2], 1, 2),
        ] {
            let node = |restore_exit_code| NodeReport {
                restore_exit_code,
                ..NodeReport::default()
            };
            let report = CheckReport {
                nodes: codes.map(node).into(),
                versions: Some(Versions {
                    lost,
                    ..Versions::default()
                }),
                ..CheckReport::default()
            };
            assert_eq!(report.verdict(), expected, "{codes:?}, {lost}");
        }
    }
}
