//! A chunk rots or vanishes on too many disks. The report names its versions until it is back, they are deleted, or the loss is
//! accepted.

use super::census::{self, Counted, VersionName};
use super::holdings::{self, Held, fatal_set};
use super::periods::{CLEARS_WITHIN, LOSS_SHOWS_WITHIN, READ_SHOWS_WITHIN};
use super::stage::Stage;
use crate::whole::cluster::Cluster;
use crate::whole::network::{Life, OPERATOR};
use crate::whole::rest::await_rest;
use crate::whole::scattered::harm::{Log, Stakes};
use bytes::Bytes;
use futures_util::future::try_join_all;
use http::Method;
use ringfort_admin_api::claim::ClaimKind;
use ringfort_admin_api::message::GetStatus;
use ringfort_engine::salvage::Entry;
use ringfort_engine::{ChunkFacts, Mutation};
use ringfort_ring::id::NodeId;
use ringfort_ring::quorum::QuorumRule;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkRef;
use ringfort_wire::message::{StoreChunkReply, StoreChunkRequest};
use ringfort_wire::transport::{Lane, call};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

/// What befalls the pieces of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    Rot,
    /// One rots, and the others vanish.
    Mixed,
    /// All vanish, so that no disk misses anything.
    AllVanish,
    /// One disk is exchanged, and its rebuild meets rot on the others.
    RotAndNewDisk,
}

/// A piece as it was before the harm.
struct Saved {
    held: Held,
    facts: ChunkFacts,
    data: Bytes,
}

impl Saved {
    fn is_on_member(&self, cluster: &Cluster) -> bool {
        let disk = cluster.id_in(self.held.bay);
        cluster.layout().is_some_and(|layout| {
            let rule = layout.rule(self.facts.partition);
            let mut members = rule.iter().flat_map(QuorumRule::members);
            members.any(|it| Some(it.disk) == disk)
        })
    }
}

impl Stage<'_> {
    pub(super) async fn lose_chunk(&mut self) -> Result<(), String> {
        self.write(&[]).await?;
        await_rest(self.run.cluster, true).await?;
        let versions = census::versions(self.run).await?;
        let copied = holdings::copied(self.run.cluster).await;
        let chunks = versions.iter().flat_map(|it| &it.chunks);
        let chunks: Vec<_> = chunks.filter(|it| !copied.contains(*it)).collect();
        let chunk = *self.random.pick(&chunks);
        let is_lost = |it: &&Counted| it.chunks.contains(&chunk);
        let lost = versions.iter().filter(is_lost).map(|it| it.name.clone());
        let lost: BTreeSet<_> = lost.collect();
        let survives_a_disk = self.check_margin(&versions).await? > 0;
        let harm = self.draw_harm(survives_a_disk);
        let saved = self.harm(chunk, harm).await?;

        let mut within = LOSS_SHOWS_WITHIN;
        let is_hidden = harm == Harm::AllVanish && !self.health.repeats_passes;
        if self.random.chance(250) || is_hidden {
            self.check_unreadable(&lost).await?;
            // Until the layout has replaced an exchanged disk, a reader meets an outage: that disk may yet return.
            if harm != Harm::RotAndNewDisk {
                within = READ_SHOWS_WITHIN;
            }
        }
        self.await_broken(ClaimKind::Readable, within).await?;
        self.checker.await_damage(&lost, within).await?;
        self.check_unreadable(&lost).await?;
        let status = self.checker.call(GetStatus {}).await?;
        if status.replication.is_whole || status.capacity.weakest().nodes > 0 {
            let (line, can_fail) = (&status.replication.sentence, status.capacity.weakest());
            return Err(format!(
                "despite the loss, the status says: {line} {can_fail}"
            ));
        }
        if self.random.chance(500) {
            self.check_restart(ClaimKind::Readable).await?;
        }
        self.end_loss(&lost, &saved).await?;
        let nothing = BTreeSet::new();
        self.checker.await_damage(&nothing, CLEARS_WITHIN).await
    }

    async fn check_unreadable(&mut self, lost: &BTreeSet<VersionName>) -> Result<(), String> {
        for name in lost {
            if self.ask(Method::GET, name).await.is_ok() {
                return Err(format!("{name:?} can be read, so nothing was lost"));
            }
        }
        Ok(())
    }

    fn draw_harm(&mut self, may_exchange: bool) -> Harm {
        // Only a pass or a reader finds what no disk misses.
        let permille = if self.health.repeats_passes { 600 } else { 150 };
        if self.random.chance(permille) {
            return Harm::AllVanish;
        }
        let harms = [Harm::Rot, Harm::Mixed, Harm::RotAndNewDisk];
        self.random.pick(&harms[..2 + usize::from(may_exchange)])
    }

    /// Harms as few pieces as lose the chunk, or all.
    async fn harm(&mut self, chunk: ChunkId, harm: Harm) -> Result<Vec<Saved>, String> {
        use Harm::{AllVanish, Mixed, RotAndNewDisk};
        let cluster = self.run.cluster;
        let mut pieces = (holdings::by_chunk(cluster).remove(&chunk)).unwrap_or_default();
        let code = (cluster.layout()).and_then(|it| it.chunk_placement().code_of(chunk.0));
        let mut harmed = Vec::new();
        while !pieces.is_empty() && (harm == AllVanish || !fatal_set(&pieces, code).is_empty()) {
            harmed.push(pieces.swap_remove(self.random.index(pieces.len())));
        }
        self.note(&format!("{harm:?} of chunk {chunk}: {harmed:?}"));
        let mut saved = try_join_all(harmed.iter().map(|it| save(cluster, *it))).await?;
        // The first piece is the one that a disk can miss. A copy that a move has left behind is nobody's to repair.
        saved.sort_by_key(|it| !it.is_on_member(cluster));
        // Nothing waits from here on, or a repair could get in between.
        let mut deletions = Vec::new();
        for (number, piece) in saved.iter().enumerate() {
            let Held { bay, id } = piece.held;
            if harm == RotAndNewDisk && number == 0 {
                let mut machine = cluster.machines[bay.machine].lock();
                machine.crash(true);
                machine.exchange_disk_at(bay.slot);
                machine.start()?;
            } else if harm == AllVanish || harm == Mixed && number > 0 {
                let engine = cluster.engine_in(bay);
                deletions.extend(engine.map(|it| it.submit(Mutation::DeleteChunk { id })));
            } else {
                rot(cluster, piece)?;
            }
        }
        try_join_all(deletions).await.map_err(in_words)?;
        Ok(saved)
    }

    /// Deletes the versions, or brings the chunk back, possibly after its loss was accepted.
    async fn end_loss(
        &mut self,
        lost: &BTreeSet<VersionName>,
        saved: &[Saved],
    ) -> Result<(), String> {
        let way = self.random.index(3);
        if way == 0 && self.delete(lost).await? {
            return Ok(());
        }
        if way != 1 {
            self.note("accepts the loss");
            self.checker.accept_losses().await?;
            self.checker.await_clear(CLEARS_WITHIN).await?;
            // A reader must not open the record again. Together with the earlier ones, it could count as a lasting failure.
            self.end_failed_reads().await?;
            self.check_unreadable(lost).await?;
            sleep(Duration::from_secs(3)).await;
            self.checker.await_clear(Duration::ZERO).await?;
            let accepted = self.checker.damage(true).await?;
            let accepted: BTreeSet<_> = accepted.iter().map(VersionName::from).collect();
            if !accepted.is_superset(lost) {
                return Err(format!("the accepted losses are {accepted:?}"));
            }
        }
        self.note("brings the chunk back");
        let storing = saved.iter().map(|it| store(self.run.cluster, it));
        try_join_all(storing).await.map(drop)
    }

    /// Returns whether all are gone: a lock may protect one.
    async fn delete(&mut self, lost: &BTreeSet<VersionName>) -> Result<bool, String> {
        self.note("deletes the lost versions");
        for name in lost {
            match self.ask(Method::DELETE, name).await {
                Err(why) if why.contains("AccessDenied") => return Ok(false),
                deleted => deleted?,
            }
            let mut known = self.run.model.versions().into_iter();
            let known =
                known.find(|it| it.bucket == name.bucket && it.key == name.key && it.id == name.id);
            known.inspect(|it| self.run.model.forget(it));
        }
        Ok(true)
    }
}

async fn save(cluster: &Cluster, held: Held) -> Result<Saved, String> {
    let engine = cluster.engine_in(held.bay).ok_or("a node does not run")?;
    // A start reads the log since the checkpoint, and would give up a disk with rot in that.
    engine.checkpoint().await.map_err(in_words)?;
    let facts = engine.chunk_facts(held.id).await.map_err(in_words)?;
    let facts = facts.ok_or("a piece is gone")?;
    let data = engine.chunk(held.id, 0..facts.len_bytes).await;
    let data = data.map_err(in_words)?.ok_or("a piece is gone")?;
    Ok(Saved { held, facts, data })
}

/// Flips a bit in every record of the piece on its disk. It goes by the digest, because a link's bytes have another chunk's id.
fn rot(cluster: &Cluster, piece: &Saved) -> Result<(), String> {
    let (bay, wanted) = (piece.held.bay, piece.facts.digest);
    let layout = cluster.layout().ok_or("there is no layout")?;
    let log = Log::read(bay, cluster.disk_in(bay).platter, &layout).map_err(in_words)?;
    let is_piece =
        |entry: &Entry| matches!(entry, Entry::Chunk { digest, .. } if *digest == wanted);
    log.harm_each(&mut Stakes::default(), &BTreeSet::new(), is_piece);
    Ok(())
}

/// Hands a piece to the members of its partition, as a disk does that has returned. Only those that should have it take it.
async fn store(cluster: &Cluster, piece: &Saved) -> Result<(), String> {
    let (Held { bay, id }, facts) = (piece.held, &piece.facts);
    // A node that has not met the rot yet would keep its own copy.
    if let Some(engine) = cluster.engine_in(bay) {
        let deleted = engine.submit(Mutation::DeleteChunk { id }).await;
        deleted.map_err(in_words)?;
    }
    let line = (cluster.world.network).line(NodeId::from_u128(OPERATOR.into()), Life::default());
    for _ in 0..CLEARS_WITHIN.as_secs() {
        let layout = cluster.layout().ok_or("there is no layout")?;
        let row = layout.row(facts.partition).ok_or("a partition is gone")?;
        let rule = layout.rule(facts.partition).filter(|it| !it.is_joint());
        let mut is_stored = false;
        for to in rule.map(|it| it.members()).unwrap_or_default() {
            let request = StoreChunkRequest {
                to,
                partition: facts.partition,
                epoch: row.epoch,
                chunk: ChunkRef {
                    id,
                    len: facts.len_bytes,
                    digest: facts.digest,
                },
                owner: facts.owner.clone(),
            };
            let node = layout.node_of(to.disk).ok_or("a disk has no node")?.id;
            let (data, within) = (piece.data.clone(), Duration::from_secs(10));
            let reply = call(line.as_ref(), node, Lane::Repair, request, data, within).await;
            is_stored |= matches!(reply, Ok((StoreChunkReply::Stored, _)));
        }
        if is_stored {
            return Ok(());
        }
        sleep(Duration::from_secs(1)).await;
    }
    Err(format!("no member takes the piece {id} back"))
}

fn in_words(error: impl std::fmt::Display) -> String {
    error.to_string()
}
