//! Lets a disk come back in only after its node has checked it (docs/internals/design/moves.md).
//!
//! A check can take hours, so no request waits for it. The change is refused until the check has passed, and the operator's
//! command repeats it.

use crate::plane::ControlPlane;
use futures_util::future::join_all;
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::Layout;
use ringfort_ring::readmit::{PENDING, is_pending, returning};
use ringfort_wire::error::CallError;
use ringfort_wire::message::{CheckDiskReply, CheckDiskRequest};
use std::collections::BTreeMap;

/// What the nodes have answered about the disks that a change brings back in.
#[derive(Default)]
pub(crate) struct DiskChecks(BTreeMap<DiskId, Result<CheckDiskReply, CallError>>);

impl DiskChecks {
    /// Starts or polls the check of each disk that `next` brings back in.
    pub(crate) async fn ask(plane: &ControlPlane, layout: &Layout, next: &Layout) -> Self {
        let asked = returning(layout, next).into_iter().map(|disk| async move {
            let node = layout.node_of(disk)?.id;
            Some((disk, plane.call(node, CheckDiskRequest { disk }).await))
        });
        Self(join_all(asked).await.into_iter().flatten().collect())
    }

    /// Refuses `next` unless each disk that it brings back in has passed. A failure takes precedence over a wait.
    pub(crate) fn admit(&self, layout: &Layout, next: &Layout) -> Result<(), String> {
        let disks = returning(layout, next).into_iter();
        let refusals = disks.filter_map(|disk| self.refusal(layout, disk));
        refusals
            .min_by_key(|why| is_pending(why))
            .map_or(Ok(()), Err)
    }

    fn refusal(&self, layout: &Layout, disk: DiskId) -> Option<String> {
        let started = layout.disk(disk).and_then(|(_, entry)| entry.boot);
        let node = layout.node_of(disk).map_or("", |node| &node.name);
        let name = format!("{:.8} of node {node}", disk.to_string());
        Some(match self.0.get(&disk) {
            // A check holds for one start of the disk. After a recovery, the layout may name no start.
            Some(Ok(CheckDiskReply::Passed(boot))) if started.is_none_or(|it| it == *boot) => {
                return None;
            }
            Some(Ok(CheckDiskReply::Passed(_))) | None => {
                format!("{PENDING} {name}: the layout has changed meanwhile")
            }
            Some(Ok(CheckDiskReply::Pending(what))) => format!("{PENDING} {name}: {what}"),
            Some(Ok(CheckDiskReply::Failed(why))) => format!(
                "disk {name} stays out: {why}. Check the device and its mount, restart {node}, and repeat this command. If the \
                 disk is broken, `ringfort doctor` says how to replace it"
            ),
            Some(Err(error)) => format!(
                "disk {name} stays out, because {node} does not answer ({error}): start it, and repeat this command"
            ),
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::change::apply_changes;
    use crate::plane::ControlOptions;
    use crate::plane::tests::cluster::{Cluster, id, layout};
    use ringfort_ring::change::{Change, LayoutChange};
    use ringfort_ring::id::BootId;
    use ringfort_ring::layout::{DiskEntry, DiskStanding};
    use ringfort_types::id::Payload;
    use ringfort_wire::error::NodeError;
    use ringfort_wire::message::{Request, Response};
    use ringfort_wire::transport::{BoxFuture, Peer, Service};
    use std::sync::Arc;
    use std::time::Duration;

    /// A node that gives one answer to every request.
    struct Answers(CheckDiskReply);

    impl Service for Answers {
        fn handle(
            &self,
            _: Peer,
            _: Request,
            _: Payload,
        ) -> BoxFuture<Result<(Response, Payload), NodeError>> {
            let response = Response::CheckDisk(self.0.clone());
            Box::pin(async { Ok((response, Payload::new())) })
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn disks_return_only_once_the_current_start_of_each_has_passed() {
        use CheckDiskReply::{Failed, Passed, Pending};
        const BOOT: BootId = BootId::from_u128(5);

        let mut first = layout(1, 3, &[1]);
        let disks = [20, 30].map(DiskId::from_u128);
        first
            .disks
            .extend((1..).zip(disks).map(|(node, disk)| DiskEntry {
                standing: DiskStanding::Out,
                boot: Some(BOOT),
                ..DiskEntry::new(disk, node, 100)
            }));
        let options = ControlOptions {
            deadline: Duration::from_secs(600),
            call_timeout: Duration::from_secs(600),
            ..ControlOptions::default()
        };
        let cluster = Cluster::start(&first, options, |_| Arc::new(Answers(Passed(BOOT))));
        let change = LayoutChange::Apply(disks.map(|disk| Change::DiskIn { disk }).to_vec());
        let change = postcard::to_vec(&change).unwrap();
        let changer = apply_changes(cluster.plane(1).clone(), Arc::default());
        let refusal = async || {
            changer(change.clone().into())
                .await
                .unwrap_err()
                .to_string()
        };
        let answer = |node, reply| cluster.transport.insert(id(node), Arc::new(Answers(reply)));

        answer(2, Passed(BootId::from_u128(4)));
        assert!(is_pending(&refusal().await));
        answer(2, Pending("reading".to_owned()));
        let why = refusal().await;
        assert!(is_pending(&why) && why.ends_with("n2: reading"), "{why}");
        answer(3, Failed("it hangs".to_owned()));
        assert!(refusal().await.contains("n3 stays out: it hangs"));
        cluster.silence(&[3]);
        assert!(refusal().await.contains("n3 does not answer"));

        cluster.wake(2);
        cluster.wake(3);
        assert_eq!(changer(change.clone().into()).await.unwrap(), 2);
        assert_eq!(
            returning(&first, &cluster.plane(1).read().await.unwrap()),
            disks
        );
    }
}
