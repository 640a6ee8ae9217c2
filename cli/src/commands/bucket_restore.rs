//! `ringfort bucket restore`: puts a versioned bucket back to a point in time, or to a snapshot. Exit code 1 unless every key was
//! rewound.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{bytes, printable};
use crate::failure::Failure;
use clap::{ArgGroup, Args};
use indicatif::ProgressBar;
use ringfort_admin_api::bucket_restore::{
    BucketRestorePage, BucketRestoreRequest, KeyChange, PostBucketRewind, UnrestoredKey,
};
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_s3::time::{iso8601, parse_iso8601};
use serde::Serialize;
use std::time::UNIX_EPOCH;

/// What to rewind.
#[derive(Args)]
#[command(group(ArgGroup::new("past").required(true)))]
pub(crate) struct BucketRestoreArgs {
    /// The bucket's name
    name: String,
    /// The time to return to, with its zone: 2026-03-01T09:30:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time, group = "past")]
    to: Option<u64>,
    /// The snapshot to return to
    #[arg(long, value_name = "NAME", group = "past")]
    snapshot: Option<String>,
    /// Only keys that begin with this
    #[arg(long)]
    prefix: Option<String>,
    /// List the changes, and make none
    #[arg(long)]
    preview: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// The sum of all pages, and the command's JSON.
#[derive(Default, Serialize)]
struct RewindSummary {
    restored: u64,
    bytes: u64,
    deleted: u64,
    unchanged: u64,
    /// How many of the failures are keys whose version of that time is gone.
    gone: usize,
    failures: Vec<UnrestoredKey>,
    /// Filled only for the JSON of a preview.
    changes: Vec<KeyChange>,
    undo_to: Option<String>,
    warning: Option<String>,
    is_complete: bool,
}

/// Runs the command.
pub(crate) async fn run(args: &BucketRestoreArgs) -> Result<(), Failure> {
    let mut summary = RewindSummary::default();
    let began = UNIX_EPOCH.elapsed().unwrap_or_default();
    let ended = rewind_pages(&args.admin.client()?, args, &mut summary).await;
    if let Err(error @ AdminError::Refused { status: ..500, .. }) = &ended
        && summary.undo_to.is_none()
    {
        return Err(Failure::failed(error));
    }
    if ended.is_err() && !args.preview {
        let began = iso8601(u64::try_from(began.as_millis()).unwrap_or_default());
        let time = summary.undo_to.get_or_insert(began);
        errln!("more keys may have changed than are counted; --to {time} undoes all");
    }
    summary.is_complete = ended.is_ok() && summary.failures.is_empty();
    args.admin.print(&summary, |summary| {
        outln!("{}", summary.in_words(args.preview));
    })?;
    match ended {
        Ok(()) if summary.is_complete => Ok(()),
        Ok(()) if summary.gone == summary.failures.len() => Err(Failure::failed(
            "some keys stay as they are, because their version of that time is gone: get them from another copy, or choose another time",
        )),
        Ok(()) => Err(Failure::failed(
            "some keys have failed: remove the cause, and run the command again",
        )),
        Err(error) => Err(Failure::failed(format!(
            "{error}; run the command again to continue"
        ))),
    }
}

async fn rewind_pages(
    client: &AdminClient,
    args: &BucketRestoreArgs,
    summary: &mut RewindSummary,
) -> Result<(), AdminError> {
    let mut request = BucketRestoreRequest {
        bucket: args.name.clone(),
        to_ms: args.to.unwrap_or_default(),
        snapshot: args.snapshot.clone(),
        prefix: args.prefix.clone().unwrap_or_default(),
        is_preview: args.preview,
        after: None,
    };
    // Drawn on standard error, and only if that is a terminal.
    let bar = ProgressBar::new_spinner();
    loop {
        let body = request.clone();
        let mut page = client.call(PostBucketRewind { body }).await?;
        page.undo_ms = page.undo_ms.filter(|_| summary.undo_to.is_none());
        if !args.admin.json {
            bar.suspend(|| print_page(&page, args));
        }
        request.after = page.next.take();
        summary.add(page, args.preview && args.admin.json);
        bar.set_message(summary.in_words(args.preview));
        if request.after.is_none() {
            return Ok(());
        }
    }
}

fn print_page(page: &BucketRestorePage, args: &BucketRestoreArgs) {
    if let Some(undo_ms) = page.undo_ms {
        let instead = args
            .snapshot
            .as_ref()
            .map_or("", |_| " instead of --snapshot");
        let time = iso8601(undo_ms);
        outln!("to undo this run, repeat it with --to {time}{instead}");
    }
    for change in page.changes.iter().filter(|_| args.preview) {
        let key = printable(&change.key);
        match &change.version_id {
            Some(id) => outln!("restore  {key} (version {id})"),
            None => outln!("delete   {key}"),
        }
    }
    if let Some(warning) = &page.warning {
        outln!("warning: {}", printable(warning));
    }
    for failure in &page.failures {
        outln!(
            "cannot restore {}: {}",
            printable(&failure.key),
            printable(&failure.reason)
        );
    }
}

impl RewindSummary {
    fn add(&mut self, page: BucketRestorePage, keeps_changes: bool) {
        for change in page.changes {
            self.restored += u64::from(change.version_id.is_some());
            self.deleted += u64::from(change.version_id.is_none());
            self.bytes += change.bytes;
            self.changes.extend(keeps_changes.then_some(change));
        }
        self.warning = page.warning;
        self.unchanged += page.unchanged;
        self.gone += page.failures.iter().filter(|it| it.is_version_gone).count();
        self.failures.extend(page.failures);
        self.undo_to = self.undo_to.take().or(page.undo_ms.map(iso8601));
    }

    fn in_words(&self, is_preview: bool) -> String {
        let (restored, deleted) = if is_preview {
            ("to restore", "to delete")
        } else {
            ("restored", "deleted")
        };
        format!(
            "keys {restored}: {} ({}); {deleted}: {}; unchanged: {}; version gone: {}; failed: {}",
            self.restored,
            bytes(self.bytes),
            self.deleted,
            self.unchanged,
            self.gone,
            self.failures.len() - self.gone
        )
    }
}

/// A time without a zone is refused, because a wrong guess would be hours off.
pub(super) fn parse_time(text: &str) -> Result<u64, &'static str> {
    let text = text.trim().replace(" UTC", "Z").replacen(' ', "T", 1);
    let has_zone = text
        .split_once('T')
        .is_some_and(|(_, time)| time.contains(['Z', '+', '-']));
    parse_iso8601(&text).filter(|_| has_zone).ok_or(
        "give a date, a time and a zone, such as 2026-03-01T09:30:00Z or 2026-03-01T10:30:00+01:00",
    )
}
