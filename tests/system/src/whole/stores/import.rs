//! An import from a source that changes between passes, into a bucket that then gets the seed's other features.
//!
//! The operator takes the same steps in every seed: some before the faults, some amid them, and the rest afterwards. A step that
//! the end of the faults cuts short is repeated.

use super::commands::{self};
use super::contents::{BucketClient, Contents, check_equal};
use super::replication;
use super::site::Site;
use super::source::Source;
use super::writer::Writer;
use crate::random::{Random, mix};
use crate::whole::admin::Admins;
use crate::whole::cluster::{ACCESS_KEY, Cluster, SECRET_KEY};
use crate::whole::fault::Fault;
use crate::whole::feature::Feature;
use crate::whole::health::Checker;
use crate::whole::objects;
use crate::whole::part::{Part, Run, Step};
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use crate::whole::settings::{LIFECYCLE_DAY, Settings};
use http::Method;
use ringfort_admin_api::claim::{ClaimKind, ClaimState};
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_admin_api::import::{
    GetImport, GetImportReport, ImportAction, ImportConsent, ImportInfo, ImportItem, ImportState,
    PostImportAction, PutImport, ReportQuery, StartImport,
};
use std::cell::{Cell, OnceCell, RefCell};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const HOST: &str = "source.test";
const NAME: &str = "default";
/// The bucket here. [`Source`] gives it this name.
const BUCKET: &str = "bucket";
/// The source's volumes.
const FULL: &str = "source";
const EMPTY: &str = "empty";
/// Sets the draws about the import apart from the others of a seed.
const DRAWS: u64 = 0x696d_706f;
/// More than the faults of any run can spoil.
const PASSES_MAX: usize = 30;

/// One step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    Start,
    /// The source's clients write and delete.
    Write,
    Sync,
    /// The source comes back on an empty volume for one pass.
    Empty,
    Finish,
    /// The bucket gets the other features, and clients.
    Use,
}

pub(super) struct Import {
    site: Arc<Site>,
    source: OnceCell<Arc<Source>>,
    tasks: Vec<Task>,
    /// How many of them come before the faults.
    early: usize,
    done: Cell<usize>,
    random: RefCell<Random>,
    violations: RefCell<Vec<(Promise, String)>>,
}

impl Import {
    pub(super) fn new(cluster: &Cluster, settings: &Settings) -> Self {
        let mut random = Random::new(mix(cluster.world.seed ^ DRAWS));
        let has = |fault| settings.faults.contains(&fault);
        let mut tasks = vec![Task::Start];
        if has(Fault::StoreWrites) {
            tasks.extend([Task::Write, Task::Sync]);
        }
        tasks.extend(has(Fault::StoreLoses).then_some(Task::Empty));
        tasks.extend(has(Fault::StoreWrites).then_some(Task::Write));
        tasks.extend([Task::Finish, Task::Use]);
        Self {
            site: Arc::new(Site::new("source", cluster)),
            source: OnceCell::new(),
            early: random.pick(&[0, 0, 1, 1, tasks.len() - 1]),
            tasks,
            done: Cell::new(0),
            random: RefCell::new(random),
            violations: RefCell::default(),
        }
    }

    async fn open_source(&self, run: Run<'_>) -> Result<(), String> {
        self.site.build().await?;
        let (clients, has) = (self.site.clients()?, |it| run.settings.has(it));
        let is_versioned = has(Feature::Versions) && self.random.borrow_mut().chance(800);
        for name in [FULL, EMPTY] {
            let mut bucket = BucketClient::new(&clients, name);
            bucket.create(is_versioned, has(Feature::Locks)).await?;
        }
        let mut writer = self.writer(run, self.at_source()?);
        writer.fill().await?;
        writer.change().await?;
        let source = self.source.get_or_init(|| Arc::new(Source::new(clients)));
        run.cluster.outside.open(HOST, source.clone());
        Ok(())
    }

    /// Takes the steps that are left of the first `count`.
    async fn advance(&self, run: Run<'_>, count: usize) -> Result<(), String> {
        while let Some(task) = self.tasks[..count].get(self.done.get()) {
            let trace = &run.cluster.world.trace;
            trace.note("import", &[], || format!("{task:?}"));
            match task {
                Task::Start => self.start(run).await?,
                Task::Write => self.writer(run, self.at_source()?).change().await?,
                Task::Sync => self.copy(run, ImportAction::Sync).await?,
                Task::Empty => self.empty_source(run).await?,
                Task::Finish => self.finish(run).await?,
                Task::Use => self.use_bucket(run).await?,
            }
            self.done.set(self.done.get() + 1);
        }
        Ok(())
    }

    async fn start(&self, run: Run<'_>) -> Result<(), String> {
        let request = StartImport {
            source: format!("http://{HOST}"),
            access_key: ACCESS_KEY.to_owned(),
            secret_key: SECRET_KEY.to_owned(),
            parallel: Some(self.random.borrow_mut().pick(&[1, 2, 32])),
            ..StartImport::default()
        };
        let start = || PutImport {
            name: NAME.to_owned(),
            query: ImportConsent::default().into(),
            body: request.clone(),
        };
        Admins::of(run.cluster).insist(start).await?;
        match is_complete(&await_pass(run.cluster).await?) {
            true => self.compare(run, false).await,
            false => self.copy(run, ImportAction::Sync).await,
        }
    }

    /// Repeats a command until it succeeds, with the consent that it asks for. The copy must then be complete.
    async fn copy(&self, run: Run<'_>, action: ImportAction) -> Result<(), String> {
        let (is_last, mut items) = (action != ImportAction::Sync, Vec::new());
        for _ in 0..PASSES_MAX {
            let info = pass(run.cluster, action, &consent_to(&items)).await?;
            if info.state == ImportState::Done || (is_complete(&info) && !is_last) {
                if !is_complete(&info) {
                    let items = report_of(run.cluster).await?;
                    self.note(
                        Promise::ImportMatches,
                        Err(format!("it has left out {items:?}")),
                    );
                }
                return self.compare(run, is_last).await;
            }
            items = report_of(run.cluster).await?;
        }
        Err(format!("no pass of the import succeeds: {items:?}"))
    }

    async fn compare(&self, run: Run<'_>, has_locks: bool) -> Result<(), String> {
        let mut source = self.at_source()?.contents().await?;
        let mut copy = here(run).contents().await?;
        if !has_locks {
            // They are applied last.
            [&mut source, &mut copy].into_iter().for_each(forget_locks);
        }
        self.note(Promise::ImportMatches, check_equal(&source, &copy));
        Ok(())
    }

    async fn empty_source(&self, run: Run<'_>) -> Result<(), String> {
        let source = self.source.get().ok_or("the source does not run")?;
        let before = here(run).listing().await?;
        let (action, after_requests) = {
            let mut random = self.random.borrow_mut();
            let finish = ImportAction::Finish { force: false };
            match random.chance(700) {
                true => (random.pick(&[ImportAction::Sync, finish]), 0),
                false => (ImportAction::Sync, random.index(12) + 1),
            }
        };
        source.serve_from(EMPTY, after_requests);
        let info = pass(run.cluster, action, &ImportConsent::default()).await?;
        self.note(
            Promise::ImportMatches,
            check_equal(&before, &here(run).listing().await?),
        );
        if after_requests == 0 {
            let report = Admins::of(run.cluster).insist(|| GetDiagnosis {}).await?;
            let mut claims = report.claims.iter();
            let claim =
                claims.find(|it| it.kind == ClaimKind::Import && it.state == ClaimState::Confirmed);
            if is_complete(&info) || claim.is_some() {
                let why = format!("the source is empty, but: {info:?}, {claim:?}");
                self.note(Promise::StoreLossReported, Err(why));
            }
        }
        source.serve_from(FULL, 0);
        Ok(())
    }

    async fn finish(&self, run: Run<'_>) -> Result<(), String> {
        self.copy(run, ImportAction::Finish { force: false })
            .await?;
        run.cluster.outside.close(HOST);
        self.site.shut_down();
        Ok(())
    }

    async fn use_bucket(&self, run: Run<'_>) -> Result<(), String> {
        commands::repeat(async || objects::equip(run, BUCKET).await).await?;
        if run.settings.has(Feature::Replication) {
            replication::add_rule(run, BUCKET).await?;
        }
        objects::put_lifecycle_rules(run, BUCKET).await?;
        self.writer(run, here(run)).fill().await?;
        if run.settings.has(Feature::Lifecycle) {
            sleep(2 * LIFECYCLE_DAY).await;
            // Later checks need a bucket that stands still.
            let mut bucket = here(run);
            let removal = bucket.send(Method::DELETE, "", &[("lifecycle", "")], &[], "");
            removal.await?;
        }
        Ok(())
    }

    fn at_source(&self) -> Result<BucketClient, String> {
        Ok(BucketClient::new(&self.site.clients()?, FULL))
    }

    fn writer<'a>(&self, run: Run<'a>, bucket: BucketClient) -> Writer<'a> {
        Writer {
            bucket,
            settings: run.settings,
            random: Random::new(self.random.borrow_mut().bits()),
        }
    }

    fn note(&self, promise: Promise, outcome: Result<(), String>) {
        promise.checked();
        let mut violations = self.violations.borrow_mut();
        violations.extend(outcome.err().map(|why| (promise, why)));
    }
}

impl Part for Import {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            self.open_source(run).await?;
            self.advance(run, self.early).await
        })
    }

    fn work<'a>(&'a self, run: Run<'a>, mut stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            tokio::select! {
                biased;
                _ = stop.wait_for(|it| *it) => Ok(()),
                advanced = self.advance(run, self.tasks.len()) => advanced,
            }
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let advanced = self.advance(run, self.tasks.len()).await;
            for (promise, why) in self.violations.take() {
                report.check(promise, Err(why));
            }
            advanced?;
            report.features.insert(Feature::Import);
            let health = Checker::new(run.cluster).report().await?;
            let mut claims = health.claims.iter();
            let claim = claims.find(|it| it.kind == ClaimKind::Import && it.needs_action());
            let cleared = claim.map_or(Ok(()), |it| Err(format!("{it:?}")));
            report.check(Promise::StoreReportClears, cleared);
            Ok(())
        })
    }
}

fn here(run: Run<'_>) -> BucketClient {
    BucketClient::new(&run.cluster.clients(DRAWS), BUCKET)
}

/// Whether the command exits with 0.
fn is_complete(info: &ImportInfo) -> bool {
    info.failed == 0 && info.skipped == 0 && info.error.is_none()
}

fn forget_locks(contents: &mut Contents) {
    let entries = contents.values_mut().flatten();
    for object in entries.filter_map(|it| it.object.as_mut()) {
        object.has_hold = false;
    }
}

async fn pass(
    cluster: &Cluster,
    action: ImportAction,
    consent: &ImportConsent,
) -> Result<ImportInfo, String> {
    let request = || PostImportAction {
        name: NAME.to_owned(),
        query: consent.clone().into(),
        body: action,
    };
    Admins::of(cluster).insist(request).await?;
    await_pass(cluster).await
}

async fn await_pass(cluster: &Cluster) -> Result<ImportInfo, String> {
    let end = Instant::now() + commands::PATIENCE;
    loop {
        sleep(commands::POLL_EVERY).await;
        let name = NAME.to_owned();
        let info = Admins::of(cluster)
            .insist(|| GetImport { name: name.clone() })
            .await?;
        if !info.state.is_busy() {
            return Ok(info);
        }
        if Instant::now() > end {
            return Err(format!("a pass of the import does not end: {info:?}"));
        }
    }
}

async fn report_of(cluster: &Cluster) -> Result<Vec<ImportItem>, String> {
    let (mut items, mut page) = (Vec::new(), Some(0));
    while page.is_some() {
        let request = || GetImportReport {
            name: NAME.to_owned(),
            query: ReportQuery { page },
        };
        let report = Admins::of(cluster).insist(request).await?;
        items.extend(report.items);
        page = report.next_page;
    }
    Ok(items)
}

/// Allows the deletions that a report asks about.
fn consent_to(items: &[ImportItem]) -> ImportConsent {
    let code = |item: &ImportItem| {
        let (_, rest) = item.message.split_once("--allow-deletions ")?;
        Some(rest.get(..16)?.to_owned())
    };
    ImportConsent {
        deletions: items.iter().filter_map(code).collect(),
        ..ImportConsent::default()
    }
}
