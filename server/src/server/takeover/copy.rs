//! Runs the import of the volume, and tells the operator how it goes.

use super::record::Stage;
use super::{Takeover, Task, ask, checkpoint};
use crate::failure::{FAILED, Failure};
use crate::startup::Process;
use ringfort_admin_api::figures::{bytes, span};
use ringfort_admin_api::import::{ImportItem, ImportSeverity, ImportState};
use ringfort_gateway::Gateway;
use ringfort_import::{ImportError, Imports, VOLUME_IMPORT, VolumeImport};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_EVERY: Duration = Duration::from_millis(200);
const LOG_EVERY: Duration = Duration::from_secs(5);

impl Takeover {
    /// A kill or a signal may end this anywhere. The next start continues, or repeats the pass if MinIO has run meanwhile.
    pub(super) async fn copy(
        &mut self,
        process: &Process,
        gateway: &Gateway,
    ) -> Result<(), Failure> {
        let is_resumed = self.survey.started_ms < self.started_ms;
        let mut copied = self.attempt(process, gateway).await;
        checkpoint::forget(&self.home);
        // Another program than MinIO may have changed files that an earlier start had passed.
        if let Err(why) = &copied
            && why.code == FAILED
            && is_resumed
            && self.record.stage == Stage::Copying
        {
            tracing::warn!(%why, "reading all of MinIO's volume again");
            self.survey = self
                .survey(Some((checkpoint::FIRST, &process.admin)))
                .await?;
            copied = self.attempt(process, gateway).await;
            checkpoint::forget(&self.home);
        }
        copied
    }

    async fn attempt(&mut self, process: &Process, gateway: &Gateway) -> Result<(), Failure> {
        let import = VolumeImport {
            objects: gateway.objects().clone(),
            people: gateway.identities().people.clone(),
            volume: self.open()?,
            root_user: self.root_user.clone(),
            is_silo: self.args.takeover_silo == Some(true),
            total: self.survey.total,
            consent: self.args.takeover_consent.join(","),
            attempt_ms: Some(self.survey.started_ms),
        };
        let is_dry_run = self.args.task == Task::DryRun;
        let outcome = tokio::select! {
            outcome = Box::pin(import.inspect()), if is_dry_run => outcome,
            outcome = Box::pin(import.copy()), if !is_dry_run => outcome,
            never = show_progress(process, gateway) => match never {},
        };
        let outcome = outcome.map_err(interrupted)?;
        each_item(gateway, log_item).await.map_err(interrupted)?;
        if let Some(codes) = outcome.missing_consent {
            let question = "the log names what cannot be taken over. MinIO's files are unchanged: remove the causes and start \
                again, or go back to MinIO. To go on without those items";
            return Err(ask(question, &codes));
        }
        let total = self.survey.total;
        if is_dry_run {
            tracing::info!(
                versions = total.versions,
                bytes = total.bytes,
                "the dry run has found no obstacle"
            );
            return Ok(());
        }

        let last = self
            .survey(Some((checkpoint::LAST, &process.admin)))
            .await?;
        if last.fingerprint != self.survey.fingerprint {
            return Err(Failure::failed(
                "MinIO's files have changed during the takeover: stop MinIO, and start again",
            ));
        }
        self.enter(Stage::Opening)?;
        import.open().await.map_err(interrupted)?;
        self.enter(Stage::Complete)?;
        tracing::info!(
            versions = total.versions,
            bytes = total.bytes,
            "the takeover is complete"
        );
        Ok(())
    }
}

/// Writes the progress to the log and the admin port.
async fn show_progress(process: &Process, gateway: &Gateway) -> Infallible {
    let (mut logged, mut position) = (None, None);
    loop {
        sleep(POLL_EVERY).await;
        // The import itself reports a store that cannot be read.
        let Ok(mut info) = Imports(gateway.catalog()).info(VOLUME_IMPORT).await else {
            continue;
        };
        let reached = Some((info.state, info.checked, info.copied));
        if info.state == ImportState::Opening {
            info.checked = info.total;
        }
        let phase = format!("{:?}", info.state).to_lowercase();
        let versions = format!("{}/{}", info.checked.versions, info.total.versions);
        let bytes = format!("{}/{}", bytes(info.checked.bytes), bytes(info.total.bytes));
        let left = info.eta_s.map_or("unknown".to_owned(), span);
        if std::mem::replace(&mut position, reached) != reached {
            let reason = format!("taking over MinIO's volume: {phase}, time left: {left}");
            process.admin.advances(&reason);
        }
        if logged.is_none_or(|(state, next)| state != info.state || Instant::now() >= next) {
            tracing::info!(phase, versions, bytes, left, "taking over MinIO's volume");
            logged = Some((info.state, Instant::now() + LOG_EVERY));
        }
    }
}

/// Visits the items of the takeover's report.
pub(super) async fn each_item(
    gateway: &Gateway,
    mut visit: impl FnMut(ImportItem),
) -> Result<(), ImportError> {
    let mut next = Some(0);
    while let Some(page) = next {
        let report = Imports(gateway.catalog())
            .report(VOLUME_IMPORT, page)
            .await?;
        report.items.into_iter().for_each(&mut visit);
        next = report.next_page;
    }
    Ok(())
}

pub(super) fn log_item(item: ImportItem) {
    let (bucket, key, version, why) = (item.bucket, item.key, item.version_id, item.message);
    match item.severity {
        ImportSeverity::Note => tracing::info!(bucket, key, version, why, "a note on the takeover"),
        _ => tracing::warn!(bucket, key, version, why, "not taken over"),
    }
}

fn interrupted(error: ImportError) -> Failure {
    Failure::failed(format!(
        "the takeover has stopped: {error}. MinIO's files are unchanged, and the next start continues. To go back or to start \
         over, delete the incomplete copy in `.ringfort`. --takeover-from copies onto another volume"
    ))
}
