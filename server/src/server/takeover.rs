//! Takes over MinIO's volume: builds a store in `.ringfort` beside MinIO's files, and copies everything into it.
//!
//! Only the clean-up changes MinIO's files. docs/internals/design/takeover.md has the rules.

mod changed;
mod clean_up;
mod copy;
mod decision;
mod files;
mod record;
mod room;
mod survey;

pub use decision::Task;
pub(super) use record::FILE as RECORD_FILE;

use super::ServerArgs;
use super::folders::{around, locate_store, nested};
use crate::failure::{FAILED, Failure, INCOMPLETE};
use crate::folder::{self, first_key, probe, remembered_path};
use crate::input::text::boolean;
use crate::settings::minio_variables::MinioVariables;
use crate::settings::{absolute, whole_folders};
use crate::startup::Process;
use decision::{Action, Facts, Found, decide};
use record::{Stage, TakeoverRecord};
use ringfort_control::file::FolderLock;
use ringfort_gateway::Gateway;
use ringfort_minio_volume::{Drive, KmsKey, LocalDrive, Volume};
use ringfort_wire::blocking::spawn_blocking;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use survey::Survey;
use twox_hash::XxHash64;

const FORMAT_FILE: &str = ".minio.sys/format.json";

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
    record: TakeoverRecord,
    /// The value of `MINIO_KMS_SECRET_KEY`.
    kms_key: Option<String>,
    root_user: String,
    /// Empty until [`Self::examine`] has run.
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
            kms_key: None,
            root_user: String::new(),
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
    pub(super) async fn examine(&mut self, home: &Path) -> Result<(), Failure> {
        if self.record.stage == Stage::Emptying {
            return Ok(());
        }
        tracing::info!(phase = "scanning", "reading MinIO's volume");
        match self.survey().await {
            Ok(survey) => self.survey = survey,
            // The empty survey matches no fingerprint.
            Err(why) if self.action == Action::Compare => tracing::error!("{why}"),
            Err(why) => return Err(why),
        }
        let now = self.survey.fingerprint;
        if self.record.is_outdated_by(now) {
            let spare = changed::unused_name(&self.folders);
            let why = changed::explain(&self.record, &self.survey, &spare);
            if self.action != Action::Compare {
                return Err(Failure::failed(why));
            }
            let question = format!("{why}. To serve the store as it is");
            self.require_consent(&format!("{} {}", now.objects, now.settings), &question)?;
        }
        // Creating the first key would wait for room for ever.
        if self.is_incomplete() && !first_key::is_made(home)? {
            if let Some(why) = self.survey.key_error.take() {
                let question =
                    format!("{why}. Set MINIO_KMS_SECRET_KEY as MinIO had it. If that key is lost");
                self.require_consent(&why.to_string(), &question)?;
            }
            room::plan(&self.survey, &self.folders, &mut self.args)?;
        }
        if self.args.task == Task::DryRun {
            let room = room::plan(
                &Survey::default(),
                &[home.into()],
                &mut ServerArgs::default(),
            );
            room.map_err(|_| {
                Failure::failed("the dry run's store has no room: set TMPDIR to a larger volume")
            })?;
        }
        Ok(())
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
            Failure::usage("the takeover needs MINIO_ROOT_USER and MINIO_ROOT_PASSWORD as MinIO had them. Its default for both is minioadmin")
        })?;
        self.root_user = root.access_key;

        let root_access = variables.take("MINIO_API_ROOT_ACCESS");
        let absent = volume.absent_drives();
        let drives = format!(
            "{absent} of MinIO's {} drives are absent: mount and name them all, if you can",
            volume.width
        );
        let doubts = [
            (absent > 0, drives.as_str()),
            (
                volume.width > 1 && self.folders.len() < 3,
                "with fewer than three folders, the store survives the loss of no disk",
            ),
            (
                root_access.is_some_and(|it| boolean(&it) != "true"),
                "MINIO_API_ROOT_ACCESS has no effect here, so the root key will work",
            ),
            (
                variables.has("MINIO_POLICY_PLUGIN_") || variables.has("MINIO_POLICY_OPA_"),
                "the plugin in MINIO_POLICY_… is not asked here, so users get all that their policies allow",
            ),
        ];
        let doubts: Vec<_> = doubts.iter().filter(|it| it.0).map(|it| it.1).collect();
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

    async fn survey(&self) -> Result<Survey, Failure> {
        let (volume, checks_key) = (self.open()?, self.is_incomplete());
        let survey = spawn_blocking(move || Survey::of(&volume, checks_key)).await;
        survey.map_err(Failure::failed)?.map_err(unreadable)
    }

    fn enter(&mut self, stage: Stage) -> Result<(), Failure> {
        self.record.stage = stage;
        self.record.fingerprint = self.survey.fingerprint;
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
