//! `ringfort damage accept`: previews the losses, and accepts no others.

use super::{AllPages, Selection, pages, print_version};
use crate::commands::layout::is_agreed;
use crate::commands::output::can_prompt;
use crate::commands::preview::print_bound_command;
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::damage::{CATALOG, DamagePage, DamageQuery, METADATA, PostDamageAccept};
use ringfort_ring::consent::PreviewId;

#[derive(Args)]
pub(crate) struct Consent {
    /// Only show what would be accepted
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Give up metadata or a catalog record without a question
    #[arg(long, short)]
    yes: bool,
    /// Stop if the loss has grown since the preview that printed this id
    #[arg(long, value_name = "ID")]
    preview: Option<String>,
}

/// The dry runs of all pages.
#[derive(Default)]
struct Preview {
    all: AllPages,
    /// The requests that accept exactly these pages.
    requests: Vec<DamageQuery>,
}

/// Returns what was accepted, or `None` after a dry run or a declined prompt.
pub(super) async fn run(
    selection: &Selection,
    consent: &Consent,
) -> Result<Option<AllPages>, Failure> {
    let admin = &selection.admin;
    let may_ask = !consent.yes && !admin.json && can_prompt();
    let needs_preview = consent.dry_run || consent.preview.is_some();
    if consent.yes && !needs_preview {
        let accepted = pages(selection, false, |body| PostDamageAccept { body });
        return accepted.await.map(Some);
    }
    let Preview { all, requests } = preview(&admin.client()?, selection).await?;

    let id = PreviewId::new(&Vec::from_iter(requests.iter().map(|it| &it.preview)), 0);
    let mut page = all.page;
    if consent.dry_run {
        page.preview = Some(id.to_string());
        admin.print(&page, |page| {
            print_preview(page);
            print_bound_command("--yes", &id.to_string());
        })?;
        return Ok(None);
    }
    id.check(consent.preview.as_deref())
        .map_err(Failure::failed)?;
    if may_ask && discarded(&page) > 0 {
        print_preview(&page);
        if !is_agreed()? {
            outln!("nothing was accepted");
            return Ok(None);
        }
    } else if !consent.yes && !needs_preview && discarded(&page) > 0 {
        return Err(Failure::usage(
            "this discards lost metadata or a catalog record for good: add --dry-run, and run the command that it prints",
        ));
    }

    let mut accepted = AllPages::default();
    accepted.page.is_durable = page.is_durable;
    for body in requests {
        accepted.add(admin.call(PostDamageAccept { body }).await?, admin.json);
    }
    Ok(Some(accepted))
}

async fn preview(client: &AdminClient, selection: &Selection) -> Result<Preview, AdminError> {
    let mut found = Preview::default();
    let mut query = selection.query(false);
    loop {
        let mut body = query.clone();
        body.is_dry_run = true;
        let mut page = client.call(PostDamageAccept { body }).await?;
        if !page.versions.is_empty() {
            query.preview = page.preview.take();
            found.requests.push(query.clone());
        }
        query.cursor = page.next.take();
        found.all.add(page, true);
        if query.cursor.is_none() {
            return Ok(found);
        }
    }
}

/// Counts the losses whose acceptance cannot be undone.
fn discarded(page: &DamagePage) -> usize {
    let subjects = page.versions.iter().map(|it| it.subject.as_str());
    subjects
        .filter(|it| [CATALOG, METADATA].contains(it))
        .count()
}

fn print_preview(page: &DamagePage) {
    page.versions.iter().for_each(print_version);
    outln!(
        "to be accepted as lost: {}; records discarded for good: {}. Every partition stays as readable and writable as it is",
        page.versions.len(),
        discarded(page)
    );
}
