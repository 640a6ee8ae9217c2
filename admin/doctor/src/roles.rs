//! Findings about the roles of buckets in a pair of sites.

use super::{note, problem};
use crate::advice::{accept, inspect, manual, run, wait};
use ringfort_admin_api::failover::{BucketRoleInfo, BucketRoleKind};
use ringfort_admin_api::figures::{quoted, span};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::replication::LAG_MAX_MS;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    // A cluster that has just started could not have heard from the primary.
    let uptime_s = status.longest_uptime_s();
    let has_listened = uptime_s.is_none_or(|it| it > LAG_MAX_MS / 1_000);
    let roles = status.bucket_roles.iter();
    findings.extend(roles.filter_map(|role| judge(role, has_listened)));
}

fn judge(role: &BucketRoleInfo, has_listened: bool) -> Option<Finding> {
    let (name, bucket) = (&role.bucket, quoted(&role.bucket));
    let peer = role.peer.as_deref().unwrap_or("the other site");
    let silent_ms = role.silent_ms.unwrap_or(0);
    Some(match role.role {
        BucketRoleKind::Deposed => {
            let unsent = role.unsent.clone().unwrap_or_default();
            let stuck = unsent.error.as_ref().map(|why| format!(": {why}"));
            problem(
                FindingCode::ReplicationUnsent,
                name,
                format!("{peer} has taken over from {name}, which is now read-only; {}{}.", unsent.sentence(), stuck.unwrap_or_default()),
                [
                    inspect(format!("`ringfort replication unsent {bucket}` lists them, and `--fetch FOLDER` saves them.")),
                    run(format!("Then run `ringfort replication unsent {bucket} --keep`.")),
                    accept(format!("If you do not want them, run `ringfort replication unsent {bucket} --discard` instead.")).fallback(),
                ],
            )
            .risking("Only this site has those changes. Until you decide, its lifecycle rules wait, and it cannot take over again.")
        }
        BucketRoleKind::HandingOver => note(
            FindingCode::ReplicationHandingOver,
            name,
            format!("{name} is read-only while it hands over to {peer}."),
            wait(None, "Wait. If the failover command has died, writes resume within two minutes."),
        ),
        BucketRoleKind::Primary if role.is_contested => problem(
            FindingCode::ReplicationTwoPrimaries,
            name,
            format!("{name} is the leader here, but another site claims to have taken over."),
            [
                inspect(format!("Run `ringfort replication role {bucket}` at both sites: it shows up to when each copy is complete.")),
                manual("Define the other site with `ringfort remote create`."),
                run(format!("If it should keep the bucket, run `ringfort replication standby {bucket} --of REMOTE` here.")),
                run(format!("Otherwise, run `ringfort replication promote {bucket} --to REMOTE`.")).fallback(),
            ],
        )
        .risking("Both sites may accept writes, and neither gets those of the other.")
        .passing(),
        BucketRoleKind::Secondary if has_listened && silent_ms > LAG_MAX_MS => problem(
            FindingCode::ReplicationPrimarySilent,
            name,
            format!("{name} is a follower, and no leader has reported for {}.", span(silent_ms / 1_000)),
            [
                manual(format!("Run `ringfort replication show` at the site of {peer}.")),
                inspect(format!("If that site is lost, run `ringfort replication role {bucket}` here: it shows up to when this copy is complete.")).fallback(),
                run(format!("To take over without the later changes, run `ringfort replication promote {bucket}` here.")).giving_up_data(),
            ],
        )
        .risking("This copy may be out of date."),
        BucketRoleKind::Copy | BucketRoleKind::Primary | BucketRoleKind::Secondary | BucketRoleKind::Retired => return None,
    })
}
