//! The folder that gets the files and the report.
//!
//! A file is written under `.extract`, and gets its name only once it is complete and synced. Many files share one sync. Nothing
//! outside `.extract` is overwritten or removed, and no symbolic link is written through.

#![allow(
    clippy::disallowed_methods,
    reason = "the operator's folder is no disk of a node"
)]

use crate::Event;
use crate::error::{ExtractError, Result, cannot_write};
use crate::names::ROOTS;
use crate::report::{self, Line, Object, Status, Summary};
use ringfort_engine::disk::is_full;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufWriter, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const SCRATCH: &str = ".extract";
const DISKS_FILE: &str = "disks";
const BATCH_LINES: usize = 1_000;
const BATCH_BYTES: u64 = 256 << 20;

/// A folder that holds nothing but our work on one set of disks.
pub(crate) struct TargetFolder {
    root: PathBuf,
    /// The digest of the disks, unless the folder has it already.
    new_disks: Option<[u8; 32]>,
}

impl TargetFolder {
    pub(crate) fn open(root: &Path, disks: [u8; 32]) -> Result<Self> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(root)
            .map_err(cannot_write(root))?;
        let mut entries = fs::read_dir(root).map_err(cannot_write(root))?;
        let is_empty = entries.all(|entry| entry.is_ok_and(|it| it.file_name() == "lost+found"));
        let scratch = root.join(SCRATCH);
        if !is_empty && !scratch.exists() {
            let why = format!(
                "{} holds other files: give --to an empty or a new folder",
                root.display()
            );
            return Err(ExtractError::Invalid(why));
        }
        ensure_folder(&scratch).map_err(cannot_write(&scratch))?;
        let has_same_disks = fs::read(scratch.join(DISKS_FILE)).is_ok_and(|it| it == disks);
        if !has_same_disks && ROOTS.iter().any(|it| root.join(it).exists()) {
            return Err(ExtractError::Invalid(format!(
                "{} holds files from another set or state of disks, and these may have replaced or deleted some: give a new --to",
                root.display()
            )));
        }
        Ok(Self {
            root: root.to_owned(),
            new_disks: (!has_same_disks).then_some(disks),
        })
    }

    pub(crate) fn index_path(&self) -> PathBuf {
        self.root.join(SCRATCH).join("index")
    }

    pub(crate) fn remove_index(&self) -> Result<()> {
        let path = self.index_path();
        fs::remove_file(&path).map_err(cannot_write(&path))
    }
}

/// A file that has no name yet.
pub(crate) struct Draft {
    path: PathBuf,
    file: File,
}

impl Draft {
    pub(crate) fn finish(self, modified: SystemTime) -> Result<PathBuf> {
        self.file
            .set_modified(modified)
            .map_err(cannot_write(&self.path))?;
        Ok(self.path)
    }

    pub(crate) fn discard(self) -> Result<()> {
        drop(self.file);
        fs::remove_file(&self.path).map_err(cannot_write(&self.path))
    }
}

/// One run's output.
pub(crate) struct Target<'a> {
    root: PathBuf,
    drafts: PathBuf,
    skips_syncs: bool,
    observer: &'a mut dyn FnMut(Event<'_>),
    report: BufWriter<File>,
    /// The lines that wait for the next sync, each with its draft.
    batch: Vec<(Line, Option<PathBuf>)>,
    drafts_made: u64,
    copied_bytes: u64,
    synced_bytes: u64,
    summary: Summary,
}

impl<'a> Target<'a> {
    pub(crate) fn begin(
        folder: &TargetFolder,
        skips_syncs: bool,
        observer: &'a mut dyn FnMut(Event<'_>),
    ) -> Result<Self> {
        let root = folder.root.clone();
        let drafts = root.join(SCRATCH).join("drafts");
        let prepare = || {
            set_report_aside(&root)?;
            if let Some(disks) = folder.new_disks {
                fs::write(root.join(SCRATCH).join(DISKS_FILE), disks)?;
            }
            if drafts.exists() {
                fs::remove_dir_all(&drafts)?;
            }
            ensure_folder(&drafts)?;
            create_file(&drafts.join(report::FILE_NAME))
        };
        let report = BufWriter::new(prepare().map_err(cannot_write(&root))?);
        let summary = Summary {
            is_complete: true,
            ..Summary::default()
        };
        Ok(Self {
            root,
            drafts,
            skips_syncs,
            observer,
            report,
            batch: Vec::new(),
            drafts_made: 0,
            copied_bytes: 0,
            synced_bytes: 0,
            summary,
        })
    }

    pub(crate) fn observe(&mut self, event: Event<'_>) {
        (self.observer)(event);
    }

    /// Whether an earlier run has written this file.
    pub(crate) fn has(&self, path: &str, size: u64, modified: SystemTime) -> bool {
        let found = fs::symlink_metadata(self.root.join(path));
        found.is_ok_and(|it| {
            it.is_file() && it.len() == size && it.modified().ok() == Some(modified)
        })
    }

    pub(crate) fn draft(&mut self) -> Result<Draft> {
        self.drafts_made += 1;
        let path = self.drafts.join(self.drafts_made.to_string());
        let file = create_file(&path).map_err(cannot_write(&path))?;
        Ok(Draft { path, file })
    }

    pub(crate) fn append(&mut self, draft: &mut Draft, bytes: &[u8]) -> Result<()> {
        self.copied_bytes += bytes.len() as u64;
        self.observe(Event::Copying(self.copied_bytes));
        draft
            .file
            .write_all(bytes)
            .map_err(cannot_write(&draft.path))
    }

    pub(crate) fn report(&mut self, line: Line) -> Result<()> {
        self.publish(line, None)
    }

    /// Reports a line, and moves a finished draft to the path in it.
    pub(crate) fn publish(&mut self, line: Line, draft: Option<PathBuf>) -> Result<()> {
        self.batch.push((line, draft));
        if self.batch.len() >= BATCH_LINES || self.copied_bytes - self.synced_bytes >= BATCH_BYTES {
            self.flush().map_err(cannot_write(&self.root))?;
        }
        Ok(())
    }

    pub(crate) fn finish(mut self, replicas_min: usize) -> Result<Summary> {
        self.summary.replicas_min = replicas_min;
        self.close_report().map_err(cannot_write(&self.root))?;
        Ok(self.summary)
    }

    fn close_report(&mut self) -> io::Result<()> {
        self.flush()?;
        self.write_line(&Line::Summary(self.summary.clone()))?;
        self.report.flush()?;
        self.sync()?;
        fs::rename(
            self.drafts.join(report::FILE_NAME),
            self.root.join(report::FILE_NAME),
        )?;
        self.sync()
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.copied_bytes > self.synced_bytes {
            self.sync()?;
            self.synced_bytes = self.copied_bytes;
        }
        for (mut line, draft) in std::mem::take(&mut self.batch) {
            if let (Line::Object(object), Some(draft)) = (&mut line, draft) {
                self.name_or_block(object, &draft)?;
            }
            self.write_line(&line)?;
        }
        Ok(())
    }

    fn name_or_block(&self, object: &mut Object, draft: &Path) -> io::Result<()> {
        let path = object.path.as_deref().unwrap_or_default();
        match give_name(draft, &self.root, Path::new(path)) {
            Err(error) if !is_full(&error) => {
                object.reason = Some(format!("cannot create {path}: {error}"));
                (object.status, object.path) = (Status::Blocked, None);
                fs::remove_file(draft)
            }
            named => named,
        }
    }

    fn write_line(&mut self, line: &Line) -> io::Result<()> {
        self.summary.count(line);
        self.observe(Event::Reported(line));
        serde_json::to_writer(&mut self.report, line)?;
        self.report.write_all(b"\n")
    }

    /// The report was opened before any draft, so its handle hears of their failed writes.
    fn sync(&self) -> io::Result<()> {
        if !self.skips_syncs {
            ringfort_os::sync_file_system(self.report.get_ref())?;
        }
        Ok(())
    }
}

/// An earlier run's report may hold the metadata of other buckets, and must not pass for this run's.
fn set_report_aside(root: &Path) -> io::Result<()> {
    let report = root.join(report::FILE_NAME);
    let mut names = (1..u32::MAX).map(|number| root.join(format!("report-{number}.jsonl")));
    match names.find(|it| !it.exists()) {
        Some(free) if report.exists() => fs::rename(report, free),
        _ => Ok(()),
    }
}

fn give_name(draft: &Path, root: &Path, relative: &Path) -> io::Result<()> {
    let mut folder = root.to_owned();
    for name in relative.parent().into_iter().flatten() {
        folder.push(name);
        ensure_folder(&folder)?;
    }
    let path = root.join(relative);
    match fs::symlink_metadata(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => fs::rename(draft, path),
        Err(error) => Err(error),
        Ok(found) if found.is_file() && digest_of(&path)? == digest_of(draft)? => {
            fs::remove_file(draft)
        }
        Ok(_) => Err(io::Error::other("it exists with other content")),
    }
}

fn digest_of(path: &Path) -> io::Result<blake3::Hash> {
    Ok(blake3::Hasher::new()
        .update_reader(File::open(path)?)?
        .finalize())
}

fn ensure_folder(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|it| it.is_dir()) {
        return Ok(());
    }
    DirBuilder::new().mode(0o700).create(path)
}

fn create_file(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
}
