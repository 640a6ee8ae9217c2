//! Two Ringforts tell each other their terms, and the primary says up to when the copy is complete.
//!
//! Any key that may write replicas can send a [`Report`], so no report changes a role. An [`Answer`] does: it comes from a remote that
//! the operator has defined, and carries a MAC under the secret of that remote's key.

use super::commands::{has_rule, peer_of};
use super::record::Coverage;
use crate::link::Link;
use crate::receive::request::read_message;
use crate::state::record::LinkName;
use crate::status::SurveyedLink;
use crate::tasks::run_all;
use crate::{ReplicationError, Replicator, incarnation};
use futures_util::FutureExt as _;
use ringfort_admin_api::replication::CopyFaults;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, RoleState, Term};
use ringfort_objects::BodySource;
use ringfort_remote::RemoteError;
use ringfort_s3::query::Query;
use ringfort_s3::replication::{ReplicaOperation, ReplicationDestination};
use ringfort_types::extensions::encode;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const EXCHANGE_MAX: Duration = Duration::from_secs(10);
/// A higher number is not believed, so no report can use up the terms.
const HEARD_NUMBER_MAX: u64 = 1 << 48;
const MAC_CONTEXT: &str = "ringfort role answer 1";

#[derive(Serialize, Deserialize)]
struct Report {
    /// Ties the answer to this request.
    nonce: [u8; 16],
    sender: BucketId,
    term: Term,
    /// `None` unless the sender accepts writes, and has a link to the receiver.
    link: Option<LinkReport>,
    /// Whether the receiver should ask its own peer first, and say who has answered.
    wants_proof: bool,
}

#[derive(Serialize, Deserialize)]
struct LinkReport {
    /// That of the bucket which got the copy.
    incarnation: Option<String>,
    coverage: Option<Coverage>,
    has_losses: bool,
}

/// A bucket, as it describes itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Standing {
    pub(super) bucket: BucketId,
    pub(super) incarnation: String,
    pub(super) state: Option<RoleState>,
    pub(super) term: Term,
    pub(super) since_ms: u64,
    /// The bucket that it has just reached as its peer.
    pub(super) reached: Option<BucketId>,
}

#[derive(Serialize, Deserialize)]
struct Answer {
    standing: Standing,
    mac: [u8; 32],
}

#[cfg(test)]
ringfort_pins::pin!("replication-role-messages", types: [Report, Answer]);

impl Answer {
    fn new(standing: Standing, secret: &str, nonce: [u8; 16]) -> Self {
        let key = blake3::derive_key(MAC_CONTEXT, secret.as_bytes());
        let mac = blake3::keyed_hash(&key, &encode(&(nonce, &standing))).into();
        Self { standing, mac }
    }

    fn verify(self, secret: &str, nonce: [u8; 16]) -> Option<Standing> {
        let expected = Self::new(self.standing, secret, nonce);
        // Hashes are compared in constant time.
        (blake3::Hash::from(self.mac) == blake3::Hash::from(expected.mac))
            .then_some(expected.standing)
    }
}

impl LinkReport {
    fn of(link: &SurveyedLink) -> Self {
        let faults = link.info.evidence.as_ref().map(|it| it.faults);
        let losses = CopyFaults {
            overwritten_keys: 0,
            ..faults.unwrap_or_default()
        };
        let is_partial = !sends_everything(&link.bucket, &link.name.destination);
        Self {
            incarnation: link.record.progress.incarnation.clone(),
            coverage: link.info.arrived_before_ms.map(|before_ms| Coverage {
                before_ms,
                is_partial,
            }),
            has_losses: !losses.is_empty(),
        }
    }
}

/// Whether the rules to a destination select every object and delete marker.
pub(super) fn sends_everything(bucket: &Bucket, destination: &ReplicationDestination) -> bool {
    let rules = bucket.settings.replication.iter();
    let rules: Vec<_> = rules.flat_map(|it| it.rules_to(destination)).collect();
    let mut filters = rules.iter().map(|it| (it.prefix(), &it.filter.tags));
    filters.any(|(prefix, tags)| prefix.is_empty() && tags.is_empty())
        && rules.iter().all(|it| {
            // A marker has no tags, so a rule with tags never decides for one.
            (it.replicates_markers() || !it.filter.tags.is_empty())
                && it.floor_ms() == 0
                && it.kms_objects != Some(false)
        })
}

impl Replicator {
    /// Answers another Ringfort, whose request the caller has authorized. `secret` is that of the key which has signed it.
    pub async fn answer_role(
        &self,
        bucket: &Bucket,
        (secret, query): (&str, &Query),
        body: &mut impl BodySource,
    ) -> Result<Vec<u8>, OperationError> {
        let (report, _) = read_message::<Report>(query, body).await?;
        let standing = self.hear(bucket, &report).await?;
        Ok(encode(&Answer::new(standing, secret, report.nonce)))
    }

    #[boxed]
    async fn hear(&self, asked: &Bucket, report: &Report) -> Result<Standing, ReplicationError> {
        let mut bucket = self.same_bucket(asked).await?;
        let mut reached = None;
        // The question carries a lower term and wants no proof, so it causes no further one.
        if report.wants_proof || report.term > bucket.term() {
            reached = self.ask_partners(&bucket).await;
            bucket = self.same_bucket(asked).await?;
        }
        // A switch back need not wait for the job to find that a small bucket has sent everything.
        if report.wants_proof && bucket.role_state() == Some(RoleState::Deposed) {
            self.count_unsent(&bucket, Instant::now()).await?;
            bucket = self.same_bucket(asked).await?;
        }
        let (incarnation, now_ms) = (incarnation(&self.catalog, &bucket), self.now_ms());
        // A primary keeps the time that it had when it took over.
        let is_copy = bucket.role.is_none() || bucket.is_demoted();
        let link = report.link.as_ref().filter(|_| is_copy);
        let is_news = report.term > bucket.term() && report.term.number <= HEARD_NUMBER_MAX;
        if link.is_some() || is_news {
            self.update_role_record(&bucket, |record| {
                if is_news {
                    record.heard_term = record.heard_term.max(report.term);
                }
                let Some(link) = link else { return };
                // A bucket that has sent nothing, such as one from a backup, must not erase the lost primary's time.
                let is_new = record.sender.is_some_and(|it| it.0 != report.sender);
                if is_new && link.incarnation.is_none() && record.coverage.is_some() {
                    return;
                }
                let earlier = record.sender.replace((report.sender, now_ms));
                let is_same_sender = earlier.is_some_and(|it| it.0 == report.sender);
                // A link that looks at every key again names no time, but what had arrived is still here.
                let kept = record.coverage.filter(|_| is_same_sender);
                let is_valid = !link.has_losses && link.incarnation.as_ref() == Some(&incarnation);
                record.coverage = link.coverage.or(kept).filter(|_| is_valid);
            })
            .await?;
        }
        Ok(Standing {
            bucket: bucket.reference.id,
            incarnation,
            state: bucket.role_state(),
            term: bucket.term(),
            since_ms: bucket.role.as_ref().map_or(0, |it| it.since_ms),
            reached,
        })
    }

    /// Exchanges roles with the bucket's peer and destinations. Returns the peer's bucket, if it has answered.
    #[boxed]
    pub(crate) async fn ask_partners(&self, bucket: &Arc<Bucket>) -> Option<BucketId> {
        if bucket.role_state() == Some(RoleState::Retired) {
            return None;
        }
        let peer = peer_of(bucket);
        let rules = bucket.settings.replication.iter();
        let mut partners: BTreeSet<_> = rules.flat_map(|it| it.destinations()).collect();
        partners.extend(peer.filter(|_| bucket.is_demoted()));
        let questions = partners.into_iter().map(|partner| {
            async move {
                // The link reports a destination that fails, and a secondary reports a silent primary.
                let standing = self.exchange(bucket, partner, false).await.inspect_err(|error| {
                    tracing::debug!(bucket = bucket.name.as_str(), %partner, %error, "cannot exchange roles");
                });
                let standing = standing.ok().flatten();
                standing.filter(|_| peer == Some(partner)).map(|it| it.bucket)
            }
            .boxed()
        });
        let questions = questions.collect();
        run_all(questions).await.into_iter().flatten().next()
    }

    /// Reports the bucket's state to a destination, and acts on the answer. Returns `None` if the destination keeps no roles.
    #[boxed]
    pub(super) async fn exchange(
        &self,
        bucket: &Arc<Bucket>,
        with: &ReplicationDestination,
        wants_proof: bool,
    ) -> Result<Option<Standing>, ReplicationError> {
        let surveyed = self.survey(&LinkName::new(bucket, with)).await?;
        let surveyed = surveyed.filter(|it| it.bucket.reference.id == bucket.reference.id);
        if surveyed.as_ref().and_then(|it| it.info.is_ringfort) == Some(false) {
            return Ok(None);
        }
        let sending = surveyed.filter(|it| !it.bucket.is_demoted());
        let report = Report {
            nonce: self.catalog.coordinator().environment().random_id(),
            sender: bucket.reference.id,
            term: bucket.term(),
            link: sending.as_ref().map(LinkReport::of),
            wants_proof,
        };
        let asking = async { self.open_link(bucket, with).await?.ask(&report).await };
        let answered = timeout(EXCHANGE_MAX, asking).await;
        let late = |_| RemoteError::Unavailable("it has not answered in time".to_owned());
        let Some(standing) = answered.map_err(late)?? else {
            return Ok(None);
        };
        self.learn(bucket, with, &standing).await?;
        Ok(Some(standing))
    }

    #[boxed]
    async fn learn(
        &self,
        bucket: &Arc<Bucket>,
        from: &ReplicationDestination,
        standing: &Standing,
    ) -> Result<(), ReplicationError> {
        let next = self.seat(bucket).learn(from, standing.term);
        // `standby` asks a bucket before it is a partner, and decides by itself.
        let is_partner = has_rule(bucket, from) || peer_of(bucket) == Some(from);
        if next == bucket.role || !is_partner {
            return Ok(());
        }
        if next.is_some_and(|it| it.state == RoleState::Primary) {
            self.prepare_way_back(bucket, Some(from)).await?;
            let coverage = Coverage {
                before_ms: standing.since_ms,
                is_partial: false,
            };
            let noted = self.update_role_record(bucket, |it| it.coverage = Some(coverage));
            noted.await?;
        }
        let changed = self.change_role(bucket, |seat, _| seat.learn(from, standing.term));
        changed.await.map(drop)
    }

    /// The bucket as it is now, unless another has taken its name.
    pub(super) async fn same_bucket(&self, seen: &Bucket) -> Result<Arc<Bucket>, ReplicationError> {
        let bucket = self.bucket(seen.name.as_str()).await?;
        if bucket.reference.id != seen.reference.id {
            return Err(OperationError::BucketChanged.into());
        }
        Ok(bucket)
    }
}

impl Link {
    #[boxed]
    async fn ask(&self, report: &Report) -> Result<Option<Standing>, ReplicationError> {
        if self.is_plain() {
            return Ok(None);
        }
        // The remote's key may have rights only below a prefix.
        let rule = self.rules.rules_to(&self.destination).next();
        let key = rule.map(|it| it.prefix()).filter(|it| !it.is_empty());
        let (key, message) = (key.unwrap_or("test"), encode(report));
        let answer = self.send::<Answer>(key, ReplicaOperation::Role, message, None);
        let secret = &self.remote.definition.secret_key;
        let standing = answer.await?.verify(secret, report.nonce);
        let forged =
            || RemoteError::Protocol("its role is not signed with the remote's key".to_owned());
        Ok(Some(standing.ok_or_else(forged)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_counts_only_with_the_secret_and_for_its_own_question() {
        let answer = |secret, nonce| {
            let standing = Standing {
                bucket: BucketId([1; 16]),
                incarnation: String::new(),
                state: None,
                term: Term::default(),
                since_ms: 0,
                reached: None,
            };
            Answer::new(standing, secret, [nonce; 16])
        };
        let is_believed = |answer: Answer| answer.verify("secret", [1; 16]).is_some();
        assert!(is_believed(answer("secret", 1)));
        assert!(!is_believed(answer("other", 1)));
        assert!(!is_believed(answer("secret", 2)));
        let mut changed = answer("secret", 1);
        changed.standing.term.number = 7;
        assert!(!is_believed(changed));
    }
}
