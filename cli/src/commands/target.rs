//! `ringfort target`: the webhooks and brokers that buckets may send events to.

use crate::commands::admin_args::AdminArgs;
use crate::commands::definition::{AccountArgs, print_removed};
use crate::commands::output::{missing, print_record, print_table, printable, span};
use crate::failure::Failure;
use crate::input::text;
use crate::secrets;
use clap::{Args, Subcommand, ValueEnum};
use ringfort_admin_api::target::{
    AddTarget, DeleteTarget, GetTargets, MessageFormat, PostTargetSkip, PostTargetTest, PutTarget,
    RemoveQuery, SaslMechanism, SkipEvent, TargetCheck, TargetDefinition, TargetInfo,
};
use std::path::{Path, PathBuf};

const HEADER: [&str; 8] = [
    "NAME", "ARN", "ADDRESS", "ACCOUNTS", "BUCKETS", "LAG", "FORMAT", "ERROR",
];

/// What to do with targets.
#[derive(Subcommand)]
pub(crate) enum TargetCommand {
    /// Define a target. It must acknowledge a test event first, unless it has --skip-test or --format minio
    Create(Box<AddArgs>),
    /// List targets, with their lag and errors
    List(AdminArgs),
    /// Show a target, and how far the events of each of its buckets have got
    Show {
        /// The target's name
        name: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Send a test event to a target, or only connect to one that gets none
    Test {
        /// The target's name
        name: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Give up an event that a target always refuses, so that later ones follow
    Skip {
        /// The target's name
        name: String,
        /// The event's id, from `target list` or `doctor`
        event: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Delete a target
    Delete {
        /// The target's name
        name: String,
        /// Delete it even if buckets use it. Their events wait for a new target of this name
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

#[derive(Args)]
pub(crate) struct AddArgs {
    /// Its name: letters, digits, hyphens and underscores
    name: String,
    /// Its address as the gateways reach it. The scheme is http, https, kafka, kafka+tls, nats, nats+tls, amqp or amqps
    /// [default: RINGFORT_TARGET_URL]
    #[arg(value_parser = text::parse_unquoted)]
    url: Option<String>,
    /// Kafka's topic
    #[arg(long)]
    topic: Option<String>,
    /// The NATS subject, which a JetStream stream must hold
    #[arg(long)]
    subject: Option<String>,
    /// AMQP's exchange [default: the default exchange, which routes by the queue's name]
    #[arg(long)]
    exchange: Option<String>,
    /// AMQP's routing key
    #[arg(long)]
    routing_key: Option<String>,
    /// The user to log in as
    #[arg(long)]
    user: Option<String>,
    /// A file with that user's password [default: RINGFORT_TARGET_PASSWORD]
    #[arg(long)]
    password_file: Option<PathBuf>,
    /// How Kafka checks the password [default: plain]
    #[arg(long, value_enum, ignore_case = true)]
    sasl_mechanism: Option<Mechanism>,
    /// A file with a token for a webhook or for NATS [default: RINGFORT_TARGET_TOKEN]
    #[arg(long)]
    token_file: Option<PathBuf>,
    /// A file with the key of a webhook's signatures [default: RINGFORT_TARGET_SIGNING_SECRET, the old key, or a new one]
    #[arg(long)]
    signing_secret_file: Option<PathBuf>,
    /// Further certificate authorities to trust for the target, in PEM
    #[arg(long)]
    target_ca_file: Option<PathBuf>,
    /// Whose event names, filters and messages its rules get [default: its old format, or auto for a new target]
    #[arg(long, value_enum, ignore_case = true)]
    format: Option<Format>,
    /// Store it without trying it, and never send it a test event
    #[arg(long)]
    skip_test: bool,
    #[command(flatten)]
    accounts: AccountArgs,
    /// Replace the definition of an existing target. Waiting events go to the new address
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum Mechanism {
    Plain,
    #[value(name = "scram-sha-256")]
    ScramSha256,
    #[value(name = "scram-sha-512")]
    ScramSha512,
}

#[derive(Clone, Copy, ValueEnum)]
enum Format {
    /// MinIO's for a rule with an arn:minio: ARN, and AWS's for the others
    Auto,
    /// AWS's
    Aws,
    /// MinIO's, and no test event
    Minio,
}

/// Runs `ringfort target`.
pub(crate) async fn run(command: TargetCommand) -> Result<(), Failure> {
    match command {
        TargetCommand::Create(args) => add(*args).await?,
        TargetCommand::List(admin) => list(&admin).await?,
        TargetCommand::Show { name, admin } => show(&name, &admin).await?,
        TargetCommand::Test { name, admin } => {
            let tested = admin.call(PostTargetTest { name: name.clone() }).await?;
            admin.print(&tested, |tested| match tested.check == TargetCheck::Event {
                true => outln!("{name} acknowledged the test event"),
                false => outln!("{name} {}", checked(tested.check)),
            })?;
        }
        TargetCommand::Skip { name, event, admin } => skip(name, event, &admin).await?,
        TargetCommand::Delete { name, force, admin } => {
            let query = RemoveQuery { force: Some(force) };
            let removed = admin
                .call(DeleteTarget {
                    name: name.clone(),
                    query,
                })
                .await?;
            print_removed(&admin, "target", &name, &removed)?;
        }
    }
    Ok(())
}

async fn add(args: AddArgs) -> Result<(), Failure> {
    let body = AddTarget {
        definition: args.definition()?,
        accounts: args.accounts.account,
        all_accounts: args.accounts.all_accounts,
        replace: args.replace,
    };
    let name = args.name.clone();
    let added = args.admin.call(PutTarget { name, body }).await?;
    args.admin.print(added, |added| {
        outln!("{} {}", printable(&added.address), checked(added.check));
        outln!("ARN:            {}", added.arn);
        outln!("format:         {}", added.format.as_str());
        if let Some(secret) = added.signing_secret {
            outln!("signing secret: {secret}");
            outln!("Give the secret to the receiver now: it is not shown again.");
        }
    })
}

fn checked(check: TargetCheck) -> &'static str {
    match check {
        TargetCheck::Event => "acknowledged a test event",
        TargetCheck::Connection => "can be reached; it gets no test events",
        TargetCheck::Skipped => "was not tested",
    }
}

async fn skip(name: String, id: String, admin: &AdminArgs) -> Result<(), Failure> {
    let body = SkipEvent { id };
    let skipped = admin.call(PostTargetSkip { name, body }).await?;
    admin.print(skipped, |skipped| {
        let (event, bucket) = (skipped.event, skipped.bucket);
        let what = format!("{} of {bucket}/{}", event.name, event.key);
        outln!("skipped {}", printable(&what));
    })
}

impl AddArgs {
    fn definition(&self) -> Result<TargetDefinition, Failure> {
        let url = match &self.url {
            Some(url) => url.clone(),
            None => secret(None, "RINGFORT_TARGET_URL")?.ok_or_else(|| {
                Failure::usage("give the target's URL after its name, or in RINGFORT_TARGET_URL")
            })?,
        };
        let ca_pem = self
            .target_ca_file
            .as_ref()
            .map(|it| text::read("certificate", it));
        Ok(TargetDefinition {
            url,
            topic: self.topic.clone(),
            subject: self.subject.clone(),
            exchange: self.exchange.clone(),
            routing_key: self.routing_key.clone(),
            user: self.user.clone(),
            password: secret(self.password_file.as_deref(), "RINGFORT_TARGET_PASSWORD")?,
            sasl_mechanism: self.sasl_mechanism.map(|mechanism| match mechanism {
                Mechanism::Plain => SaslMechanism::Plain,
                Mechanism::ScramSha256 => SaslMechanism::ScramSha256,
                Mechanism::ScramSha512 => SaslMechanism::ScramSha512,
            }),
            token: secret(self.token_file.as_deref(), "RINGFORT_TARGET_TOKEN")?,
            signing_secret: secret(
                self.signing_secret_file.as_deref(),
                "RINGFORT_TARGET_SIGNING_SECRET",
            )?,
            ca_pem: ca_pem.transpose()?,
            format: self.format.map(|format| match format {
                Format::Auto => MessageFormat::Auto,
                Format::Aws => MessageFormat::Aws,
                Format::Minio => MessageFormat::Minio,
            }),
            skip_test: self.skip_test,
        })
    }
}

fn secret(file: Option<&Path>, variable: &str) -> Result<Option<String>, Failure> {
    match file {
        Some(path) => secrets::read_secret(path).map(Some),
        None => secrets::variable(&secrets::environment, variable),
    }
}

async fn list(admin: &AdminArgs) -> Result<(), Failure> {
    let list = admin.call(GetTargets {}).await?;
    admin.print(list, |list| {
        if list.targets.is_empty() {
            outln!("there are no targets: define one with `ringfort target create`");
            return;
        }
        let stuck: Vec<String> = list.targets.iter().flat_map(stuck_lines).collect();
        print_table(&HEADER, list.targets.into_iter().map(row).collect());
        for line in stuck {
            outln!("{}", printable(&line));
        }
    })
}

async fn show(name: &str, admin: &AdminArgs) -> Result<(), Failure> {
    let list = admin.call(GetTargets {}).await?;
    let target = list.targets.iter().find(|it| it.name == name);
    let target = target.ok_or_else(|| missing("target", name))?;
    print_record(admin.json, target, &HEADER, &row(target.clone()))?;
    if admin.json || target.buckets.is_empty() {
        return Ok(());
    }
    let rows = target.buckets.iter().map(|it| {
        let error = it.last_error.clone().unwrap_or_default();
        vec![it.bucket.clone(), span(it.lag_ms / 1000), error]
    });
    outln!("");
    print_table(&["BUCKET", "LAG", "ERROR"], rows.collect());
    for line in stuck_lines(target) {
        outln!("{}", printable(&line));
    }
    Ok(())
}

fn stuck_lines(target: &TargetInfo) -> impl Iterator<Item = String> {
    target.buckets.iter().filter_map(|it| {
        let (event, name) = (it.stuck_event.as_ref()?, &target.name);
        Some(format!(
            "{name} is stuck at {} of {}/{}. To give that event up: ringfort target skip {name} {}",
            event.name, it.bucket, event.key, event.id
        ))
    })
}

fn row(target: TargetInfo) -> Vec<String> {
    let accounts = match target.all_accounts {
        true => "all".to_owned(),
        false => target.accounts.join(","),
    };
    let gap = target.buckets.iter().find(|it| it.last_gap_ms.is_some());
    let gap = gap.map(|it| format!("events of {} were lost: see `ringfort doctor`", it.bucket));
    let buckets = match target.buckets.iter().filter(|it| it.is_removed).count() {
        0 => target.buckets.len().to_string(),
        removed => format!("{} ({removed} removed)", target.buckets.len()),
    };
    vec![
        target.name,
        target.arn,
        target.address.unwrap_or_default(),
        accounts,
        buckets,
        span(target.lag_ms / 1000),
        target.format.unwrap_or_default().as_str().to_owned(),
        target.last_error.or(gap).unwrap_or_default(),
    ]
}
