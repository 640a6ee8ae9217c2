//! The life of every process, from its settings to its exit code. [`run`] is the sequence; a [`ProcessKind`] supplies the steps in
//! which servers, nodes and gateways differ.

mod audit;
mod crashes;
pub(crate) mod nodes;
mod plan;
mod process;
mod processors;
mod providers;
mod raise;
pub(crate) mod setup;
mod surroundings;

pub(crate) use plan::Plan;
pub(crate) use process::{Parts, Process};

use crate::drain::{Signals, drain};
use crate::failure::{CUT_SHORT, Failure};
use crate::folder::copies;
use crate::machine::MACHINE;
use axum::Router;
use ringfort_control::file::FolderLock;
use ringfort_wire::task::boxed;
use std::process::ExitCode;

/// Runs a process until a signal. If `is_check`, only validates its settings.
#[boxed(?Send)]
pub(crate) async fn run<K: ProcessKind>(
    is_check: bool,
    flags: K::Flags,
) -> Result<ExitCode, Failure> {
    ringfort_erasure::self_test().map_err(Failure::failed)?;
    let (mut kind, plan) = K::plan(flags)?;
    if is_check {
        kind.check(&plan)?;
        crate::output::print_line("the settings are valid");
        return Ok(ExitCode::SUCCESS);
    }

    let data = plan.data.clone();
    let ended = serve(kind, plan).await;
    ended.map_err(|failure| crate::folder::explain_files_of_root(&data, failure))
}

/// Starts a process whose settings are valid, and stops it at a signal.
async fn serve<K: ProcessKind>(mut kind: K, mut plan: Plan) -> Result<ExitCode, Failure> {
    tracing::debug!(machine = ?*MACHINE, "the defaults follow the machine");
    let body_memory_bytes = plan.coordinator.body_memory_bytes;
    ringfort_wire::buffers::scale_spares(|usual| MACHINE.spare_bytes(usual, body_memory_bytes));
    let mut signals = Signals::install()?;
    let (lock, folder) = kind.open_folder(&mut plan).await?;
    // A script must not mistake an interrupted one-off for a finished one.
    let interrupted = ExitCode::from(if plan.is_one_off { CUT_SHORT } else { 0 });
    // From here on the admin port says what the process waits for, and the other ports turn clients away.
    let mut process = Process::listen(plan, K::FIRST_WAIT).await?;
    let Some(mut parts) = kind.assemble(folder, &process, &mut signals).await? else {
        return Ok(interrupted);
    };
    let admin_routes = process.start_admin_api(&parts);
    // A recovery must reach the audit log, even before the raise.
    process.start_audit_log(&parts);
    tokio::select! {
        biased;
        raised = raise::wait(&process, &parts, &admin_routes) => raised?,
        _ = signals.next() => return Ok(interrupted),
    }
    if !process.plan.is_one_off {
        process
            .plan
            .remembered
            .save(&process.plan.data, parts.gateway.catalog().audit_log());
    }
    // The start may have written files.
    copies::mend(&process.plan.data);
    let starts = crashes::Starts::record(lock, &process.plan.data, parts.gateway.coordinator());
    process.start_jobs(&parts);
    let prepare = async {
        kind.before_s3(&process, &parts, &admin_routes).await?;
        match &process.plan.setup {
            Some(file) => setup::apply(file, &parts.gateway, &process.stops).await,
            None => Ok(()),
        }
    };
    let early_end = tokio::select! {
        biased;
        done = prepare => (done.is_err() || process.plan.is_one_off).then(|| done.map(|()| ExitCode::SUCCESS)),
        name = signals.next() => {
            tracing::info!(signal = name, "stopped while starting");
            Some(Ok(interrupted))
        }
    };
    if let Some(ended) = early_end {
        starts.forget();
        // A dry run can delete its store only once the disks are closed.
        if process.plan.is_one_off {
            process.stop(&mut parts, None).await;
        }
        return ended;
    }
    let s3 = process.serve_s3(&parts).await?;
    process.admin.show(admin_routes);
    kind.announce(&process, &parts).await;

    let name = signals.next().await;
    tracing::info!(signal = name, "stopping");
    parts.gateway.begin_drain();
    starts.forget();
    let options = process.plan.drain;
    Ok(drain(signals, options, process.stop(&mut parts, s3)).await)
}

/// What is peculiar to one command, in the order in which [`run`] calls it.
pub(crate) trait ProcessKind: Sized {
    /// The command line.
    type Flags;
    /// What [`Self::open_folder`] hands to [`Self::assemble`].
    type Folder;
    /// What the admin port says at first.
    const FIRST_WAIT: &'static str;

    /// Merges and validates the settings. Creates nothing, so a mistake leaves no folder behind.
    fn plan(flags: Self::Flags) -> Result<(Self, Plan), Failure>;

    /// For `--check`: refuses what a start would refuse in the folder. Writes nothing, since a process may be running there.
    fn check(&mut self, plan: &Plan) -> Result<(), Failure>;

    /// Locks the data folder, and reads or creates its files.
    async fn open_folder(&mut self, plan: &mut Plan)
    -> Result<(FolderLock, Self::Folder), Failure>;

    /// Opens the disks, and forms or joins the cluster. `None` if a signal came first.
    async fn assemble(
        &mut self,
        folder: Self::Folder,
        process: &Process,
        signals: &mut Signals,
    ) -> Result<Option<Parts>, Failure>;

    /// Creates what the first S3 client needs. A signal cancels it. If it may take long, it shows `admin_routes` first.
    async fn before_s3(
        &mut self,
        _process: &Process,
        _parts: &Parts,
        _admin_routes: &Router,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Says that all ports are served.
    async fn announce(&self, process: &Process, parts: &Parts);
}
