//! `ringfort site mirror`: shows what an exact mirror could unlock or erase, and records the operator's consent.

use super::print_schedule;
use crate::commands::admin_args::AdminArgs;
use crate::commands::doctor::print_lines;
use crate::commands::preview::executing;
use crate::commands::replication::unsent::differing_locks;
use crate::embedded::words;
use crate::failure::{FAILED, Failure};
use clap::Args;
use ringfort_admin_api::site::{DeleteSiteMirror, GetSite, PutSiteMirror, SiteDifferenceKind};
use ringfort_ring::consent::PreviewId;
use serde_json::json;
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct MirrorArgs {
    /// Go ahead, unless the loss has changed since the preview that printed this id
    #[arg(long, value_name = "ID")]
    preview: Option<String>,
    /// Withdraw the consent
    #[arg(long, conflicts_with = "preview")]
    off: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: &MirrorArgs) -> Result<ExitCode, Failure> {
    let admin = &args.admin;
    let mut status = admin.call_strict(GetSite {}).await?;
    if args.off {
        status = admin.call_strict(DeleteSiteMirror {}).await?;
    } else if !status.is_mirror {
        let mut losses = differing_locks(admin).await?;
        for it in status.site.iter().flat_map(|site| &site.differences) {
            if it.kind == SiteDifferenceKind::Closed {
                losses.push(format!("{}: expires with its snapshots if empty", it.name));
            }
        }
        let id = PreviewId::new(&losses, 0);
        id.check(args.preview.as_deref()).map_err(Failure::failed)?;
        if args.preview.is_none() && !losses.is_empty() {
            let id = id.to_string();
            admin.print(json!({ "losses": losses, "preview": id }), |_| {
                outln!("an exact mirror may unlock or erase these:");
                print_lines(&losses);
                let command = format!("{} --preview {id}", executing(words()));
                print_lines(&[format!(
                    "To go ahead unless this list has changed, run `{command}`"
                )]);
            })?;
            return Ok(ExitCode::from(FAILED));
        }
        status = admin.call_strict(PutSiteMirror {}).await?;
    }
    admin.print(&status, print_schedule)?;
    Ok(ExitCode::SUCCESS)
}
