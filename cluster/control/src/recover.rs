//! Carries out an operator's `unsafe-recover` at one of the remaining nodes (docs/internals/design/layout.md).
//!
//! Promises: nothing is changed before every obstacle is reported; repeating a request finishes what a crash or a silent node
//! left undone, with the same outcome, unless the cluster has moved on without it. If the control set can decide, the new era's
//! first layout is an ordinary change of the control register. If not, each remaining node accepts the layout first; when all
//! have, it is chosen. Left out: what happens to each row (`ringfort_ring::recover`).

mod copies;
mod effect;
mod outlook;
mod pins;
mod salvage;

use crate::layout_store::LayoutStore;
use crate::plane::ControlPlane;
use ringfort_ring::consent::Availability;
use ringfort_ring::control::place;
use ringfort_ring::id::{DiskId, Era, NodeId};
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout, NodeStanding, Row};
use ringfort_ring::recover::{Fate, Loss, Recovery, recover};
use ringfort_wire::environment::Environment;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    Call, NoteRecoveryRequest, OfferLayoutRequest, RecoveryAccount, TakeRecoveryReply,
    TakeRecoveryRequest,
};
use ringfort_wire::task::boxed;
use ringfort_wire::transport::{Transport, ask_node};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A node that does not answer within this is silent.
const ASK_WITHIN: Duration = Duration::from_secs(5);

/// What an operator gives up, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryOptions {
    /// Nodes, with all their disks.
    pub nodes: BTreeSet<NodeId>,
    /// Single disks.
    pub disks: BTreeSet<DiskId>,
    /// The new control set, where one is needed; empty: one is suggested.
    pub control: Vec<NodeId>,
    /// Whether to abandon an earlier recovery that can no longer take effect.
    pub abandons: bool,
    /// Whether all disks are restored copies, which are to be merged.
    pub is_restore: bool,
    /// The id of the preview that the operator has confirmed.
    pub preview: Option<String>,
}

/// A preview of a recovery, before anything is done.
#[derive(Clone, Debug)]
pub struct RecoveryForecast {
    /// What it starts from.
    pub base: Arc<Layout>,
    /// What is given up.
    pub loss: Loss,
    /// What it would make.
    pub recovery: Recovery,
    /// Whether the control set decides; if not, every remaining node has to accept it.
    pub is_by_control: bool,
    /// Remaining nodes that do not answer.
    pub silent: Vec<NodeId>,
    /// Why it cannot be carried out now, in sentences.
    pub obstacles: Vec<String>,
    /// Whether all of it has been done before.
    pub is_done: bool,
    /// Whether it finishes a recovery that was started earlier.
    pub resumes: bool,
    /// What the disks say of their restore.
    pub copies: copies::Copies,
    /// If damaged copies of the catalog are merged: the ids of all access keys that may work afterwards.
    pub access_keys: Vec<String>,
    /// What clients can do now.
    pub before: Availability,
    /// What they can do afterwards.
    pub after: Availability,
    /// Era and version of the layout that the recovery was made from.
    made_from: (Era, u64),
}

impl RecoveryForecast {
    /// Every disk that the recovery gives up, as `NODE/DISK`. That includes disks that are out, although nobody has named them.
    pub fn disks_given_up(&self) -> Vec<String> {
        self.disks_that_become(DiskEntry::is_given_up)
    }

    /// The disks that are out but serve, and that the recovery takes back in.
    pub fn disks_taken_back(&self) -> Vec<String> {
        self.disks_that_become(|it| it.standing == DiskStanding::In)
    }

    fn disks_that_become(&self, is_so: impl Fn(&DiskEntry) -> bool) -> Vec<String> {
        let changed = self.base.disks.iter().filter_map(|before| {
            let (_, after) = self.recovery.layout.disk(before.id)?;
            let node = &self.base.node_of(before.id)?.name;
            (is_so(after) && !is_so(before)).then(|| format!("{node}/{}", before.id))
        });
        changed.collect()
    }
}

/// A recovery that is in effect.
#[derive(Clone, Debug)]
pub struct AppliedRecovery {
    /// Its account, as the nodes keep it.
    pub account: RecoveryAccount,
    /// Nodes that keep it.
    pub told: Vec<NodeId>,
    /// Remaining nodes that could not be notified; they learn the layout when they return.
    pub untold: Vec<NodeId>,
    /// See [`RecoveryForecast::access_keys`].
    pub access_keys: Vec<String>,
}

/// Carries out recoveries.
pub struct Recoverer {
    /// The layouts of the process.
    pub layouts: Arc<LayoutStore>,
    /// How it changes them.
    pub plane: ControlPlane,
    /// How it reaches nodes, its own too.
    pub transport: Arc<dyn Transport>,
    /// The clock.
    pub environment: Environment,
}

impl Recoverer {
    /// Carries out the recovery, if nothing stands in the way. Safe to repeat.
    ///
    /// # Errors
    /// A sentence that says why nothing was done, or how far it got.
    #[boxed]
    pub async fn carry_out(&self, wanted: &RecoveryOptions) -> Result<AppliedRecovery, String> {
        let outlook = self.look(wanted).await?;
        if outlook.is_done {
            let layout = Arc::clone(&outlook.base);
            return self.tell(&outlook, &layout, "this was already done").await;
        }
        if !outlook.obstacles.is_empty() {
            return Err(outlook.obstacles.join("; "));
        }
        outlook.preview_id().check(wanted.preview.as_deref())?;
        let layout = match outlook.is_by_control {
            true => self.decide(&outlook, wanted).await?,
            false => self.have_taken(&outlook, wanted).await?,
        };
        let mut what = vec![in_words(&outlook, wanted)];
        for (disks, fate) in [
            (outlook.disks_given_up(), "given up"),
            (outlook.disks_taken_back(), "taken back in"),
        ] {
            if !disks.is_empty() {
                what.push(format!("disks {fate}: {}", disks.join(", ")));
            }
        }
        what.extend(outlook.salvage_warnings());
        if wanted.is_restore {
            what.extend(crate::restored::warnings(&outlook.base, &outlook.marks()));
        }
        self.tell(&outlook, &layout, &what.join("; ")).await
    }

    /// Through the control register.
    async fn decide(
        &self,
        outlook: &RecoveryForecast,
        wanted: &RecoveryOptions,
    ) -> Result<Arc<Layout>, String> {
        let (base, planned) = (&outlook.base, &outlook.recovery.layout);
        let changed = self.plane.update(|layout| {
            if layout.era >= planned.era {
                return match layout.era == planned.era && is_done(layout, wanted, &outlook.recovery)
                {
                    true => Ok(None),
                    false => Err("another recovery came first: check again".to_owned()),
                };
            }
            if place(layout) == place(base) {
                return Ok(Some(planned.clone()));
            }
            // The layout has moved on. Do what was previewed, on the rows as they are now.
            let recovery = recover(layout, planned.era, &outlook.loss, None);
            let recovery = recovery.map_err(|why| why.to_string())?;
            if !stays_within(&recovery, &outlook.recovery) {
                return Err("nothing was done, because the layout has changed and more may be lost: check again".to_owned());
            }
            Ok(Some(recovery.layout))
        });
        changed.await.map_err(|error| error.to_string())
    }

    /// Decides through all remaining nodes instead of the control set.
    async fn have_taken(
        &self,
        outlook: &RecoveryForecast,
        wanted: &RecoveryOptions,
    ) -> Result<Arc<Layout>, String> {
        let (base, layout) = (&outlook.base, &outlook.recovery.layout);
        let request = TakeRecoveryRequest {
            layout: layout.clone(),
            base: outlook.made_from,
            abandons: wanted.abandons,
        };
        let asked = left_of(base, wanted).into_iter().map(|node| {
            let request = request.clone();
            async move { (node, self.ask(node, request).await) }
        });
        let mut missing = Vec::new();
        for (node, answer) in futures_util::future::join_all(asked).await {
            match answer {
                Ok(TakeRecoveryReply::Taken) => {}
                Ok(TakeRecoveryReply::Refused(why)) => {
                    missing.push(format!("{} refuses: {why}", name(base, node)));
                }
                Err(error) => missing.push(format!("{}: {error}", name(base, node))),
            }
        }
        if !missing.is_empty() {
            return Err(format!(
                "the recovery was started but is not in effect: {}. Run the same command again to finish it",
                missing.join("; ")
            ));
        }
        let layout = Arc::new(layout.clone());
        let published = self.plane.publish(base, &layout).await;
        published.map_err(|error| format!("{error}; run the same command again to finish it"))?;
        Ok(layout)
    }

    /// Tells every node that answers what is in effect now, and has it keep the account.
    async fn tell(
        &self,
        outlook: &RecoveryForecast,
        layout: &Arc<Layout>,
        what: &str,
    ) -> Result<AppliedRecovery, String> {
        let account = RecoveryAccount {
            era: layout.era.0,
            version: layout.version,
            at_ms: self.environment.now_ms(),
            what: what.to_owned(),
        };
        let asked = layout.nodes.iter().map(|node| {
            let (layout, account) = (Layout::clone(layout), account.clone());
            let note = NoteRecoveryRequest { account };
            async move {
                let taken = self.ask(node.id, OfferLayoutRequest { layout }).await;
                let noted = match (taken, outlook.is_done) {
                    // It has been said, and each account is kept once.
                    (Ok(_), true) => Ok(()),
                    (Ok(_), false) => self.ask(node.id, note).await.map(|_| ()),
                    (Err(error), _) => Err(error),
                };
                (node.id, noted.is_ok())
            }
        });
        let answers = futures_util::future::join_all(asked).await;
        let of = |is_told: bool| {
            let nodes = answers.iter().filter(|(_, told)| *told == is_told);
            nodes.map(|(node, _)| *node).collect::<Vec<_>>()
        };
        let is_left = |node: &NodeId| {
            let entry = layout.node(*node);
            entry.is_some_and(|(_, entry)| entry.standing != NodeStanding::Out)
        };
        Ok(AppliedRecovery {
            account,
            access_keys: outlook.access_keys.clone(),
            told: of(true),
            untold: of(false).into_iter().filter(is_left).collect(),
        })
    }

    async fn ask<C: Call>(&self, node: NodeId, request: C) -> Result<C::Reply, CallError> {
        ask_node(&*self.transport, node, request, ASK_WITHIN).await
    }
}

/// A node's name, or its id if the layout lacks it.
pub fn name(layout: &Layout, node: NodeId) -> String {
    let entry = layout.node(node);
    entry.map_or_else(|| node.to_string(), |(_, entry)| entry.name.clone())
}

fn left_of(layout: &Layout, wanted: &RecoveryOptions) -> Vec<NodeId> {
    let nodes = layout.nodes.iter().map(|node| node.id);
    nodes.filter(|node| !wanted.nodes.contains(node)).collect()
}

/// Whether no further disk is given up, and each partition either loses nothing, or continues as `preview` shows.
fn stays_within(recovery: &Recovery, preview: &Recovery) -> bool {
    let is_named = |id| {
        preview
            .layout
            .disk(id)
            .is_some_and(|(_, it)| it.is_given_up())
    };
    let mut given_up = recovery.layout.disks.iter().filter(|it| it.is_given_up());
    given_up.all(|it| is_named(it.id))
        && recovery.fates.iter().enumerate().all(|(at, fate)| {
            let [members, shown] =
                [recovery, preview].map(|it| it.layout.rows.get(at).map(Row::deciders));
            let is_shown = preview.fates.get(at) == Some(fate);
            !fate.may_lose() || (is_shown && (*fate == Fate::Empty || members == shown))
        })
}

/// Whether a layout already has everything that is wanted.
fn is_done(layout: &Layout, wanted: &RecoveryOptions, recovery: &Recovery) -> bool {
    let is_node_given_up = |node: &NodeId| {
        let mut used = layout.disks.iter().filter(|it| !it.is_given_up());
        used.all(|disk| layout.node_of(disk.id).is_none_or(|it| it.id != *node))
    };
    let is_disk_given_up = |disk: &DiskId| {
        let entry = layout.disk(*disk);
        entry.is_some_and(|(_, entry)| entry.is_given_up())
    };
    let has_quorums = recovery.fates.iter().all(|fate| *fate == Fate::Untouched);
    layout.era > Era(0)
        && wanted.nodes.iter().all(is_node_given_up)
        && wanted.disks.iter().all(is_disk_given_up)
        && (has_quorums || layout.era >= recovery.layout.era)
}

/// The account of a recovery.
fn in_words(outlook: &RecoveryForecast, wanted: &RecoveryOptions) -> String {
    let base = &outlook.base;
    let nodes = wanted.nodes.iter().map(|node| name(base, *node));
    let disks = wanted.disks.iter().map(|disk| format!("disk {disk}"));
    let mut given_up: Vec<String> = nodes.chain(disks).collect();
    if given_up.is_empty() {
        let has_any = !outlook.disks_given_up().is_empty();
        given_up.push(
            if has_any {
                "only disks that were out"
            } else {
                "nothing"
            }
            .to_owned(),
        );
    }
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for fate in &outlook.recovery.fates {
        let kind = match fate {
            _ if wanted.is_restore => "are merged from the restored copies",
            Fate::Untouched => "kept a majority",
            Fate::TurnedBack => "went back to their old members",
            Fate::Survivors(1) => "have one complete replica left",
            Fate::Survivors(_) => "have two complete replicas left",
            Fate::Newcomers(_) => "continue with what had been copied",
            Fate::Fragments(_) => "have too few fragments left",
            Fate::Salvaged => "are merged from all copies, damaged ones too",
            Fate::Empty => "had no survivor and start empty",
        };
        *counts.entry(kind).or_default() += 1;
    }
    let counts: Vec<String> = counts
        .into_iter()
        .map(|(kind, count)| format!("{count} {kind}"))
        .collect();
    format!(
        "{} given up; of {} partitions, {}",
        given_up.join(", "),
        outlook.recovery.fates.len(),
        counts.join(", ")
    )
}

#[cfg(test)]
mod tests;
