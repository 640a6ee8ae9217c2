//! Compares the [`MirrorView`]s of objects with those of their copies at the follower. Changes nothing.

use super::differences::Differing;
use crate::ReplicationError;
use crate::link::Link;
use crate::protocol::message::Message;
use crate::protocol::survey::ORIGINS_MAX;
use crate::tasks::run_all;
use futures_util::FutureExt as _;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::{HistoryEntry, KeyHistory, MirrorView};
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;

/// An object here, as it was when it was read.
pub(super) struct Viewed<'a> {
    key: &'a ObjectKey,
    version: &'a HistoryEntry,
    view: MirrorView,
}

impl Link {
    /// Reads the objects of these keys.
    #[boxed]
    pub(super) async fn view_all<'a>(
        &self,
        keys: Vec<&'a KeyHistory>,
        now_ms: u64,
    ) -> Result<Vec<Viewed<'a>>, OperationError> {
        let mut reads = Vec::new();
        for it in keys {
            for version in it.versions.iter().filter(|it| it.object.is_some()) {
                reads.push(self.view(&it.key, version, now_ms).boxed());
            }
        }
        let read = run_all(reads).await.into_iter();
        read.filter_map(Result::transpose).collect()
    }

    async fn view<'a>(
        &self,
        key: &'a ObjectKey,
        version: &'a HistoryEntry,
        now_ms: u64,
    ) -> Result<Option<Viewed<'a>>, OperationError> {
        let coordinator = self.objects.coordinator();
        let read = coordinator.read_version(self.bucket.reference, key, version.position);
        let view = read.await?.and_then(|it| MirrorView::of_state(&it, now_ms));
        Ok(view.map(|view| Viewed { key, version, view }))
    }

    /// The keys of the objects whose copies differ. It leaves out an object that has changed since it was read: the link sends
    /// that change, and fails if the follower refuses it.
    #[boxed]
    pub(super) async fn unlike(
        &self,
        viewed: &[Viewed<'_>],
        now_ms: u64,
    ) -> Result<Differing, ReplicationError> {
        let mut differing = Vec::new();
        for viewed in viewed.chunks(ORIGINS_MAX) {
            let copies = self.copies(viewed, now_ms).await?;
            for (here, copy) in viewed.iter().zip(copies) {
                if let Some(cause) = copy.and_then(|it| here.view.mismatch(&it))
                    && let Some(again) = self.view(here.key, here.version, now_ms).await?
                    && again.view == here.view
                {
                    differing.push((here.key.clone(), cause));
                }
            }
        }
        differing.dedup();
        Ok(differing)
    }

    async fn copies(
        &self,
        viewed: &[Viewed<'_>],
        now_ms: u64,
    ) -> Result<Vec<Option<MirrorView>>, ReplicationError> {
        let name = |it: &Viewed<'_>| (it.key.clone(), it.version.id.as_str().to_owned());
        let names = Vec::from_iter(viewed.iter().map(name));
        self.call("test", Message::Views(now_ms, names), None).await
    }
}
