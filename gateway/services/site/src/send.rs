//! One comparison, as the leader makes it: a greeting, and then offers until the follower wants nothing more.

use crate::inventory::{
    BUCKET, Found, Inventory, Item, LinkState, Scan, State, bucket_of, is_check,
};
use crate::job::Task;
use crate::kept::kept_copies;
use crate::obstacles::all_differences;
use crate::protocol::{OVERWRITE, Offer, Outcome, PROTECTIONS, Peer, Purpose};
use crate::record::{Pair, Pairing, Report, Sent, Standing};
use crate::refused::{KMS_KEYS, TIER};
use crate::work::CHANGES_MAX;
use crate::{AT_ONCE, SiteError, Sites, run_all};
use futures_util::FutureExt as _;
use ringfort_types::extensions::encode;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};

/// Begins the name of settings that the leader has only saved.
const LEADER: &str = "leader/";
/// An offer takes no further items beyond this size.
const ITEM_BYTES_MAX: usize = 8 << 20;
/// Enough for the largest site, twice over.
const OFFERS_MAX: usize = 1_000;
/// An offer whose answer was lost is sent again, and then finds its ticket taken.
const STALE_TICKETS_MAX: usize = 3;

impl Sites {
    /// Makes the follower enforce every change that was acknowledged before the call. `pair` has this round's number.
    #[boxed]
    pub(crate) async fn compare(&self, pair: &Pair, task: Task<'_>) -> Result<(), SiteError> {
        let (peer, fingerprint) = (self.peer(pair)?, pair.pairing.fingerprint);
        let rights_digest = self.catalog.rights_digest().await?;
        let greeted = self.greet(pair, &peer).await;
        let listed = &pair.pairing.report.differences;
        // A promoted site cannot wait for the lost one.
        if greeted.is_err() && listed.iter().any(|it| it.kind.is_problem()) {
            let own = self.scan(pair).await?.inventory;
            self.retry_settings(&own, &own).await?;
        }
        let (_, mut follower) = greeted?;
        let (mut wanted, mut refused, mut stale_tickets) = (Vec::new(), Vec::new(), 0);
        let mut listing_digest = None;
        for _ in 0..OFFERS_MAX {
            // The ticket is known before anything is read.
            let checks = self.read_checks(pair, &wanted).await?;
            let mut scan = self.scan_settled(pair).await?;
            let listing_digest = *listing_digest.get_or_insert(scan.listing_digest);
            wanted.append(&mut scan.changed);
            let mut offer = Offer {
                ticket: follower.revision,
                options: pair.pairing.options.clone(),
                refused: refused.clone(),
                ..self
                    .fill_offer(pair, &scan, std::mem::take(&mut wanted), checks)
                    .await?
            };
            if let Task::Overwrite(revived) = task {
                for name in revived.iter().map(String::as_str).chain([""]) {
                    let empty = Item::Settings(String::new());
                    offer.items.insert(format!("{OVERWRITE}{name}"), empty);
                }
            }
            let lacking = self.retry_settings(&scan.inventory, &offer.inventory);
            for mut refusal in lacking.await? {
                refusal.name.insert_str(0, LEADER);
                offer.refused.push(refusal);
            }
            offer.refused.extend(kept_copies(&scan.inventory, LEADER));
            if pair.pairing.ledger_term > follower.ledger_term {
                offer.ledger = self.ledger(fingerprint).await?;
            }
            let offered = buckets_in(&offer.inventory);
            // Raised after the reads, so that a rollback which loses any of them loses this too.
            let raise = |pairing: &mut Pairing| {
                pairing.standing().check_flow(&follower)?;
                pairing.revision += 1;
                Ok(pairing.standing())
            };
            let standing = self.change(fingerprint, raise).await?;
            let (answered, outcome) = peer.call(standing, Purpose::Offer(Box::new(offer))).await?;
            let note = |pairing: &mut Pairing| {
                pairing.meet(&answered)?;
                pairing.standing().check_flow(&answered)?;
                let Some(Outcome {
                    report, created, ..
                }) = outcome.as_deref()
                else {
                    return Ok(());
                };
                pairing.sending.unlinked.extend(created.iter().cloned());
                if let Some(report) = report {
                    let sent = Sent {
                        round: pair.pairing.sending.rounds,
                        rights_digest,
                        listing_digest,
                    };
                    pairing.note_sent(sent, report, &scan.links, &offered, self.now_ms());
                }
                Ok(())
            };
            self.change(fingerprint, note).await?;
            follower = answered;
            match outcome {
                Some(outcome) if outcome.report.is_some() => {
                    *self.shared.differences.lock() = all_differences(*outcome);
                    return Ok(());
                }
                Some(outcome) => {
                    wanted = outcome.wanted;
                    refused.extend(outcome.refused);
                }
                None if stale_tickets < STALE_TICKETS_MAX => stale_tickets += 1,
                None => break,
            }
        }
        Err(SiteError::Peer(
            "the comparison does not come to an end".to_owned(),
        ))
    }

    /// Exchanges standings. Returns this site's, as the answer has left it, and the other's.
    pub(crate) async fn greet(
        &self,
        pair: &Pair,
        peer: &Peer<'_>,
    ) -> Result<(Standing, Standing), SiteError> {
        let (other, _) = peer.call(pair.pairing.standing(), Purpose::Greet).await?;
        let meet = |pairing: &mut Pairing| pairing.meet(&other).map(|()| pairing.standing());
        let own = self.change(pair.pairing.fingerprint, meet).await?;
        Ok((own, other))
    }

    /// Reads the directory's checks that are known or wanted. They are read before the users, so that an offer has every suspension
    /// that they have made.
    async fn read_checks(
        &self,
        pair: &Pair,
        wanted: &[String],
    ) -> Result<BTreeMap<String, Found>, SiteError> {
        let mut names = BTreeSet::from_iter(self.shared.scanned.lock().checks());
        names.extend(wanted.iter().filter(|it| is_check(it)).cloned());
        let mut checks = BTreeMap::new();
        for name in names {
            let found = self.read_item(&pair.secret, &name).await?;
            checks.extend(found.map(|it| (name, it)));
        }
        Ok(checks)
    }

    /// An offer with the inventory, and with as many of the wanted items as fit.
    #[boxed]
    async fn fill_offer(
        &self,
        pair: &Pair,
        scan: &Scan,
        mut wanted: Vec<String>,
        checks: BTreeMap<String, Found>,
    ) -> Result<Offer, SiteError> {
        let is_offered = |name: &str, state: State| {
            !matches!(state, State::Local | State::Closed)
                && bucket_of(name).is_none_or(|it| !pair.pairing.excludes(it))
        };
        let mut inventory = scan.inventory.clone();
        inventory.retain(|name, entry| is_offered(name, entry.state));
        wanted.retain(|it| inventory.contains_key(it) && !is_check(it));
        wanted.truncate(CHANGES_MAX);
        let (mut items, mut bytes) = (BTreeMap::<String, Item>::new(), 0);
        for (name, found) in checks {
            if let Some((entry, item)) = inventory.get_mut(&name).zip(found.item) {
                *entry = found.entry;
                items.insert(name, item);
            }
        }
        for names in wanted.chunks(AT_ONCE) {
            let mut reads = Vec::new();
            for name in names {
                reads.push(self.read_item(&pair.secret, name).boxed());
            }
            for (name, found) in names.iter().zip(run_all(reads).await) {
                // It may have changed since the scan.
                let Some(found) = found?.filter(|it| is_offered(name, it.entry.state)) else {
                    inventory.remove(name);
                    continue;
                };
                inventory.insert(name.clone(), found.entry);
                if let Some(item) = found.item.filter(|_| bytes < ITEM_BYTES_MAX) {
                    bytes += encode(&item).len();
                    items.insert(name.clone(), item);
                }
            }
        }
        for class in self.tiers().await? {
            items.insert(format!("{TIER}{class}"), Item::Settings(String::new()));
        }
        // Revocations must not wait for a damaged registry. Without the list, the follower reports every key that it lacks.
        if let Ok(names) = self.catalog.kms().key_names().await {
            let names = Vec::from_iter(names.iter().map(ToString::to_string));
            items.insert(KMS_KEYS.to_owned(), Item::Settings(names.join("\n")));
        }
        // Revocations must not wait for this record either.
        if let Ok(recorded) = self.recorded_protections().await {
            let json = serde_json::to_string(&recorded)?;
            items.insert(PROTECTIONS.to_owned(), Item::Settings(json));
        }
        Ok(Offer {
            inventory,
            items,
            ..Offer::default()
        })
    }
}

fn buckets_in(inventory: &Inventory) -> BTreeSet<String> {
    let names = inventory.keys().filter_map(|it| it.strip_prefix(BUCKET));
    names.map(str::to_owned).collect()
}

impl Pairing {
    /// Records a complete comparison, unless a later one is on record, and which links have to change.
    fn note_sent(
        &mut self,
        sent: Sent,
        report: &Report,
        links: &BTreeMap<String, LinkState>,
        offered: &BTreeSet<String>,
        now_ms: u64,
    ) {
        if self.sending.sent.is_some_and(|it| it.round > sent.round) {
            return;
        }
        let whole = LinkState::Whole {
            version_deletes: self.options.version_deletes,
        };
        let needs_change = |bucket: &str, link: LinkState| match link {
            LinkState::Resting => false,
            _ if self.excludes(bucket) => link != LinkState::Absent,
            _ if !offered.contains(bucket) || report.conflicts.contains(bucket) => false,
            _ => link != whole || self.sending.unlinked.contains(bucket),
        };
        let unlinked = links
            .iter()
            .filter(|(bucket, link)| needs_change(bucket, **link));
        let unlinked = unlinked.map(|(bucket, _)| bucket.clone()).collect();
        (self.sending.unlinked, self.sending.sent) = (unlinked, Some(sent));
        self.report = Report {
            compared_ms: Some(now_ms),
            ..report.clone()
        };
    }
}
