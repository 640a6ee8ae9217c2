//! Maintains two files that are needed when a disk is restored from a backup (docs/internals/design/restores.md). One holds the
//! cluster's layout. The other, the restore mark, says that the disk has been restored.

use super::DiskReplica;
use ringfort_control::disk_layout;
use ringfort_control::file::FileError;
use ringfort_engine::EngineError;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_ring::quorum::Replica;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::message::{Preparation, RestoreMark, SurveyCopyReply};
use std::path::Path;

impl DiskReplica {
    /// Applies a layout, and saves it in a file on the disk.
    ///
    /// If the layout adds the disk to a partition, the file is saved first. Otherwise a backup could capture the new partition's
    /// data together with the old layout, in which the disk is not a member.
    pub(super) async fn adopt_and_store(&self, layout: &Layout) -> Result<(), EngineError> {
        if self.start().mark.lock().is_pending {
            self.change_mark(|mark| mark.is_pending = false).await?;
        }
        self.engine().set_alone(layout.replicas == 1);
        let own = layout.disk(self.id()).map(|(at, _)| at);
        let joins = (0..).map(PartitionId).zip(&layout.rows).any(|(id, row)| {
            let mut members = row.wanted().iter();
            let member = members.find(|it| Some(usize::from(it.disk)) == own);
            member.is_some_and(|it| it.joined > self.engine().partition(id).joined)
        });
        let copy = layout.clone();
        let store = self.write_file(move |folder| disk_layout::write(folder, &copy));
        let adopt = self.inner.members.adopt(self.engine(), layout);
        if joins && self.engine().takes_writes() {
            store.await?;
            return adopt.await;
        }
        adopt.await?;
        if let Err(error) = store.await {
            tracing::warn!(%error, disk = %self.id(), "a disk keeps an older copy of the layout");
        }
        Ok(())
    }

    /// Applies `change` to the disk's restore mark, first on disk and then in memory. The mark describes the disk's last restore
    /// from a backup.
    pub(crate) async fn change_mark(
        &self,
        change: impl FnOnce(&mut RestoreMark),
    ) -> Result<(), EngineError> {
        let mut mark = self.start().mark.lock().clone();
        change(&mut mark);
        let copy = mark.clone();
        let written = self.write_file(move |folder| disk_layout::write_mark(folder, &copy));
        written.await.map(|()| *self.start().mark.lock() = mark)
    }

    async fn write_file(
        &self,
        write: impl FnOnce(&Path) -> Result<(), FileError> + Send + 'static,
    ) -> Result<(), EngineError> {
        let Some(folder) = self.start().folder().map(Path::to_owned) else {
            return Ok(());
        };
        self.engine().check_writes()?;
        let written = spawn_blocking(move || write(&folder).map_err(|it| it.to_string())).await;
        let written = written.unwrap_or_else(|error| Err(error.to_string()));
        let what = "update the folder `member`".to_owned();
        written.map_err(|message| EngineError::Io { what, message })
    }

    pub(crate) fn preparation(&self) -> Preparation {
        self.start().mark.lock().preparation
    }

    pub(crate) fn survey_copy(&self, partitions: &[PartitionId]) -> SurveyCopyReply {
        let mut mark = self.start().mark.lock().clone();
        (mark.rows).retain(|id, _| partitions.binary_search(id).is_ok());
        let facts = partitions.iter().map(|id| self.engine().partition(*id));
        SurveyCopyReply {
            is_merging: mark.is_pending || !self.unmerged().is_empty(),
            mark,
            horizon: self.engine().horizon_found(),
            joined: facts.map(|facts| facts.joined).collect(),
        }
    }

    /// Returns the partitions that this disk must still merge after a restore from backups, in order. Merging brings in the data
    /// of the other restored disks. Each `Replica` is this disk's identity in that partition.
    pub(crate) fn unmerged(&self) -> Vec<(PartitionId, Replica)> {
        Vec::from_iter(self.inner.members.unmerged.read().clone())
    }
}
