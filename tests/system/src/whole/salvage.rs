//! An operator who runs the command that `doctor` prints when damaged disks leave no majority.

use super::cluster::Cluster;
use super::restore::{Outcome, await_service, recoverer};
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_control::recover::{RecoveryForecast, RecoveryOptions};
use ringfort_ring::id::DiskId;
use std::time::Duration;
use tokio::time::sleep;

/// The command that `doctor` prints for such damage, if it reports any now.
pub async fn printed_command(cluster: &Cluster) -> Outcome<Option<String>> {
    let report = cluster.admin(0).call(GetDiagnosis {}).await?;
    let mut findings = report.findings.iter();
    let finding =
        findings.find(|it| it.code == "partitions-without-quorum" && it.what.contains("damage"));
    Ok(finding.and_then(|it| Some(it.remedy.split('`').nth(1)?.to_owned())))
}

/// Runs that command, waits for the merge, and returns the preview. Returns `None` if `doctor` prints no such command.
pub async fn obey(cluster: &Cluster) -> Outcome<Option<RecoveryForecast>> {
    let Some(command) = printed_command(cluster).await? else {
        return Ok(None);
    };
    let mut parts = command.split(" --give-up ");
    if parts.next() != Some("ringfort unsafe-recover") {
        return Err(format!("cannot run `{command}`").into());
    }
    let wanted = RecoveryOptions {
        disks: parts
            .map(|it| DiskId::parse(it).unwrap_or_default())
            .collect(),
        ..RecoveryOptions::default()
    };
    let running = (0..cluster.machines.len()).find_map(|it| recoverer(cluster, it).ok());
    let recoverer = running.ok_or("no node runs")?;
    let preview = recoverer.look(&wanted).await?;
    let done = recoverer.carry_out(&wanted).await?;
    if done.access_keys.is_empty() && !preview.access_keys.is_empty() {
        return Err("the result lists no access keys".into());
    }
    await_service(cluster).await?;

    for _ in 0..120 {
        sleep(Duration::from_secs(1)).await;
        let report = cluster.admin(0).call(GetDiagnosis {}).await?;
        if report
            .findings
            .iter()
            .all(|it| it.code != "restore-merging")
        {
            return Ok(Some(preview));
        }
    }
    Err("the merge does not end".into())
}
