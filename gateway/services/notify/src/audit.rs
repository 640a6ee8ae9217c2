//! Sends the audit log to a target, through a bounded queue in memory. A record is delivered at least once, or counted as lost.

use crate::definition::{StoredTarget, to_config};
use crate::{Notifier, TargetClient};
use futures_util::future::join_all;
use parking_lot::Mutex;
use ringfort_admin_api::target::TargetDefinition;
use ringfort_catalog::{DefinitionError, DefinitionKind as _};
use ringfort_jobs::report;
use ringfort_targets::{Message, TargetConfig};
use ringfort_wire::task::boxed;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const QUEUE_BYTES_MAX: usize = 16 << 20;
/// A record is given up once the target has refused it this often while it took others.
const REFUSALS_MAX: u8 = 10;

/// A target of the audit log, and the records that wait for it.
#[derive(Default)]
pub struct AuditTarget {
    pub name: String,
    /// `None` for a stored target. As in MinIO, its token is the whole `Authorization` header.
    definition: Option<TargetDefinition>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    records: VecDeque<(Message, u8)>,
    /// Includes the records in flight.
    bytes: usize,
    lost: u64,
}

impl AuditTarget {
    pub fn new(name: String, definition: Option<TargetDefinition>) -> Arc<Self> {
        Arc::new(Self {
            name,
            definition,
            queue: Mutex::default(),
        })
    }

    /// Never waits for the target.
    pub fn push(&self, id: &str, record: &str) {
        let mut message = Message::default();
        (message.id, message.key, message.body) = (id.into(), id.into(), record.to_owned().into());
        let mut queue = self.queue.lock();
        if queue.bytes + record.len() > QUEUE_BYTES_MAX {
            queue.lost += 1;
        } else {
            queue.bytes += record.len();
            queue.records.push_back((message, 0));
        }
    }

    pub fn unsent_bytes(&self) -> usize {
        self.queue.lock().bytes
    }

    /// Fails only if the target takes nothing. Refused records go to the back, where they hold up no others.
    async fn send(&self, client: &TargetClient, now_ms: u64) -> Result<(), String> {
        let share = client.target.share();
        let next = std::iter::from_fn(|| self.queue.lock().records.pop_front());
        let (batch, refusals): (Vec<_>, Vec<_>) = next.take(share.rounds * share.round_max).unzip();
        let mut rounds = Vec::new();
        for round in batch.chunks(share.round_max) {
            rounds.push(client.target.send_round(round, now_ms));
        }
        let outcomes = join_all(rounds).await.concat();
        let (is_up, mut queue) = (outcomes.iter().any(Result::is_ok), self.queue.lock());
        for ((message, refusals), outcome) in batch.into_iter().zip(refusals).zip(&outcomes) {
            let refusals = refusals + u8::from(is_up);
            if outcome.is_err() && refusals < REFUSALS_MAX {
                queue.records.push_back((message, refusals));
            } else {
                queue.bytes -= message.body.len();
                queue.lost += u64::from(outcome.is_err());
            }
        }
        match outcomes.first() {
            Some(Err(error)) if !is_up => Err(error.to_string()),
            _ => Ok(()),
        }
    }
}

impl Notifier {
    /// Runs forever. Reports to the health report in the same form as the process's log does.
    #[boxed]
    pub async fn send_audit_log(self, to: Arc<AuditTarget>) {
        let (mut client, mut looked_up) = (self.audit_client(&to).await, Instant::now());
        let (mut worked, mut reported) = (Instant::now(), 0);
        loop {
            if client.is_err() || looked_up.elapsed().as_secs() >= 20 {
                client = match self.audit_client(&to).await {
                    // An outage of the store must not stop its audit log.
                    Err(DefinitionError::Catalog(_)) if client.is_ok() => client,
                    current => current,
                };
                looked_up = Instant::now();
            }
            let sent = match &client {
                Ok(client) => to.send(client, self.now_ms()).await,
                Err(error) => Err(error.to_string()),
            };
            worked = if sent.is_ok() { Instant::now() } else { worked };
            let lost = to.queue.lock().lost;
            match worked.elapsed().as_secs() {
                seconds @ 10.. => report::progress(seconds, None, report::STALLED_UNIT),
                _ => report::progress(lost, None, "records lost"),
            }
            if std::mem::replace(&mut reported, lost) < lost || sent.is_err() {
                let cause = sent.as_ref().err();
                let cause = cause.map_or("it is too slow, or refuses some", String::as_str);
                report::error(format!("{cause}; records lost: {lost}"));
            }
            report::pass_finished();
            if sent.is_err() || to.unsent_bytes() == 0 {
                sleep(Duration::from_millis(500)).await;
            }
        }
    }

    async fn audit_client(&self, to: &AuditTarget) -> Result<Arc<TargetClient>, DefinitionError> {
        if let Some(definition) = &to.definition {
            let why = "set it to a URL without credentials, and AUTH_TOKEN to a header's value";
            let header = definition.token.as_deref().map(str::parse).transpose();
            let (Ok(TargetConfig::Webhook(mut hook)), Ok(header)) = (to_config(definition), header)
            else {
                return Err(DefinitionError::Invalid(why.to_owned()));
            };
            hook.authorization = header;
            let client = self.connect_with(definition, TargetConfig::Webhook(hook));
            return client.map(Arc::new);
        }
        let connect = |_, target: StoredTarget| self.connect(&target.0);
        let (clients, stored) = (&self.clients, self.definitions());
        clients.current(stored, &to.name, None, connect).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_counts_what_it_loses() {
        let (target, record) = (AuditTarget::default(), "x".repeat(1 << 20));
        (0..20).for_each(|_| target.push("id", &record));
        assert_eq!(target.unsent_bytes(), QUEUE_BYTES_MAX);
        assert_eq!(target.queue.lock().lost, 4);
    }
}
