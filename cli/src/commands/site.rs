//! `ringfort site`: lets a whole site follow another.

mod mirror;

use crate::commands::admin_args::{AdminArgs, strict};
use crate::commands::doctor::{one_line, print_lines};
use crate::commands::output::{moment, print_json, print_table, printable, span};
use crate::commands::quota::{self, Limit};
use crate::commands::snapshot::schedule::parse_period;
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::{FAILED, Failure};
use crate::input::text;
use crate::secrets;
use clap::{Args, Subcommand, ValueEnum};
use ringfort_admin_api::client::AdminClient;
use ringfort_admin_api::site::{
    AddSite, DeleteSite, DeleteSiteSchedule, ExistingItems, GetSite, InviteSite,
    PostSiteInvitation, PostSiteSync, PutSite, PutSiteMirror, PutSiteSchedule, REPLACED,
    SiteDifference, SiteDifferenceKind, SiteInfo, SiteOptions, SiteRole, SiteStatus, SyncSite,
};
use ringfort_admin_api::snapshot::SnapshotSchedule;
use ringfort_wire::task::boxed;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// For how long comparisons may link no further bucket.
const PATIENCE: Duration = Duration::from_secs(30);
const NO_PREVIEW: &str = "these sites are paired already: leave out --mirror, and run `ringfort site mirror` at each, which first shows what it would unlock";
const NO_CONSENT: &str = "the other site's operator must consent: give --peer-admin-endpoint with its token, --peer-data, or --invitation-file with what `ringfort site invite` prints there";

/// What to do.
#[derive(Subcommand)]
pub(crate) enum SiteCommand {
    /// Make another site follow this one: all buckets with their settings, and all users, keys, roles and policies
    ///
    /// It enables versioning on every bucket that follows. In a new pair, erasures follow too, and a site without a `site schedule` gets one: hourly, keeping 72.
    /// Repeat it to change options. Those that you omit stay.
    Create(Box<AddArgs>),
    /// Consent to follow another site, and print the secret that `site create --invitation-file` needs there
    Invite {
        /// What becomes of the identities and buckets that only this site has. Needed if it is in use
        #[arg(long)]
        existing: Option<Existing>,
        /// Also give the consent of `site mirror` for this site
        #[arg(long)]
        mirror: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Show which site leads, when the sites were last compared, and what differs. Exit code 1 if that is a problem
    Show(AdminArgs),
    /// Compare the sites now, and send what the follower lacks. Run it at the leading site
    Sync {
        /// Undo the changes to settings that were made at the follower. Changes to keys, identities and a bucket's access may be revocations, so they stay
        #[arg(long)]
        overwrite: bool,
        /// Also undo the follower's change to this item of `site show`, such as key/ID, even if that revives it. Repeat it for more
        #[arg(long, value_name = "ITEM", requires = "overwrite")]
        revive: Vec<String>,
        /// At the follower instead: free this name for the leader's bucket. The follower's own is closed, and kept under a new name
        #[arg(long, value_name = "BUCKET", conflicts_with = "overwrite")]
        move_aside: Option<String>,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Take snapshots of all buckets while this site follows. No key of the leader can stop or delete them. Run it at both sites
    Schedule {
        /// The time between two snapshots, such as 15m, 6h or 1d
        #[arg(long, value_name = "DURATION", value_parser = parse_period, required_unless_present = "off")]
        every: Option<u64>,
        /// How many snapshots of each bucket stay, up to 250
        #[arg(long, value_name = "COUNT", required_unless_present = "off")]
        keep: Option<u16>,
        /// End the schedule; its snapshots stay
        #[arg(long, conflicts_with_all = ["every", "keep"])]
        off: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Let the leader shorten or bypass governance retentions here while this site follows. Run it at both sites
    ///
    /// It needs a schedule, and erasures that follow. If that could unlock or erase anything now, it only shows what, and exits with 1.
    Mirror(mirror::MirrorArgs),
    /// End the pairing at this site. It keeps all its objects and identities, and its buckets accept writes
    Delete(AdminArgs),
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Existing {
    /// They stay
    Keep,
    /// Identities and empty buckets are removed; other buckets are closed
    Remove,
}

#[derive(Args)]
pub(crate) struct AddArgs {
    /// The other site's S3 endpoint as this site's gateways reach it, such as https://s3.second.example:9000
    #[arg(value_parser = text::parse_unquoted)]
    url: String,
    /// This site's S3 endpoint as the other's gateways reach it, for the way back
    #[arg(long, value_parser = text::parse_unquoted)]
    own_url: String,
    /// The other site's admin API, to consent there in the same step
    #[arg(long)]
    peer_admin_endpoint: Option<String>,
    /// A file with the other site's admin token [default: RINGFORT_PEER_ADMIN_TOKEN]
    #[arg(long)]
    peer_admin_token_file: Option<PathBuf>,
    /// The data folder of the other site; it replaces that token
    #[arg(long)]
    peer_data: Option<PathBuf>,
    /// A file with what `ringfort site invite` has printed at the other site
    #[arg(long, conflicts_with_all = ["peer_admin_endpoint", "peer_admin_token_file", "peer_data", "existing"])]
    invitation_file: Option<PathBuf>,
    /// What becomes of the identities and buckets that only the other site has. Needed if it is in use
    #[arg(long)]
    existing: Option<Existing>,
    /// Further certificate authorities to trust for both sites, in PEM, or `none`
    #[arg(long)]
    peer_ca_file: Option<PathBuf>,
    /// A bucket that does not follow, or the start of such names with * after it. Repeat it for more
    #[arg(long)]
    exclude: Vec<String>,
    /// End an earlier --exclude, which this must spell in the same way. Repeat it for more
    #[arg(long)]
    include: Vec<String>,
    /// Erase the copy of a version that is deleted for good. The follower needs a `site schedule` [default for a new pair]
    #[arg(long)]
    version_deletes: bool,
    /// Keep such copies. They appear again after a promotion, and can stop a switch
    #[arg(long, conflicts_with_all = ["version_deletes", "mirror"])]
    no_version_deletes: bool,
    /// Make a new pair an exact mirror: give the consent of `site mirror` here, and with its admin token at the other site too
    #[arg(long)]
    mirror: bool,
    /// The most that each gateway sends to the other site per second, such as 20MiB, or `none`
    #[arg(long, value_parser = quota::size)]
    bandwidth: Option<Limit>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
#[boxed]
pub(crate) async fn run(command: SiteCommand) -> Result<ExitCode, Failure> {
    match command {
        SiteCommand::Create(args) => add(&args).await,
        SiteCommand::Mirror(args) => mirror::run(&args).await,
        SiteCommand::Invite {
            existing,
            mirror,
            admin,
        } => {
            let invited = admin.call_strict(invitation(existing)).await?;
            if mirror {
                admin.call_strict(PutSiteMirror {}).await?;
            }
            admin.print(&invited, |invited| {
                outln!("{}", printable(&invited.invitation));
            })?;
            Ok(ExitCode::SUCCESS)
        }
        SiteCommand::Show(admin) => {
            let status = admin.call_strict(GetSite {}).await?;
            show(&admin, &status)
        }
        SiteCommand::Sync {
            overwrite,
            revive,
            move_aside,
            admin,
        } => match move_aside {
            Some(bucket) => make_room(&admin, bucket).await,
            None => sync(&admin, &admin.client()?, overwrite, revive).await,
        },
        SiteCommand::Schedule {
            every, keep, admin, ..
        } => {
            let status = match every.zip(keep) {
                Some((every_seconds, keep)) => {
                    let body = SnapshotSchedule {
                        every_seconds,
                        keep,
                    };
                    admin.call_strict(PutSiteSchedule { body }).await?
                }
                None => admin.call_strict(DeleteSiteSchedule {}).await?,
            };
            admin.print(&status, print_schedule)?;
            Ok(ExitCode::SUCCESS)
        }
        SiteCommand::Delete(admin) => {
            let status = admin.call_strict(DeleteSite {}).await?;
            show(&admin, &status)
        }
    }
}

fn print_schedule(status: &SiteStatus) {
    let words = status
        .schedule
        .map(|it| format!("every {}, keeping {}", span(it.every_seconds), it.keep));
    let words = words.as_deref().unwrap_or("none");
    outln!("snapshots while this site follows: {words}");
    let words = match status.is_mirror {
        true => "yes",
        false if status.schedule.is_none() => "no, a consent counts only with a schedule",
        false => "no",
    };
    outln!("exact mirror while this site follows: {words}");
}

fn invitation(existing: Option<Existing>) -> PostSiteInvitation {
    let existing = existing.map(|it| match it {
        Existing::Keep => ExistingItems::Keep,
        Existing::Remove => ExistingItems::Remove,
    });
    PostSiteInvitation {
        body: InviteSite { existing },
    }
}

async fn add(args: &AddArgs) -> Result<ExitCode, Failure> {
    let client = args.admin.client()?;
    let own = client.call(GetSite {}).await.map_err(strict)?;
    let paired = own.site.as_ref().filter(|it| it.role != SiteRole::Invited);
    let options = args.options(paired.map(|it| &it.options))?;
    let invitation = match (&args.invitation_file, args.peer_client()?) {
        (Some(path), _) => Some(secrets::read_secret(path)?),
        (None, Some(peer)) => consent(&peer, &own, args).await?,
        (None, None) if own.site.is_some() && args.existing.is_none() => None,
        (None, None) => return Err(Failure::usage(NO_CONSENT)),
    };
    if args.mirror && invitation.is_none() && !own.is_mirror {
        return Err(Failure::failed(NO_PREVIEW));
    }
    let body = AddSite {
        requires_schedule: options.version_deletes,
        invitation,
        options: options.into(),
    };
    client.call(PutSite { body }).await.map_err(strict)?;
    if args.mirror {
        client.call(PutSiteMirror {}).await.map_err(strict)?;
    }
    let code = sync(&args.admin, &client, false, Vec::new()).await?;
    if !args.admin.json {
        outln!("the objects are on their way: `ringfort replication show --wait` waits for them");
    }
    Ok(code)
}

/// A new invitation of the other site, unless the two are paired already.
async fn consent(
    peer: &AdminClient,
    own: &SiteStatus,
    args: &AddArgs,
) -> Result<Option<String>, Failure> {
    let other = peer.call(GetSite {}).await.map_err(strict)?;
    if other.cluster_id == own.cluster_id {
        return Err(Failure::usage("both admin endpoints lead to the same site"));
    }
    let names = |one: &SiteStatus, another: &SiteStatus| {
        one.site.as_ref().and_then(|it| it.peer_cluster_id.as_ref()) == Some(&another.cluster_id)
    };
    if names(own, &other) && names(&other, own) {
        if args.mirror && !other.is_mirror {
            return Err(Failure::failed(NO_PREVIEW));
        }
        return Ok(None);
    }
    let invited = peer.call(invitation(args.existing)).await.map_err(strict)?;
    if args.mirror {
        peer.call(PutSiteMirror {}).await.map_err(strict)?;
    }
    Ok(Some(invited.invitation))
}

impl AddArgs {
    /// The pair's options, with the changes that the flags ask for.
    fn options(&self, earlier: Option<&SiteOptions>) -> Result<SiteOptions, Failure> {
        let mut options = earlier.cloned().unwrap_or_default();
        (options.peer_url, options.own_url) = (self.url.clone(), self.own_url.clone());
        options.bandwidth = self.bandwidth.map_or(options.bandwidth, |it| it.0);
        options.version_deletes |= self.version_deletes || earlier.is_none();
        options.version_deletes &= !self.no_version_deletes;
        if self.peer_ca_file.is_some() {
            let pem = self.ca_file().map(|path| text::read("certificate", &path));
            options.ca_pem = pem.transpose()?;
        }
        let is_wrong = |it: &&String| !options.exclude.contains(it) || self.exclude.contains(it);
        if let Some(name) = self.include.iter().find(is_wrong) {
            let why =
                format!("--include {name} ends no earlier --exclude: see `ringfort site show`");
            return Err(Failure::usage(why));
        }
        let is_named = |it: &String| self.include.contains(it) || self.exclude.contains(it);
        options.exclude.retain(|it| !is_named(it));
        options.exclude.extend_from_slice(&self.exclude);
        Ok(options)
    }

    fn ca_file(&self) -> Option<PathBuf> {
        self.peer_ca_file.clone().filter(|it| it != "none")
    }

    fn peer_client(&self) -> Result<Option<AdminClient>, Failure> {
        if self.peer_admin_endpoint.is_none() && self.peer_data.is_none() {
            return match self.peer_admin_token_file {
                Some(_) => Err(Failure::usage(
                    "--peer-admin-token-file needs --peer-admin-endpoint",
                )),
                None => Ok(None),
            };
        }
        let token = match &self.peer_admin_token_file {
            Some(path) => Some(secrets::read_line(path)?),
            None => secrets::variable(&secrets::environment, "RINGFORT_PEER_ADMIN_TOKEN")?,
        };
        if token.is_none() && self.peer_data.is_none() {
            let why = "give the other site's admin token: --peer-admin-token-file, or RINGFORT_PEER_ADMIN_TOKEN";
            return Err(Failure::usage(why));
        }
        let (endpoint, data) = (self.peer_admin_endpoint.clone(), self.peer_data.clone());
        AdminArgs::of_peer(endpoint, token, data, self.ca_file())
            .client()
            .map(Some)
    }
}

/// Compares until every bucket has its link, and shows the result.
async fn sync(
    admin: &AdminArgs,
    client: &AdminClient,
    overwrite: bool,
    revive: Vec<String>,
) -> Result<ExitCode, Failure> {
    let request = |body| client.call(PostSiteSync { body });
    let body = SyncSite {
        overwrite,
        revive,
        move_aside: None,
    };
    let first = request(body).await.map_err(strict)?;
    let again = || request(SyncSite::default());
    let status = wait::until(admin.json, Some(first), again, assess).await?;
    let code = show(admin, &status)?;
    match unlinked(&status) {
        0 => Ok(code),
        count => Err(Failure::failed(format!(
            "{count} buckets got no link: see `ringfort doctor`, then run `ringfort site sync`"
        ))),
    }
}

async fn make_room(admin: &AdminArgs, bucket: String) -> Result<ExitCode, Failure> {
    let done = format!(
        "moved {bucket} aside: `ringfort bucket list` shows its new name. Now run `ringfort site sync` at the leader"
    );
    let body = SyncSite {
        move_aside: Some(bucket),
        ..SyncSite::default()
    };
    let status = admin.call_strict(PostSiteSync { body }).await?;
    admin.print(&status, |_| outln!("{done}"))?;
    Ok(ExitCode::SUCCESS)
}

/// Each comparison links some buckets, so a count that stays means that they cannot be linked.
fn assess(status: SiteStatus) -> Verdict<SiteStatus> {
    match unlinked(&status) {
        0 => Verdict::Done(status),
        left => Verdict::Blocked {
            progress: Progress::new(format!("{left} buckets wait for their link")).with_left(left),
            patience: PATIENCE,
            outcome: Ok(status),
        },
    }
}

fn unlinked(status: &SiteStatus) -> u64 {
    status.site.as_ref().map_or(0, |it| it.buckets_unlinked)
}

fn show(admin: &AdminArgs, status: &SiteStatus) -> Result<ExitCode, Failure> {
    let findings = status
        .site
        .as_ref()
        .map(ringfort_doctor::site::diagnose)
        .unwrap_or_default();
    if admin.json {
        print_json(status)?;
    } else if let Some(site) = &status.site {
        print_lines(&describe(site));
        print_schedule(status);
        if !site.differences.is_empty() {
            print_table(
                &["ITEM", "DIFFERENCE"],
                site.differences.iter().map(row).collect(),
            );
        }
        if site.differences_omitted > 0 {
            outln!("and {} more", site.differences_omitted);
        }
        print_lines(&Vec::from_iter(findings.iter().map(one_line)));
    } else {
        outln!("this site is not paired with another");
    }
    Ok(match findings.iter().any(|it| it.is_problem) {
        true => ExitCode::from(FAILED),
        false => ExitCode::SUCCESS,
    })
}

fn describe(site: &SiteInfo) -> Vec<String> {
    let url = &site.options.peer_url;
    let mut lines = vec![match site.role {
        SiteRole::Invited => return Vec::new(),
        SiteRole::Leading => format!("this site leads {url}"),
        SiteRole::Following => format!("this site follows {url}"),
    }];
    lines.push(match site.compared_ms {
        Some(ms) => format!(
            "compared at {}: {} identities and {} buckets follow",
            moment(ms),
            site.identities,
            site.buckets
        ),
        None => "the first comparison has not ended".to_owned(),
    });
    if site.buckets_unlinked > 0 {
        lines.push(format!(
            "{} buckets wait for their link",
            site.buckets_unlinked
        ));
    }
    if !site.options.exclude.is_empty() {
        lines.push(format!("excluded: {}", site.options.exclude.join(", ")));
    }
    lines
}

fn row(difference: &SiteDifference) -> Vec<String> {
    let what = match difference.kind {
        _ if difference.name.starts_with(REPLACED) => "replaced at the follower",
        SiteDifferenceKind::Conflict => "the follower has something else under this name",
        SiteDifferenceKind::Changed => "changed at the follower",
        SiteDifferenceKind::Refused => &difference.detail,
        SiteDifferenceKind::Closed => "no longer follows, and is kept closed",
        SiteDifferenceKind::Own => "only at the follower",
    };
    vec![
        printable(&difference.name).into_owned(),
        printable(what).into_owned(),
    ]
}

#[allow(clippy::unwrap_used, reason = "test code")]
#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: AddArgs,
    }

    fn options(flags: &str, earlier: Option<&SiteOptions>) -> Option<SiteOptions> {
        let line = format!("create http://b --own-url http://a {flags}");
        let Line { args } = Line::try_parse_from(line.split_whitespace()).ok()?;
        args.options(earlier).ok()
    }

    #[test]
    fn only_a_flag_changes_an_option() {
        let mut earlier = options("--exclude a --bandwidth 9", None).unwrap();
        earlier.ca_pem = Some("pem".to_owned());
        assert!(earlier.version_deletes);
        assert_eq!(options("", Some(&earlier)).as_ref(), Some(&earlier));
        let more = options("--exclude b* --exclude a", Some(&earlier)).unwrap();
        assert_eq!(more.exclude, ["b*", "a"]);

        let flags = "--include a --bandwidth none --peer-ca-file none --no-version-deletes";
        let bare = options(flags, Some(&earlier)).unwrap();
        assert_eq!(options("--no-version-deletes", None).as_ref(), Some(&bare));
        assert!(!options("", Some(&bare)).unwrap().version_deletes);
        for wrong in ["--include b", "--include a --exclude a"] {
            assert_eq!(options(wrong, Some(&earlier)), None, "{wrong}");
        }
    }
}
