//! Hides versions of the main bucket as a replicated deletion does, and waits until they are freed.

use super::{PATIENCE, insist};
use crate::recorded::line::Outcome;
use crate::whole::objects::MAIN;
use crate::whole::part::Run;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::Actor;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::names::VersionId;
use ringfort_types::event::{Cause, EventSource};
use ringfort_types::id::ObjectKey;
use tokio::time::timeout;

/// Links pass its deletions on.
struct Eraser;

impl Actor for Eraser {
    fn event_source(&self) -> EventSource {
        Cause::Client.into()
    }
}

/// `None` if nothing was tried.
pub(super) async fn erase(run: Run<'_>, gateway: usize, key: &str, id: &str) -> Option<Outcome> {
    let gateway = run.cluster.gateways.running(gateway)?;
    let bucket = timeout(PATIENCE, gateway.catalog().require_bucket(MAIN));
    let bucket = bucket.await.ok()?.ok()?;
    let (key, id) = (ObjectKey::parse(key)?, VersionId::parse(id).ok()?);
    let object = gateway.objects().object(&Eraser, &bucket, &key);
    let erased = timeout(PATIENCE, object.erase(&id, &WriteCondition::None)).await;
    let trace = &run.cluster.world.trace;
    trace.note("erase", &[], || format!("{key} {id:?}: {erased:?}"));
    Some(match erased {
        Ok(Ok(_)) => Outcome::Ok,
        Ok(Err(OperationError::Refused(it))) if it.code == ErrorCode::AccessDenied => {
            Outcome::Refused
        }
        _ => Outcome::Unknown,
    })
}

/// The bucket must have no snapshots and no hold.
pub(in crate::whole) async fn await_freed(run: Run<'_>) -> Result<(), String> {
    insist(async || {
        let gateway = run.cluster.gateways.running(0).ok_or("no gateway runs")?;
        let bucket = gateway.catalog().require_bucket(MAIN).await;
        let (bucket, mut after) = (
            bucket.map_err(|it| it.to_string())?.with_hidden(),
            None::<String>,
        );
        loop {
            let page = gateway.objects().histories(&bucket, "", after.as_deref());
            let page = page.await.map_err(|it| it.describe())?;
            if let Some(history) = page.keys.iter().find(|it| !it.hidden.is_empty()) {
                return Err(format!("hidden versions stay: {history:?}"));
            }
            if !page.is_truncated {
                return Ok(());
            }
            after = page.keys.last().map(|it| it.key.to_string());
        }
    })
    .await
}
