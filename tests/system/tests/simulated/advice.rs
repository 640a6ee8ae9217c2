//! Incidents in which the printed advice once did harm, or led nowhere.

use ringfort_admin_api::finding::FindingCode::{PartitionsWithoutQuorum, RestoreMerging};
use ringfort_admin_api::recovery::RecoveryPlan;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_tests::whole::calm::on_cluster_with;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::double_fault::{Breakage, Strike, check};
use ringfort_tests::whole::obedient::Obedient;
use ringfort_tests::whole::run::Report;
use ringfort_tests::whole::settings::Settings;

/// Follows the advice for partitions without a quorum. Returns the preview of the recovery, if that took one.
pub(crate) async fn regain_quorum(cluster: &Cluster) -> Result<Option<RecoveryPlan>, String> {
    only_recovery(obey_for_quorum(cluster).await?)
}

pub(crate) async fn obey_for_quorum(cluster: &Cluster) -> Result<Obedient<'_>, String> {
    let mut operator = Obedient::new(cluster);
    operator
        .solve(&[PartitionsWithoutQuorum, RestoreMerging])
        .await?;
    Ok(operator)
}

/// Returns the preview of the operator's recovery, if there was one. Fails if the operator has taken any other step.
pub(crate) fn only_recovery(mut operator: Obedient<'_>) -> Result<Option<RecoveryPlan>, String> {
    match &operator.done[..] {
        [] => Ok(None),
        [only] if only.action == StepAction::Recover => Ok(operator.previews.pop()),
        steps => Err(format!("it takes more than a recovery: {steps:?}")),
    }
}

fn store(nodes: u8, disks: u8, code: &str) -> Settings {
    Settings {
        nodes,
        disks,
        code: code.parse().ok(),
        gateways: 1,
        ..Settings::calm()
    }
}

/// Strikes one disk after another, and returns the steps that have led back to health.
async fn steps_after(cluster: &Cluster, breakages: &[Breakage]) -> Vec<Step> {
    let strike = |(disk, &breakage)| Strike {
        breakage,
        disk,
        pause_s: 3,
    };
    let strikes = Vec::from_iter(breakages.iter().enumerate().map(strike));
    let mut report = Report::default();
    let steps = check(cluster, &strikes, &mut report).await;
    assert_eq!(report.violations, [], "{steps:#?}");
    steps
}

/// The advice was a recovery, which also gave up the disk that was out but served.
#[test]
fn a_loose_cable_and_a_dead_disk_cost_no_data() {
    on_cluster_with(1, store(1, 3, "2+1"), async |cluster| {
        let steps = steps_after(&cluster, &[Breakage::ReturnedDisk, Breakage::DeadDisk]).await;
        assert!(
            steps.iter().any(|it| it.text.contains("--use")),
            "{steps:#?}"
        );
        assert!(steps.iter().all(|it| !it.gives_up_data), "{steps:#?}");
    });
}

/// The advice was a drain, although the code needs all six nodes.
#[test]
fn a_dead_node_that_the_code_needs_is_replaced() {
    on_cluster_with(2, store(6, 1, "4+2"), async |cluster| {
        let steps = steps_after(&cluster, &[Breakage::DeadNode]).await;
        let adds_node = |it: &Step| matches!(it.action, StepAction::AddHardware { node: None, .. });
        assert!(steps.iter().any(adds_node), "{steps:#?}");
        assert!(steps.iter().all(|it| !it.gives_up_data), "{steps:#?}");
    });
}

#[test]
fn a_full_disk_is_named_with_its_folder() {
    on_cluster_with(1, store(1, 1, ""), async |cluster| {
        cluster.leave_free(200 << 10);
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        let findings = Obedient::new(&cluster).doctor().await.unwrap().findings;
        let full = findings.iter().find(|it| it.code == "disk-full").unwrap();
        assert!(full.what.contains("/disk, but"), "{}", full.what);
    });
}

/// The advice was a recovery that had "nothing to do".
#[test]
fn a_damaged_byte_on_the_only_disk_costs_only_its_record() {
    for breakage in [Breakage::DamagedHeader, Breakage::DamagedBody] {
        on_cluster_with(3, store(1, 1, ""), async move |cluster| {
            let steps = steps_after(&cluster, &[breakage]).await;
            let recovers = steps.iter().any(|it| it.action == StepAction::Recover);
            assert_eq!(recovers, breakage == Breakage::DamagedHeader, "{steps:#?}");
        });
    }
}
