//! Decides what a start does about another store's files. Pure.

use super::record::Stage;

/// What the command line asks of a server's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Task {
    /// Serve S3, after a takeover if one is due.
    #[default]
    Serve,
    /// Take over MinIO's volume, and exit.
    TakeOver,
    /// Report what a takeover would do.
    DryRun,
    /// Delete MinIO's copies of what the store has.
    CleanUp,
}

/// Another store's files in a folder. With several folders, the latest variant counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Found {
    #[default]
    Nothing,
    /// `.minio.sys` without `format.json`, as the clean-up leaves it.
    Remains,
    Minio,
    RustFs,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Facts {
    pub(super) task: Task,
    /// Whether the command line is MinIO's.
    pub(super) is_minio: bool,
    /// Whether `--takeover-from` names the volume.
    pub(super) names_source: bool,
    pub(super) has_store: bool,
    /// `None` unless a takeover has created the store.
    pub(super) stage: Option<Stage>,
    pub(super) found: Found,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// An ordinary start.
    Serve,
    /// Begin or resume the takeover.
    Copy,
    /// Check that MinIO's files have not changed since the takeover.
    Compare,
    CleanUp,
}

/// A refusal continues a sentence that begins with the volume's folder.
pub(super) fn decide(facts: Facts) -> Result<Action, &'static str> {
    let is_complete = facts.stage >= Some(Stage::Complete);
    let is_asked = facts.task != Task::Serve || facts.names_source || facts.stage.is_some();
    match (facts.task, facts.found) {
        (Task::CleanUp, _) if !is_complete => Err(
            "has no complete takeover, so nothing is deleted: run `ringfort takeover run` first",
        ),
        (Task::CleanUp, Found::Minio | Found::RustFs) => Ok(Action::CleanUp),
        (Task::CleanUp, Found::Remains) if facts.stage == Some(Stage::Emptying) => {
            Ok(Action::CleanUp)
        }
        (Task::CleanUp, Found::Nothing) => Err("has none of MinIO's files: mount its volume"),
        (_, Found::Minio | Found::RustFs) if facts.stage == Some(Stage::Complete) => {
            Ok(Action::Compare)
        }
        _ if is_complete => Ok(Action::Serve),
        (_, found) if !is_asked && (facts.has_store || found == Found::Nothing) => {
            Ok(Action::Serve)
        }
        _ if facts.has_store && facts.stage.is_none() => Err(
            "cannot be taken over into an existing store: give the server an empty folder, and name MinIO's with --takeover-from",
        ),
        (_, Found::RustFs) => Err(
            "contains RustFS's data (.rustfs.sys), which Ringfort cannot read: choose another folder, and copy from the running RustFS with `ringfort import`",
        ),
        (_, Found::Nothing | Found::Remains) => Err(
            "has neither MinIO's .minio.sys/format.json nor a complete store in .ringfort: mount the right volume, or choose an empty folder for a new store",
        ),
        (_, Found::Minio) if facts.is_minio => Ok(Action::Copy),
        (_, Found::Minio) => Err(
            "contains MinIO's data. To take it over, name the folders as MinIO does, without --data: `ringfort server FOLDER`. For an empty store, choose another folder",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every combination that can occur.
    fn all() -> Vec<Facts> {
        let stages = [
            Stage::Copying,
            Stage::Opening,
            Stage::Complete,
            Stage::CleaningUp,
            Stage::Emptying,
        ];
        let mut all = Vec::new();
        for task in [Task::Serve, Task::TakeOver, Task::DryRun, Task::CleanUp] {
            for found in [Found::Nothing, Found::Remains, Found::Minio, Found::RustFs] {
                for stage in stages.map(Some).into_iter().chain([None]) {
                    all.extend((0..8).map(|bits| Facts {
                        task,
                        is_minio: bits & 1 != 0,
                        names_source: bits & 2 != 0,
                        has_store: bits & 4 != 0 || stage.is_some(),
                        stage,
                        found,
                    }));
                }
            }
        }
        all
    }

    fn leading_to(action: Action) -> Vec<Facts> {
        let mut all = all();
        all.retain(|it| decide(*it) == Ok(action));
        assert!(!all.is_empty());
        all
    }

    #[test]
    fn only_a_new_or_incomplete_store_is_filled() {
        for it in leading_to(Action::Copy) {
            assert!(it.is_minio && it.found == Found::Minio, "{it:?}");
            assert!(
                it.stage.map_or(!it.has_store, |it| it < Stage::Complete),
                "{it:?}"
            );
        }
    }

    #[test]
    fn no_empty_incomplete_or_unchecked_store_is_served() {
        for it in leading_to(Action::Serve) {
            let is_right = match it.stage {
                None => !it.names_source && (it.has_store || it.found == Found::Nothing),
                Some(Stage::Complete) => it.found < Found::Minio,
                Some(stage) => stage >= Stage::CleaningUp,
            };
            assert!(is_right, "{it:?}");
        }
    }

    #[test]
    fn only_the_command_cleans_up_and_only_after_completion() {
        for it in leading_to(Action::CleanUp) {
            assert!(
                it.task == Task::CleanUp && it.stage >= Some(Stage::Complete),
                "{it:?}"
            );
        }
    }

    #[test]
    fn an_ordinary_store_starts_whatever_lies_beside_it() {
        assert_eq!(decide(Facts::default()), Ok(Action::Serve));
        for found in [Found::Remains, Found::Minio, Found::RustFs] {
            let facts = Facts {
                has_store: true,
                is_minio: true,
                found,
                ..Facts::default()
            };
            assert_eq!(decide(facts), Ok(Action::Serve));
        }
    }
}
