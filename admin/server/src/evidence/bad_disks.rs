//! Finds the disks that need an operator's attention.

use ringfort_admin_api::capacity::counted;
use ringfort_admin_api::figures::moment;
use ringfort_admin_api::health::BadDisk;
use ringfort_admin_api::message::NodeState;

/// The disks that need an operator's attention, and why.
pub(crate) fn bad_disks(nodes: &[NodeState]) -> Vec<BadDisk> {
    let mut bad = Vec::new();
    for node in nodes {
        for disk in &node.disks {
            let mut why = Vec::new();
            if disk.is_forgotten() {
                continue;
            }
            if let Some(class) = &disk.lost_class {
                why.push(format!(
                    "is out, and held the only replicas of objects of the class {class}"
                ));
            } else if disk.is_replaced() {
                why.push("is gone: its data is being rebuilt".to_owned());
            } else if let Some(closed) = &disk.writes_closed {
                why.push(format!("takes no writes: {closed}"));
            } else if disk.can_return(node) && disk.scrub_failure().is_none() {
                why.push("is out, but works".to_owned());
            } else if disk.standing == "out" {
                why.push("is out".to_owned());
            }
            if let Some(health) = &disk.health {
                if health.is_full {
                    why.push("is full".to_owned());
                }
                if let Some(since_ms) = health.slow_since_ms {
                    let ms = health.sync_median_us / 1_000;
                    why.push(format!(
                        "has been slow since {}: {ms} ms per fsync",
                        moment(since_ms)
                    ));
                }
            }
            let last = disk.scrub.as_ref().and_then(|scrub| scrub.last.as_ref());
            let left = last.map_or(0, |last| last.found.saturating_sub(last.mended));
            if left > 0 {
                why.push(format!(
                    "has {} awaiting repair",
                    counted(left, "damaged place")
                ));
            }
            if !why.is_empty() {
                bad.push(BadDisk {
                    node: node.name.clone(),
                    disk: disk.id.clone(),
                    why: why.join("; "),
                });
            }
        }
    }
    bad
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::health::DiskHealthState;
    use ringfort_admin_api::message::DiskState;

    #[test]
    fn a_disk_is_bad_for_every_reason_that_it_has() {
        let disk = |change: fn(&mut DiskState)| {
            let mut disk = DiskState {
                id: "d".to_owned(),
                standing: "in".to_owned(),
                health: Some(DiskHealthState::default()),
                ..DiskState::default()
            };
            change(&mut disk);
            let node = NodeState {
                name: "n1".to_owned(),
                disks: vec![disk],
                ..NodeState::default()
            };
            let bad = bad_disks(&[node]);
            bad.first().map(|bad| bad.why.clone()).unwrap_or_default()
        };
        assert_eq!(disk(|_| {}), "");
        assert_eq!(disk(|disk| disk.standing = "out".to_owned()), "is out");
        let both = disk(|disk| {
            disk.writes_closed = Some("a sync failed".to_owned());
            disk.health = Some(DiskHealthState {
                is_full: true,
                sync_median_us: 301_000,
                slow_since_ms: Some(0),
                ..DiskHealthState::default()
            });
        });
        let request = "takes no writes: a sync failed; is full; has been slow since 1970-01-01T00:00:00Z: 301 ms per fsync";
        assert_eq!(both, request);
    }
}
