//! Sends the follower the bodies that it has lost. Safe to cancel and to run twice at once: a large body resumes.

use crate::ReplicationError;
use crate::link::Link;
use crate::link::key::{KeyTask, KeyWork};
use crate::link::reason::SyncReason;
use crate::protocol::message::Message;
use crate::receive::request::MALFORMED;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::damage::LoggedDamage;
use ringfort_remote::RemoteError::Refused;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;
use std::sync::Arc;

const DAMAGED_THERE: &str = "versions may be damaged there: run `ringfort damage check` at that site, and follow `damage list`";
const DAMAGED_AT_BOTH: &str =
    "the follower has lost a body that is damaged here too: follow `ringfort damage list` here";

/// Whether a check has failed only because the destination cannot read some versions.
pub(crate) fn is_about_damage(error: &str) -> bool {
    error.ends_with(DAMAGED_THERE) || error.ends_with(DAMAGED_AT_BOTH)
}

impl Link {
    /// Fails if a lost body has not arrived, or while the destination has other damage. The other bodies are sent all the same.
    /// Only the paired site gets any.
    #[boxed]
    pub(crate) async fn mend_copies(&self) -> Result<(), ReplicationError> {
        let checkup = Message::Checkup(self.bucket.lists_milliseconds());
        // The remote's rights may be limited to a rule's prefix.
        let rule = (self.rules.rules_to(&self.destination)).find(|it| !it.prefix().is_empty());
        let key = rule.map_or("test", |it| it.prefix());
        let answer = self.call::<(Vec<(ObjectKey, String, bool)>, bool)>(key, checkup, None);
        let (lost, has_damage) = match answer.await {
            // Release 0.6.0 does not know the message. No planned switch goes to such a site.
            Err(ReplicationError::Remote(Refused { message, .. })) if message == MALFORMED => {
                return Ok(());
            }
            lost => lost?,
        };
        let mut outcome = match has_damage {
            true => Err(ReplicationError::invalid(DAMAGED_THERE)),
            false => Ok(()),
        };
        for (key, id, is_accepted) in lost {
            let work = KeyWork::new(key, SyncReason::Check);
            let sent = KeyTask::new(self, &work).send_again(id, is_accepted).await;
            outcome = outcome.and(sent);
        }
        outcome
    }
}

impl KeyTask<'_> {
    /// Does nothing if the version is gone here, or if it is lost here too and an operator has accepted that at either site.
    /// `is_accepted` is the follower's word.
    #[boxed]
    async fn send_again(&self, id: String, is_accepted: bool) -> Result<(), ReplicationError> {
        let (link, object) = (self.link, self.object());
        let named = VersionId::parse(&id).map_err(OperationError::from)?;
        let Some(mut version) = object.find_if_present(&named, true).await? else {
            return Ok(());
        };
        let (bucket, head) = (link.bucket.reference.id, &version.head);
        match link.objects.logged_damage(bucket, object.key, head).await? {
            Some(LoggedDamage::Open(_)) if !is_accepted => {
                return Err(ReplicationError::invalid(DAMAGED_AT_BOTH));
            }
            Some(_) => return Ok(()),
            None => {}
        }
        let place = (id.as_str(), head.modified_ms);
        let replica = Box::new(object.describe_replica(&mut version).await?);
        let version = Arc::new(version);
        let body = self.prepare_body(&version, place, &replica).await?;
        let mend = |body| link.call(self.key(), Message::Mend(id, replica), body);
        self.send_append(body, mend).await
    }
}
