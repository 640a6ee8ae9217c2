//! Runs a printed command with the real code of `ringfort`, and consents to whatever it asks.

use crate::whole::admin;
use crate::whole::cluster::Cluster;
use parking_lot::Mutex;
use ringfort_admin_api::client::AdminClient;
use ringfort_admin_api::recovery::{RecoveryDone, RecoveryHistory, RecoveryPlan, RecoveryRequest};
use ringfort_admin_server::Recover;
use ringfort_cli::{CommandLine, Host};
use ringfort_server::failure::Failure;
use ringfort_wire::environment::Environment;
use ringfort_wire::transport::BoxFuture;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The commands that need only the admin API. Others would use this machine's real files or sockets.
const RUNNABLE: [&str; 10] = [
    "backup unpin",
    "damage",
    "doctor",
    "jobs",
    "layout",
    "repair",
    "scrub",
    "status",
    "unsafe-recover",
    "verify",
];
const RUNNABLE_IN_PAIRS: [&str; 12] = [
    "account",
    "bucket",
    "group",
    "key",
    "policy",
    "replication",
    "rewrite",
    "role",
    "site mirror",
    "site sync",
    "snapshot",
    "user",
];
const ENDS_WITHIN: Duration = Duration::from_secs(300);

thread_local! {
    /// Building the parser costs more than most commands.
    static PARSED: RefCell<BTreeMap<String, CommandLine>> = RefCell::default();
}

/// What a command has done.
pub(in crate::whole) struct Output {
    pub(in crate::whole) printed: String,
    /// Whether its exit code is 0.
    pub(in crate::whole) is_success: bool,
    /// `None` if it ran to its end, whatever its exit code.
    pub(in crate::whole) failure: Option<Failure>,
    /// The preview of a recovery, if the operator has confirmed one.
    pub(super) confirmed: Option<RecoveryPlan>,
}

/// Parses a command line with the real parser.
pub(super) fn parse(command: &str) -> Result<CommandLine, String> {
    PARSED.with_borrow_mut(|parsed| {
        if !parsed.contains_key(command) {
            let line = CommandLine::parse(&shell_words(command));
            let line = line.map_err(|why| format!("`{command}` is invalid: {why}"))?;
            parsed.insert(command.to_owned(), line);
        }
        Ok(parsed[command].clone())
    })
}

pub(super) fn can_run(command: &str) -> bool {
    let words = command.trim_start_matches("ringfort ");
    RUNNABLE.iter().any(|it| words.starts_with(it))
}

/// Runs a command at the first gateway. Only `unsafe-recover` goes to a node, which `turn` chooses among the running ones.
pub(super) async fn run(cluster: &Cluster, command: &str, turn: usize) -> Result<Output, String> {
    let line = parse(command)?;
    if !can_run(command) {
        return Err(format!("the simulation cannot run `{command}`"));
    }
    let screen = Arc::new(Mutex::new(Screen::default()));
    let is_recovery = line.matches().subcommand_name() == Some("unsafe-recover");
    let client = match node_at(cluster, turn).filter(|_| is_recovery) {
        Some(node) => {
            let screen = Arc::clone(&screen);
            admin::client_of_node(cluster, Arc::new(WatchedNode { node, screen }))?
        }
        None => cluster.admin(0),
    };
    run_on(screen, cluster, client, command).await
}

/// Runs a command at one site of a pair. The folder that it names lies in the run's own.
pub(in crate::whole) async fn run_at_site(
    cluster: &Cluster,
    client: AdminClient,
    command: &str,
) -> Result<Output, String> {
    let words = command.trim_start_matches("ringfort ");
    if !can_run(command) && !RUNNABLE_IN_PAIRS.iter().any(|it| words.starts_with(it)) {
        return Err(format!("the simulation cannot run `{command}`"));
    }
    let folder = format!("'{}'", cluster.world.folder.join("fetched").display());
    run_on(
        Arc::default(),
        cluster,
        client,
        &command.replace("FOLDER", &folder),
    )
    .await
}

async fn run_on(
    screen: Arc<Mutex<Screen>>,
    cluster: &Cluster,
    client: AdminClient,
    command: &str,
) -> Result<Output, String> {
    let line = parse(command)?;
    let terminal = Terminal {
        client,
        environment: cluster.client_clock.environment(0),
        screen: Arc::clone(&screen),
    };

    let ended = timeout(ENDS_WITHIN, Box::pin(line.run(Arc::new(terminal)))).await;
    let screen = std::mem::take(&mut *screen.lock());
    let printed = screen.lines.join("\n");
    let ended =
        ended.map_err(|_| format!("`{command}` does not end: {:?}", screen.lines.last()))?;
    Ok(Output {
        printed,
        is_success: ended == Ok(ExitCode::SUCCESS),
        failure: ended.err(),
        confirmed: screen.confirmed,
    })
}

fn node_at(cluster: &Cluster, turn: usize) -> Option<Arc<dyn Recover>> {
    let up = cluster.machines.iter().filter(|it| it.lock().is_up());
    let nodes = up.filter_map(|it| Some(Arc::clone(&it.lock().running.as_ref()?.recovery)));
    nodes.cycle().nth(turn)
}

/// Splits a line as a shell does, as far as the product's quoting needs it.
fn shell_words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ' ' => words.extend(word.take()),
            '\\' => word.get_or_insert_default().extend(characters.next()),
            '\'' => {
                let quoted = characters.by_ref().take_while(|it| *it != '\'');
                word.get_or_insert_default().extend(quoted);
            }
            other => word.get_or_insert_default().push(other),
        }
    }
    words.extend(word);
    words
}

#[derive(Default)]
struct Screen {
    lines: Vec<String>,
    previewed: Option<RecoveryPlan>,
    confirmed: Option<RecoveryPlan>,
}

struct Terminal {
    client: AdminClient,
    environment: Environment,
    screen: Arc<Mutex<Screen>>,
}

impl Host for Terminal {
    fn print_line(&self, line: &str) {
        self.screen.lock().lines.push(line.to_owned());
    }

    fn answer(&self, question: &str) -> String {
        let mut screen = self.screen.lock();
        screen.confirmed = screen.previewed.take();
        question.split('`').nth(1).unwrap_or("y").to_owned()
    }

    fn client(&self) -> AdminClient {
        self.client.clone()
    }

    fn now_ms(&self) -> u64 {
        self.environment.now_ms()
    }
}

/// Keeps the preview that a node sends, so that a checker can hold the recovery to it.
struct WatchedNode {
    node: Arc<dyn Recover>,
    screen: Arc<Mutex<Screen>>,
}

impl Recover for WatchedNode {
    fn plan(&self, request: RecoveryRequest) -> BoxFuture<Result<RecoveryPlan, String>> {
        let planning = self.node.plan(request);
        let screen = Arc::clone(&self.screen);
        Box::pin(async move {
            let plan = planning.await?;
            screen.lock().previewed = Some(plan.clone());
            Ok(plan)
        })
    }

    fn carry_out(&self, request: RecoveryRequest) -> BoxFuture<Result<RecoveryDone, String>> {
        self.node.carry_out(request)
    }

    fn history(&self) -> RecoveryHistory {
        self.node.history()
    }

    fn cluster_id(&self) -> String {
        self.node.cluster_id()
    }
}
