//! Reverses the flow of identities and settings, beside a switch of all buckets. An unpaired site has nothing to reverse.

use crate::job::Task;
use crate::protocol::Purpose;
use crate::record::Pairing;
use crate::{SiteError, Sites};
use ringfort_admin_api::failover::{HandoverOutcome, RoleChange};
use ringfort_replication::SITE_REMOTE;
use ringfort_wire::task::boxed;

impl Sites {
    /// Makes this site the leader, without asking the other. Once this returns, no identity of the other's can arrive.
    ///
    /// # Errors
    /// If a register could not be changed, in which case the call should be repeated.
    #[boxed]
    pub async fn promote(&self) -> Result<(), SiteError> {
        let Some(pairing) = self.paired().await? else {
            return Ok(());
        };
        let lead = |pairing: &mut Pairing| {
            pairing.lead();
            Ok(pairing.clone())
        };
        let promoted = self.change(pairing.fingerprint, lead).await?;
        self.end_following(&promoted).await
    }

    /// Stops what the old leader's last offer may still write.
    pub(crate) async fn end_following(&self, pairing: &Pairing) -> Result<(), SiteError> {
        if pairing.pending.is_empty() {
            return Ok(());
        }
        self.fence(pairing).await?;
        let clear = |current: &mut Pairing| {
            if current.is_leading && current.term == pairing.term {
                current.pending.clear();
            }
            Ok(())
        };
        self.change(pairing.fingerprint, clear).await
    }

    /// Sends what the follower lacks, before a planned switch. Returns what the switch has to wait for.
    ///
    /// # Errors
    /// If the follower cannot be brought up to date.
    #[boxed]
    pub async fn prepare_handover(
        &self,
        request: &RoleChange,
    ) -> Result<Option<(HandoverOutcome, String)>, SiteError> {
        let bucket = request.bucket.as_deref();
        let peer = request.peer.as_deref().unwrap_or(SITE_REMOTE);
        let is_to_site = peer.split('/').next() == Some(SITE_REMOTE);
        let leads = |it: Pairing| it.is_leading && !bucket.is_some_and(|name| it.excludes(name));
        if !is_to_site || !self.paired().await?.is_some_and(leads) {
            return Ok(None);
        }
        self.work_in_turn(Task::Link).await?;
        let site = self.status().await?.site.ok_or(SiteError::Busy)?;
        if let Some(why) = site
            .obstacle(bucket, "the follower")
            .filter(|_| !request.force)
        {
            return Ok(Some((HandoverOutcome::Blocked, why)));
        }
        let why = format!("{} buckets wait for their link", site.buckets_unlinked);
        Ok((request.all && site.buckets_unlinked > 0).then_some((HandoverOutcome::Waiting, why)))
    }

    /// Sends the last changes, follows, and tells the other site to lead. It is safe to repeat.
    ///
    /// # Errors
    /// If the other site has not confirmed that it leads.
    #[boxed]
    pub async fn hand_over(&self) -> Result<(), SiteError> {
        let Some(pairing) = self.paired().await? else {
            return Ok(());
        };
        if pairing.is_leading {
            self.work_in_turn(Task::Compare).await?;
            self.stop_leading(&pairing).await?;
        }
        let pair = self.pair().await?;
        let peer = self.peer(&pair)?;
        let (own, mut other) = self.greet(&pair, &peer).await?;
        if !other.is_leading {
            (other, _) = peer.call(own, Purpose::HandOver(other.revision)).await?;
            self.change(pairing.fingerprint, |it| it.meet(&other))
                .await?;
        }
        match other.is_leading {
            true => Ok(()),
            false => Err(SiteError::Peer(
                "the other site has not taken the lead; try again".to_owned(),
            )),
        }
    }

    /// Follows, if the other site leads as well.
    ///
    /// # Errors
    /// If the other site cannot be asked.
    #[boxed]
    pub async fn stand_by(&self) -> Result<(), SiteError> {
        if !self.paired().await?.is_some_and(|it| it.is_leading) {
            return Ok(());
        }
        let pair = self.pair().await?;
        let (_, other) = self.greet(&pair, &self.peer(&pair)?).await?;
        match other.is_leading {
            true => self.stop_leading(&pair.pairing).await,
            false => Ok(()),
        }
    }

    async fn stop_leading(&self, seen: &Pairing) -> Result<(), SiteError> {
        let follow = |pairing: &mut Pairing| {
            if pairing.term == seen.term {
                pairing.follow();
            }
            Ok(())
        };
        self.change(seen.fingerprint, follow).await
    }

    /// The pairing, unless it is only an invitation.
    async fn paired(&self) -> Result<Option<Pairing>, SiteError> {
        Ok(self.pairing().await?.filter(|it| it.peer.is_some()))
    }
}
