//! Prints an import and its report.

use super::causes::Causes;
use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{bytes, moment, print_json, print_table, printable, span};
use crate::commands::wait::retry_outages;
use crate::failure::Failure;
use anstream::{eprintln, println};
use ringfort_admin_api::client::AdminClient;
use ringfort_admin_api::import::{
    GetImportReport, GetImports, ImportAmount, ImportInfo, ImportItem, ImportOutcome, ImportState,
    ReportQuery,
};
use serde::Serialize;
use std::process::ExitCode;

/// Only `report` and `--json` show more.
const CAUSES_SHOWN: usize = 50;
const ITEMS_PER_CAUSE: usize = 3;

pub(super) async fn list(admin: &AdminArgs) -> Result<ExitCode, Failure> {
    let list = admin.call(GetImports {}).await?;
    admin.print(list, |list| {
        let rows = list.imports.into_iter().map(|it| {
            let (started, state) = (moment(it.started_ms), progress(&it));
            vec![it.name, it.source, it.account, started, state]
        });
        print_table(
            &["NAME", "SOURCE", "ACCOUNT", "STARTED", "STATE"],
            rows.collect(),
        );
    })?;
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn json(client: &AdminClient, info: &ImportInfo) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Output<'a> {
        #[serde(flatten)]
        info: &'a ImportInfo,
        items: Vec<ImportItem>,
    }
    let mut items = Vec::new();
    for_items(client, info, item_count(info), |item| items.push(item)).await?;
    print_json(&Output { info, items })
}

pub(super) async fn text(
    client: &AdminClient,
    info: &ImportInfo,
    shows_all: bool,
) -> Result<(), Failure> {
    print_items(client, info, shows_all).await?;
    println!(
        "source   {}: {} buckets, {}",
        printable(&info.source),
        info.buckets,
        amount(info.total)
    );
    if let Some((free, fits)) = info
        .free_bytes
        .zip(info.fits)
        .filter(|it| info.is_dry_run || !it.1)
    {
        println!(
            "room     {}: it {}",
            bytes(free),
            if fits { "fits" } else { "does not fit" }
        );
    }
    if !info.is_dry_run {
        let (copied, took) = (amount(info.copied), span(info.pass_ms.div_ceil(1000)));
        println!(
            "pass {:<3} copied {copied}, deleted {}, retagged {}, in {took}",
            info.pass, info.deleted, info.relabelled
        );
    }
    println!(
        "report   {} failed, {} skipped, {} notes",
        info.failed, info.skipped, info.notes
    );
    println!("state    {}", progress(info));
    match &info.error {
        Some(error) if info.state.is_busy() => {
            eprintln!("error: {}. The import keeps trying", printable(error))
        }
        Some(error) => eprintln!("error: {}", printable(error)),
        None => {}
    }
    Ok(())
}

async fn print_items(
    client: &AdminClient,
    info: &ImportInfo,
    shows_all: bool,
) -> Result<(), Failure> {
    let (causes_max, items_max) = match shows_all {
        true => (usize::MAX, usize::MAX),
        false => (CAUSES_SHOWN, ITEMS_PER_CAUSE),
    };
    let (count, mut causes, mut shown) = (item_count(info), Causes::new(items_max), 0);
    for_items(client, info, count, |item| causes.add(item)).await?;
    for cause in causes.into_sorted().into_iter().take(causes_max) {
        shown += cause.items.len() as u64;
        for item in cause.items {
            println!("{}", printable(&describe(item)));
        }
        if cause.count > ITEMS_PER_CAUSE as u64 {
            println!("         {} items have this cause", cause.count);
        }
    }
    if shown < count {
        println!("and {} more: see `ringfort import report`", count - shown);
    }
    if count > 0 {
        println!();
    }
    Ok(())
}

pub(super) fn progress(info: &ImportInfo) -> String {
    let text = match info.state {
        ImportState::Scanning => return format!("scanning: {}", amount(info.checked)),
        ImportState::Copying | ImportState::Comparing => {
            let state = format!("{:?}", info.state).to_lowercase();
            let left = info
                .eta_s
                .map(|it| format!(", about {} left", span(it)))
                .unwrap_or_default();
            return format!(
                "{state}: {} of {}{left}",
                amount(info.checked),
                amount(info.total)
            );
        }
        ImportState::Opening => "applying locks and settings",
        ImportState::Cancelling => "cancelling",
        ImportState::Ready if info.outcome() == ImportOutcome::Failed => {
            "stopped: the buckets are read-only, and not ready for the switch. Remove the causes, then run `ringfort import sync`"
        }
        ImportState::Ready => {
            "ready: the buckets are read-only. To switch, stop the source's writers and run `ringfort import finish`"
        }
        ImportState::Done if info.is_dry_run => "done: this was a dry run, and nothing was copied",
        ImportState::Done if info.outcome() == ImportOutcome::Incomplete => {
            "done: the buckets are open, but the report's failed and skipped items were not carried over"
        }
        ImportState::Done => "done: the buckets are open",
        ImportState::Cancelled => "cancelled",
    };
    text.to_owned()
}

/// Visits the first `count` items.
async fn for_items(
    client: &AdminClient,
    info: &ImportInfo,
    mut count: u64,
    mut visit: impl FnMut(ImportItem),
) -> Result<(), Failure> {
    let mut next = Some(0);
    while let Some(page) = next.filter(|_| count > 0) {
        let report = retry_outages(|| {
            client.call(GetImportReport {
                name: info.name.clone(),
                query: ReportQuery { page: Some(page) },
            })
        })
        .await?;
        for (item, left) in report.items.into_iter().zip((0..count).rev()) {
            visit(item);
            count = left;
        }
        next = report.next_page;
    }
    Ok(())
}

fn item_count(info: &ImportInfo) -> u64 {
    info.notes + info.skipped + info.failed
}

fn describe(item: ImportItem) -> String {
    let severity = format!("{:?}", item.severity).to_lowercase();
    let Some(bucket) = item.bucket else {
        return format!("{severity:<8} {}", item.message);
    };
    let key = item.key.map(|key| format!("/{key}")).unwrap_or_default();
    let version = item
        .version_id
        .map(|id| format!(" (version {id})"))
        .unwrap_or_default();
    format!("{severity:<8} {bucket}{key}{version}: {}", item.message)
}

fn amount(amount: ImportAmount) -> String {
    format!("{} versions ({})", amount.versions, bytes(amount.bytes))
}
