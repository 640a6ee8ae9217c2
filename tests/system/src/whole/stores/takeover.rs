//! The import of MinIO's volume amid the faults. It starts again whenever it fails or its process dies, as a server would.

use super::commands::{POLL_EVERY, repeat};
use super::volume::RecordedVolume;
use crate::whole::feature::Feature;
use crate::whole::part::{Part, Run, Step};
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use crate::whole::theme::Theme;
use ringfort_import::{Imports, VOLUME_IMPORT};
use tokio::sync::watch;
use tokio::time::sleep;

pub(super) struct Takeover(RecordedVolume);

impl Takeover {
    /// One drive is stale: it has missed a deletion and a write.
    pub(super) fn new(seed: u64) -> Self {
        let mut volume = RecordedVolume::small();
        for (drive, number) in volume.drives.iter().zip(0..) {
            let key = if seed % 4 == number { "a0" } else { "a-b" };
            drive.files.lock().remove(&format!("names/{key}/xl.meta"));
        }
        volume.expect_missing("names/a-b/");
        // Its retention would outlast the closing, which deletes everything.
        volume.delete("locked/");
        Self(volume)
    }

    /// The volume is intact, so the operator never consents to a loss.
    async fn attempt(&self, run: Run<'_>) -> Result<(), String> {
        if self.0.take_over(run.cluster).await?.is_none() {
            return Ok(());
        }
        let gateway = run.cluster.gateways.running(0).ok_or("no gateway runs")?;
        let report = Imports(gateway.catalog()).report(VOLUME_IMPORT, 0).await;
        Err(format!("the takeover asks for consent: {report:?}"))
    }
}

impl Part for Takeover {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            RecordedVolume::create_key(run.cluster).await?;
            // Only a new store takes a volume over: one that has no paired site yet, and that no recovery has set back.
            if run.settings.has(Feature::TwoSites)
                || matches!(run.settings.theme, Theme::Recovery | Theme::Codes)
            {
                repeat(async || self.attempt(run).await).await?;
            }
            Ok(())
        })
    }

    fn work<'a>(&'a self, run: Run<'a>, mut stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let attempts = async {
                // It takes about two seconds, and would otherwise end before the first fault.
                sleep(run.settings.lasts / 3).await;
                while let Err(why) = self.attempt(run).await {
                    run.cluster
                        .world
                        .trace
                        .note("takeover", &[], || why.clone());
                    sleep(POLL_EVERY).await;
                }
            };
            tokio::select! {
                biased;
                _ = stop.wait_for(|it| *it) => Ok(()),
                () = attempts => Ok(()),
            }
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            repeat(async || self.attempt(run).await).await?;
            report.check(Promise::ImportMatches, self.0.compare(run.cluster).await);
            report.features.insert(Feature::Takeover);
            Ok(())
        })
    }
}
