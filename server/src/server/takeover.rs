//! Takes over MinIO's volume: builds a store in `.ringfort` beside MinIO's files, and copies everything into it.
//!
//! Only the clean-up changes MinIO's files. docs/internals/design/takeover.md has the rules.

mod changed;
mod checkpoint;
mod clean_up;
mod copy;
mod decision;
mod files;
mod record;
mod room;
mod running;
mod survey;

pub use decision::Task;
pub(super) use record::FILE as RECORD_FILE;

use super::ServerArgs;
use super::folders::{around, locate_store, nested};
use crate::failure::{FAILED, Failure, INCOMPLETE};
use crate::folder::{self, first_key, probe, remembered_path};
use crate::listen::AdminListener;
use crate::settings::minio_variables::MinioVariables;
use crate::settings::{absolute, whole_folders};
use crate::startup::Process;
use checkpoint::Checkpoint;
use decision::{Action, Facts, Found, decide};
use record::{Stage, TakeoverRecord};
use ringfort_catalog::Compression;
use ringfort_control::file::FolderLock;
use ringfort_gateway::Gateway;
use ringfort_minio::stored::inherited_settings;
use ringfort_minio_volume::{Drive, KmsKey, LocalDrive, Volume};
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::environment::Environment;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use survey::Survey;
use tokio::time::Instant;
use twox_hash::XxHash64;

const FORMAT_FILE: &str = ".minio.sys/format.json";
/// A survey is first saved after the shorter time. The time then doubles, up to the longer one.
const SAVE_AFTER: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(5)];

/// What this start does about MinIO's files.
pub(super) struct Takeover {
    /// The settings of the store, with MinIO's code once that is known.
    pub(super) args: ServerArgs,
    action: Action,
    /// Whether a takeover has created the store, or is about to.
    pub(super) replaces_minio: bool,
    /// The store's folders.
    pub(super) folders: Vec<PathBuf>,
    /// MinIO's drives, as far as they are present.
    pub(super) drives: Vec<PathBuf>,
    /// The compression that this start gives to new buckets.
    pub(super) compression: Option<Compression>,
    record: TakeoverRecord,
    /// The value of `MINIO_KMS_SECRET_KEY`.
    kms_key: Option<String>,
    root_user: String,
    /// When this start began.
    started_ms: u64,
    /// The folder of the store's own files. It is empty until [`Self::examine`] has run, like the next two fields.
    home: PathBuf,
    /// MinIO's traces from before the survey.
    traces: Vec<Option<Duration>>,
    survey: Survey,
}

impl Takeover {
    /// Looks at the `named` folders, and refuses whatever shows without a walk. Writes nothing. Blocks.
    pub(super) fn plan(
        named: &[PathBuf],
        args: &ServerArgs,
        variables: &MinioVariables,
        is_minio: bool,
    ) -> Result<Self, Failure> {
        let store = locate_store(named);
        let kept = TakeoverRecord::read(store.as_deref().unwrap_or_default())?;
        let stage = kept.as_ref().map(|it| it.stage);
        let mut record = kept.unwrap_or_default();
        if !args.takeover_from.is_empty() {
            let from = whole_folders(&args.takeover_from).into_iter();
            record.from = from.map(|it| absolute(&it)).collect::<Result<_, _>>()?;
        }

        let sources = match &store {
            _ if !record.from.is_empty() => record.from.clone(),
            Some(store) if stage.is_some() => store.iter().map(|it| around(it)).collect(),
            _ => named.to_vec(),
        };
        // Only an existing store may start without one of its own disks. Any other slow folder may hide MinIO's objects.
        let found = match store.is_some() && record.from.is_empty() && sources.len() > 1 {
            true => probe::each(&sources, look_into),
            false => sources.iter().map(|it| Some(look_into(it))).collect(),
        };
        let facts = Facts {
            task: args.task,
            is_minio,
            names_source: !record.from.is_empty(),
            has_store: store.is_some(),
            stage,
            found: found.iter().flatten().copied().max().unwrap_or_default(),
        };
        let refusal = |why| Failure::usage(format!("{} {why}", sources[0].display()));
        let action = decide(facts).map_err(refusal)?;

        let drives = sources.into_iter().zip(found);
        let drives = drives.filter_map(|(it, found)| (found > Some(Found::Nothing)).then_some(it));
        let mut takeover = Self {
            args: args.clone(),
            action,
            replaces_minio: stage.is_some() || action == Action::Copy,
            folders: store.unwrap_or_else(|| match action {
                Action::Copy => nested(named),
                _ => named.to_vec(),
            }),
            drives: drives.collect(),
            record,
            compression: None,
            kms_key: None,
            root_user: String::new(),
            started_ms: Environment::os().now_ms(),
            home: PathBuf::new(),
            traces: Vec::new(),
            survey: Survey::default(),
        };
        if takeover.is_active() {
            takeover.kms_key = variables.clone().take_kms_key()?;
        } else if facts.found == Found::Minio {
            tracing::warn!("ignoring MinIO's files, because there already is a store");
        } else if stage == Some(Stage::Complete) {
            tracing::info!(
                "MinIO's volume is absent, so this start cannot check it for newer writes"
            );
        }
        if action == Action::Copy {
            takeover.check_source(variables.clone())?;
        }
        Ok(takeover)
    }

    /// Whether this start reads MinIO's files.
    pub(super) fn is_active(&self) -> bool {
        self.action != Action::Serve
    }

    /// Whether the store still lacks some of MinIO's objects.
    pub(super) fn is_incomplete(&self) -> bool {
        self.action == Action::Copy
    }

    /// Whether the store in `home` has yet to open its disks, so that its code and its master key can still change.
    pub(super) fn is_new(&self, home: &Path) -> bool {
        self.is_incomplete() && !remembered_path(home).exists()
    }

    /// Locks the store's `home`, and marks the store as incomplete. This must precede `server.json`.
    pub(super) fn open_folder(&self, home: &Path) -> Result<FolderLock, Failure> {
        let lock = folder::open(home);
        if !self.is_incomplete() || self.args.task == Task::DryRun {
            return lock;
        }
        let marked = lock.and_then(|lock| self.record.write(&self.folders).map(|()| lock));
        marked.map_err(|why| match why.code {
            FAILED => Failure::failed(format!("{why}. {}", room::ADVICE)),
            _ => why,
        })
    }

    /// Walks the volume before any disk opens. Refuses one that has changed or does not fit, and gives a new store its code.
    pub(super) async fn examine(
        &mut self,
        home: &Path,
        admin: &AdminListener,
    ) -> Result<(), Failure> {
        home.clone_into(&mut self.home);
        self.traces = running::traces(&self.drives);
        if self.action == Action::CleanUp {
            running::check_stopped(&self.drives, &home.join(RECORD_FILE)).await?;
        }
        if self.record.stage == Stage::Emptying {
            return Ok(());
        }

        tracing::info!(phase = "scanning", "reading MinIO's volume");
        // The clean-up trusts nothing that an earlier process has seen.
        let saved_as = (self.action != Action::CleanUp).then_some((checkpoint::FIRST, admin));
        let survey = match self.survey(saved_as).await {
            Err(why) if self.action == Action::Compare => {
                tracing::error!("{why}");
                // The empty survey matches no fingerprint.
                Ok(Survey::default())
            }
            survey => survey,
        };
        let judged = survey.and_then(|survey| self.judge(survey, home));
        // After a refusal, the operator may mend any file.
        if judged.is_err() || !self.is_incomplete() {
            checkpoint::forget(home);
        }
        judged
    }

    fn judge(&mut self, survey: Survey, home: &Path) -> Result<(), Failure> {
        self.survey = survey;
        if self.record.is_outdated_by(&self.survey) {
            self.confirm_own_state()?;
        } else if self.action == Action::Compare && self.record.meanings.is_none() {
            // With the meanings, the record outlasts a visit to MinIO that changes only dates.
            if let Err(why) = self.enter(Stage::Complete) {
                tracing::warn!("{why}");
            }
        }
        // Creating the first key would wait for room for ever.
        if self.is_incomplete() && !first_key::is_made(home)? {
            if let Some(why) = self.survey.key_error.take() {
                let question =
                    format!("{why}. Set MINIO_KMS_SECRET_KEY as MinIO had it. If that key is lost");
                self.require_consent(&why, &question)?;
            }
            self.plan_redundancy()?;
            room::check(&self.survey, &self.folders, &self.args)?;
        }
        if self.args.task == Task::DryRun {
            let room = room::check(&Survey::default(), &[home.into()], &ServerArgs::default());
            room.map_err(|_| {
                Failure::failed("the dry run's store has no room: set TMPDIR to a larger volume")
            })?;
        }
        Ok(())
    }

    /// Asks whether the store's state wins over the changes that MinIO has made since.
    fn confirm_own_state(&self) -> Result<(), Failure> {
        let spare = changed::unused_name(&self.folders);
        let why = changed::explain(&self.record, &self.survey, &spare);
        if self.record.stage != Stage::Complete {
            return Err(Failure::failed(why));
        }
        // Release 0.6.0 asked with this subject, and only about serving.
        let now = self.survey.fingerprint;
        let earlier = self.require_consent(&format!("{} {}", now.objects, now.settings), "");
        if self.action == Action::Compare && earlier.is_ok() {
            return Ok(());
        }
        let question = format!(
            "{why}. To keep the store as it is, and let the clean-up drop those changes, except for MinIO's newer objects"
        );
        self.require_consent(&format!("{:?}", self.survey.meanings), &question)
    }

    /// Copies the volume into the running store, or cleans it up.
    pub(super) async fn run(
        &mut self,
        process: &Process,
        gateway: &Gateway,
    ) -> Result<(), Failure> {
        match self.action {
            Action::Copy => return self.copy(process, gateway).await,
            Action::CleanUp if self.record.stage == Stage::Emptying => {
                return self.empty_system_folder();
            }
            Action::CleanUp => return self.clean_up(gateway).await,
            Action::Compare => tracing::info!(
                "the takeover is complete: `ringfort takeover clean-up` frees MinIO's files"
            ),
            Action::Serve => {}
        }
        Ok(())
    }

    /// These questions come before the store exists, so that the mount point of an absent drive does not become a disk.
    fn check_source(&mut self, mut variables: MinioVariables) -> Result<(), Failure> {
        let volume = self.open()?;
        let root = variables.take_root_key()?.ok_or_else(|| {
            Failure::usage("the takeover needs MINIO_ROOT_USER and MINIO_ROOT_PASSWORD as MinIO had them. Its default for both is minioadmin, and Bitnami's is minio and miniosecret")
        })?;
        self.root_user = root.access_key;

        let (absent, width) = (volume.absent_drives(), volume.width);
        let doubt = format!(
            "{absent} of MinIO's {width} drives are absent: mount and name them all, if you can"
        );
        self.confirm(Vec::from_iter((absent > 0).then_some(doubt)))
    }

    /// The settings on MinIO's volume that the store follows, if this start copies it. Blocks.
    pub(super) fn stored_settings(&self) -> Result<BTreeMap<String, String>, Failure> {
        if !self.is_incomplete() {
            return Ok(BTreeMap::new());
        }
        // The survey refuses a wrong key, and the import asks about a document that cannot be read.
        let read = self.open()?.document("config/config.json");
        let document = read.map_err(|why| why.to_string()).transpose();
        Ok(document
            .as_ref()
            .map(inherited_settings)
            .unwrap_or_default())
    }

    /// Asks about all `doubts` in one question, if there are any.
    pub(super) fn confirm(&self, doubts: Vec<String>) -> Result<(), Failure> {
        match doubts.join("; ") {
            none if none.is_empty() => Ok(()),
            all => self.require_consent(&all, &format!("{all}. To go on anyway")),
        }
    }

    /// The code is a hash of the `subject`, so consent lapses when that changes.
    fn require_consent(&self, subject: &str, question: &str) -> Result<(), Failure> {
        let code = format!("{:016x}", XxHash64::oneshot(0, subject.as_bytes()));
        let given = self.args.takeover_consent.as_slice();
        match given.contains(&code) {
            true => Ok(()),
            false => Err(ask(question, &[given, &[code]].concat().join(","))),
        }
    }

    fn open(&self) -> Result<Volume, Failure> {
        let open = |it: &PathBuf| Ok(Arc::new(LocalDrive::new(it)?) as Arc<dyn Drive>);
        let drives: io::Result<_> = self.drives.iter().map(open).collect();
        let key = self.kms_key.as_deref().map(KmsKey::parse).transpose();
        drives
            .and_then(|drives| Volume::open(drives, key?))
            .map_err(unreadable)
    }

    /// Walks the volume. With the name of a checkpoint, continues an earlier start's walk, and shows the progress on the admin port.
    async fn survey(&self, saved_as: Option<(&str, &AdminListener)>) -> Result<Survey, Failure> {
        let (volume, is_for_copy) = (self.open()?, self.is_incomplete());
        let saved_as = saved_as.map(|(name, admin)| {
            let attempt_ms = (name == checkpoint::LAST).then_some(self.survey.started_ms);
            let drives = format!("{:?}", self.drives);
            let conditions = (
                &self.traces,
                drives,
                &self.kms_key,
                &self.root_user,
                self.compression,
                attempt_ms,
            );
            (
                Checkpoint::new(self.home.join(name), &conditions),
                admin.clone(),
            )
        });
        let loaded = saved_as.as_ref().and_then(|it| it.0.load());
        let mut survey = loaded.unwrap_or_else(|| Survey {
            started_ms: Environment::os().now_ms(),
            compression: self.compression.unwrap_or_default(),
            ..Survey::default()
        });
        let walk = move || {
            let [mut pause, pause_max] = SAVE_AFTER;
            let mut due = Instant::now() + pause;
            survey.complete(&volume, is_for_copy, |survey| {
                if let Some((checkpoint, admin)) =
                    saved_as.as_ref().filter(|_| Instant::now() >= due)
                {
                    checkpoint.save(survey);
                    admin.advances("reading MinIO's volume");
                    pause = pause_max.min(pause * 2);
                    due = Instant::now() + pause;
                }
            })?;
            if let Some((checkpoint, admin)) = saved_as.filter(|_| is_for_copy) {
                checkpoint.save(&survey);
                admin.advances("taking over MinIO's volume");
            }
            Ok(survey)
        };
        let survey = spawn_blocking(walk).await;
        survey.map_err(Failure::failed)?.map_err(unreadable)
    }

    fn enter(&mut self, stage: Stage) -> Result<(), Failure> {
        let taken = self.record.fingerprint;
        self.record.stage = stage;
        self.record.fingerprint = self.survey.fingerprint;
        self.record.meanings = (stage != Stage::Emptying).then(|| self.survey.meanings.clone());
        // The clean-up knows by this date what the store has never had.
        if stage >= Stage::CleaningUp {
            self.record.fingerprint.newest_ns = taken.newest_ns;
        }
        let written = self.record.write(&self.folders);
        written.map_err(|why| {
            Failure::failed(format!("{why}. Make room, and start again to continue"))
        })
    }
}

fn look_into(folder: &Path) -> Found {
    match folder.join(FORMAT_FILE).try_exists() {
        _ if folder.join(".rustfs.sys").exists() => Found::RustFs,
        _ if !folder.join(".minio.sys").exists() => Found::Nothing,
        Ok(false) => Found::Remains,
        // Opening the volume reports the error.
        Ok(true) | Err(_) => Found::Minio,
    }
}

fn unreadable(error: io::Error) -> Failure {
    Failure::usage(format!(
        "cannot read MinIO's volume: {error}. Its files are unchanged: correct that and start again, or start MinIO, and copy \
         from it into another folder with `ringfort import`"
    ))
}

fn ask(question: &str, codes: &str) -> Failure {
    incomplete(format!("{question}, set RINGFORT_TAKEOVER_CONSENT={codes}"))
}

fn incomplete(message: String) -> Failure {
    Failure {
        code: INCOMPLETE,
        ..Failure::failed(message)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn only_its_record_shows_that_a_store_replaces_minio() {
        let top = tempfile::tempdir().unwrap();
        let named = [top.path().to_owned()];
        let folders = nested(&named);
        let (args, variables) = (ServerArgs::default(), MinioVariables::of_process());
        let plan = || Takeover::plan(&named, &args, &variables, true).unwrap();
        std::fs::create_dir(&folders[0]).unwrap();
        std::fs::write(folders[0].join("server.json"), "").unwrap();
        assert!(!plan().replaces_minio);
        plan().enter(Stage::Emptying).unwrap();
        assert!(plan().replaces_minio);
    }
}
