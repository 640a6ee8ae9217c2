//! `ringfort tier`: storage classes that live in another S3 store. With `--wait`, exit code 1 if anything is left undone.

use crate::commands::admin_args::AdminArgs;
use crate::commands::definition::{account_list, print_removed, print_unreadable};
use crate::commands::output::{Column, bytes, moment, print_columns, print_warnings, printable};
use crate::commands::remote::StoreArgs;
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::tier::{
    AddTier, ChangeTier, DeleteTier, GetTier, GetTiers, PostTierAction, PutTier, ScanVerdict,
    TierAction, TierInfo, TierSettings, WAITING_MAX, waiting,
};
use std::time::Duration;

/// For how long `--wait` outlasts errors without progress.
const PATIENCE: Duration = Duration::from_mins(2);

/// What to do.
#[derive(Subcommand)]
pub(crate) enum TierCommand {
    /// Test a bucket of another S3 store, and keep a storage class there
    Create(Box<AddArgs>),
    /// List the tiers, with their contents and waiting work
    List(AdminArgs),
    /// Show a tier's settings, contents and last error
    Show(ClassArgs),
    /// Write, read, list and delete an object in a tier
    Test(ClassArgs),
    /// Move the objects that already have the class, check that all bodies are there, and delete unused ones, now and not within a day
    Sweep(WaitArgs),
    /// Move all bodies back into this cluster, and send no more. The objects keep their class
    BringHome(WaitArgs),
    /// Call off bring-home: the bodies move to the tier again
    Resume(ClassArgs),
    /// Forget a tier that holds nothing. Its class then means the same as STANDARD
    Delete(ClassArgs),
}

#[derive(Args)]
pub(crate) struct ClassArgs {
    /// The storage class: STANDARD_IA, INTELLIGENT_TIERING, ONEZONE_IA, GLACIER_IR, GLACIER or DEEP_ARCHIVE
    class: String,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args)]
pub(crate) struct WaitArgs {
    #[command(flatten)]
    tier: ClassArgs,
    /// Show the progress until the end, and fail if bodies are missing, or anything was skipped or keeps failing. Interrupting this command does not stop the work
    #[arg(long)]
    wait: bool,
}

#[derive(Args)]
pub(crate) struct AddArgs {
    #[command(flatten)]
    tier: ClassArgs,
    #[command(flatten)]
    store: StoreArgs,
    /// The bucket there. It must exist, without object lock
    #[arg(long)]
    bucket: String,
    /// A folder in that bucket [default: none]
    #[arg(long)]
    prefix: Option<String>,
    /// The storage class there, such as STANDARD_IA. It must be readable at once [default: the store's]
    #[arg(long)]
    remote_storage_class: Option<String>,
    /// Refuse to read an object until a client has restored it, as AWS does for GLACIER
    #[arg(long)]
    require_restore: bool,
    /// Replace the whole definition of this tier, for example to change its key. Its accounts stay, unless you name others
    #[arg(long)]
    replace: bool,
}

/// Runs the command.
pub(crate) async fn run(command: TierCommand) -> Result<(), Failure> {
    match command {
        TierCommand::Create(args) => {
            let (ClassArgs { class, admin }, body) = (&args.tier, args.request()?);
            let name = class.clone();
            let added = admin.call_strict(PutTier { name, body }).await?;
            let outcome = if added.warnings.is_empty() {
                "was tested and defined"
            } else {
                "was defined, but not tested in full"
            };
            show(admin, &added, outcome)?;
        }
        TierCommand::List(admin) => {
            let list = admin.call_strict(GetTiers {}).await?;
            admin.print(&list, |list| {
                let columns: &[Column<TierInfo>] = &[
                    ("CLASS", |it| it.name.clone()),
                    ("PLACE", |it| match it.definition_error {
                        Some(_) => "?".to_owned(),
                        None => it.place(),
                    }),
                    ("STATE", |it| it.state().to_owned()),
                    ("BODIES", |it| it.bodies.to_string()),
                    ("SIZE", |it| bytes(it.bytes)),
                    ("TO MOVE", |it| waiting(it.moves_waiting)),
                    ("TO RESTORE", |it| waiting(it.restores_waiting)),
                ];
                print_columns(columns, &list.tiers);
                for tier in &list.tiers {
                    print_unreadable(&tier.name, tier.definition_error.as_deref());
                }
            })?;
        }
        TierCommand::Show(ClassArgs { class, admin }) => {
            let tier = admin.call_strict(GetTier { name: class }).await?;
            show(&admin, &tier, "")?;
        }
        TierCommand::Test(tier) => act(&tier, TierAction::Test, false).await?,
        TierCommand::Sweep(args) => act(&args.tier, TierAction::Sweep, args.wait).await?,
        TierCommand::BringHome(args) => act(&args.tier, TierAction::BringHome, args.wait).await?,
        TierCommand::Resume(tier) => act(&tier, TierAction::Resume, false).await?,
        TierCommand::Delete(ClassArgs { class, admin }) => {
            let name = class.clone();
            let removed = admin.call_strict(DeleteTier { name }).await?;
            print_removed(&admin, "tier", &class, &removed)?;
        }
    }
    Ok(())
}

impl AddArgs {
    fn request(&self) -> Result<AddTier, Failure> {
        let store = self.store.definition()?;
        Ok(AddTier {
            settings: TierSettings {
                endpoint: store.endpoint,
                region: store.region,
                access_key: store.access_key,
                bucket: self.bucket.clone(),
                prefix: self.prefix.clone().unwrap_or_default(),
                storage_class: self.remote_storage_class.clone(),
                requires_restore: self.require_restore,
            },
            secret_key: store.secret_key,
            ca_pem: store.ca_pem,
            accounts: self.store.accounts.for_request(),
            replace: self.replace,
        })
    }
}

async fn act(args: &ClassArgs, action: TierAction, waits: bool) -> Result<(), Failure> {
    let client = args.admin.client()?;
    let (name, body) = (args.class.clone(), ChangeTier { action });
    let request = PostTierAction { name, body };
    let mut tier = args.admin.call_strict(request).await?;
    if waits {
        let name = tier.name.clone();
        let mut before = tier.clone();
        let request = || client.call(GetTier { name: name.clone() });
        tier = wait::until(args.admin.json, Some(tier), request, |tier| {
            let before = std::mem::replace(&mut before, tier.clone());
            assess(tier, &before, action)
        })
        .await?;
    }
    let why_failed = waits.then(|| conclude(&mut tier, action)).flatten();
    let has_failed = why_failed.is_some();
    let outcome = match (action, waits) {
        _ if has_failed => "",
        (TierAction::Test, _) if !tier.warnings.is_empty() => "works, but was not tested in full",
        (TierAction::Test, _) => "has passed its test",
        (TierAction::Sweep, false) => "is being swept",
        (TierAction::Sweep, true) => "was swept",
        (TierAction::BringHome, false) => "is coming home: add --wait to follow that",
        (TierAction::BringHome, true) => "is home, and can be removed",
        (TierAction::Resume, _) => "is in use again",
    };
    show(&args.admin, &tier, outcome)?;
    why_failed.map_or(Ok(()), |why| Err(Failure::failed(printable(&why))))
}

/// Why a wait has not reached its goal. What a scan could not vouch for becomes a warning.
fn conclude(tier: &mut TierInfo, action: TierAction) -> Option<String> {
    if !is_done(tier, action) {
        let why = "some bodies keep failing, while the gateways go on: remove the cause, and repeat this command";
        return Some(why.to_owned());
    }
    if action == TierAction::BringHome {
        return None;
    }
    let why = tier.sweep_failure();
    match tier.verdict() {
        ScanVerdict::Intact(check) if tier.warnings.is_empty() => {
            let refusal = check.hidden_rules.clone();
            let warning = |it| format!("the store's lifecycle rules were not checked ({it})");
            tier.warnings.extend(refusal.map(warning));
        }
        _ => return why,
    }
    None
}

fn is_done(tier: &TierInfo, action: TierAction) -> bool {
    match action {
        TierAction::BringHome => tier.is_home(),
        _ => tier.has_swept(),
    }
}

/// An error blocks the action only if no body has moved since the status `before`.
fn assess(tier: TierInfo, before: &TierInfo, action: TierAction) -> Verdict<TierInfo> {
    if is_done(&tier, action) {
        return Verdict::Done(tier);
    }
    if action == TierAction::BringHome && !tier.is_coming_home {
        return Verdict::Failed(Failure::failed(
            "somebody has called it off with `ringfort tier resume`",
        ));
    }
    let progress = Progress::new(tier.sentence()).with_errors(tier.last_error.clone());
    let has_moved = tier.moves_waiting < before.moves_waiting
        || tier.bodies < before.bodies
        || (tier.moves_waiting >= WAITING_MAX && tier.bodies != before.bodies);
    if tier.last_error.is_none() || has_moved {
        return Verdict::Waiting(progress);
    }
    Verdict::Blocked {
        progress,
        patience: PATIENCE,
        outcome: Ok(tier),
    }
}

fn show(admin: &AdminArgs, tier: &TierInfo, outcome: &str) -> Result<(), Failure> {
    print_warnings(&tier.warnings);
    admin.print(tier, |tier| {
        if !outcome.is_empty() {
            outln!("the tier {} {outcome}\n", tier.name);
        }
        let settings = &tier.settings;
        let reads = if settings.requires_restore {
            "only after RestoreObject"
        } else {
            "through the gateways"
        };
        let if_any = |count: u64| (count > 0).then(|| count.to_string());
        let lines = [
            ("state", Some(tier.state().to_owned())),
            ("place", Some(tier.place())),
            ("region", settings.region.clone()),
            ("class there", settings.storage_class.clone()),
            ("access key", Some(settings.access_key.clone())),
            ("accounts", Some(account_list(tier.accounts.as_deref()))),
            ("reads", Some(reads.to_owned())),
            (
                "bodies",
                Some(format!("{} with {}", tier.bodies, bytes(tier.bytes))),
            ),
            ("to move", Some(waiting(tier.moves_waiting))),
            ("to restore", Some(waiting(tier.restores_waiting))),
            ("last sweep", tier.swept_ms.map(moment)),
            (
                "missing",
                tier.check.as_ref().and_then(|it| if_any(it.missing)),
            ),
            ("skipped", if_any(tier.failed)),
            ("stranded", if_any(tier.stranded)),
            (
                "back up",
                Some(tier.unsaved_buckets.join(", ")).filter(|it| !it.is_empty()),
            ),
            ("last error", tier.last_error.clone()),
        ];
        for (label, value) in lines {
            if let Some(value) = value {
                outln!("{label:<12}{}", printable(&value));
            }
        }
    })
}
