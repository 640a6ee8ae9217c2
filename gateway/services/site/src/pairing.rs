//! What operators do: invite, add, compare, look, and part.

use crate::inventory::{BUCKET, State, bucket_of, is_check};
use crate::job::Task;
use crate::protocol::{Purpose, remote_of};
use crate::record::{Pair, Pairing};
use crate::{SiteError, Sites, run_all};
use futures_util::FutureExt as _;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::site::{
    AddSite, InviteSite, SiteInfo, SiteInvitation, SiteOptions, SiteRole, SiteStatus,
};
use ringfort_admin_api::snapshot::SnapshotSchedule;
use ringfort_catalog::{
    AllowedAccounts, CatalogError, Definition as _, DefinitionKind as _, LeadingSlash,
};
use ringfort_kms::SecretKey;
use ringfort_replication::{SITE_REMOTE, StoredRemote};
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;

const INVITATION_PREFIX: &str = "ringfort-site-";
/// Ends the invitation of a site that drops leading slashes.
const DROPS_SLASH: &str = "-drop";
const EXCLUSIONS_MAX: usize = 100;
/// A date that is further ahead comes from a wrong clock.
const CLOCK_ERROR_MS: u64 = 60_000;
const PAIRED: &str = "the site that is to follow is paired already: check that it is the right one, and run `ringfort site delete` there";

impl Sites {
    /// Whether this site follows another, and so leaves changes of identities to that one.
    ///
    /// # Errors
    /// If the pairing could not be read.
    #[boxed]
    pub async fn is_following(&self) -> Result<bool, CatalogError> {
        Ok(self.followed().await?.is_some())
    }

    /// The pair's options, if this site follows another.
    ///
    /// # Errors
    /// If the pairing could not be read.
    #[boxed]
    pub async fn followed(&self) -> Result<Option<SiteOptions>, CatalogError> {
        let follows = |it: &Pairing| !it.is_leading && it.peer.is_some();
        Ok(self.pairing().await?.filter(follows).map(|it| it.options))
    }

    /// Decides about a change to an account's keys or identities. A follower makes only revocations, and gets the warning for
    /// them here. A revocation disables or deletes a key, a user or a role: the leader's next edit would undo any other change, and
    /// losing a policy or a group can end a denial. Each site has its own operators, so their account can always change.
    ///
    /// # Errors
    /// `Invalid`, which names the leader; or if the pairing could not be read.
    #[boxed]
    pub async fn admit_change(
        &self,
        account: &str,
        is_revocation: bool,
    ) -> Result<Option<String>, CatalogError> {
        match self.followed().await?.map(|it| it.peer_url) {
            Some(_) if account == OPERATORS_ACCOUNT => Ok(None),
            Some(url) if is_revocation => Ok(Some(format!(
                "a change at this follower is only local: repeat it at the leader, {url}"
            ))),
            Some(url) => Err(CatalogError::Invalid(format!(
                "this site follows another: change keys and identities at the leader, {url}. If that is down, an operator can revoke access here with `ringfort user disable`, `key disable` or `role delete`"
            ))),
            None => Ok(None),
        }
    }

    /// This site's part in a pair.
    ///
    /// # Errors
    /// If its record could not be read.
    #[boxed]
    pub async fn status(&self) -> Result<SiteStatus, SiteError> {
        let (pairing, schedule) = tokio::try_join!(self.pairing(), self.catalog.site_schedule())?;
        Ok(SiteStatus {
            cluster_id: self.identity().0,
            is_mirror: self.catalog.is_site_mirror().await?,
            site: pairing.map(|it| self.describe(it)),
            schedule: schedule.map(|it| SnapshotSchedule {
                every_seconds: it.every_seconds,
                keep: it.keep,
            }),
        })
    }

    fn describe(&self, pairing: Pairing) -> SiteInfo {
        let (report, now_ms) = (pairing.report, self.now_ms());
        let then_ms = report.compared_ms.unwrap_or(pairing.since_ms);
        SiteInfo {
            role: match pairing.is_leading {
                true => SiteRole::Leading,
                false if pairing.peer.is_none() => SiteRole::Invited,
                false => SiteRole::Following,
            },
            term: pairing.term,
            peer_cluster_id: pairing.peer,
            options: pairing.options,
            is_rolled_back: pairing.is_rolled_back,
            compared_ms: report.compared_ms,
            age_ms: (then_ms <= now_ms + CLOCK_ERROR_MS).then(|| now_ms.saturating_sub(then_ms)),
            compare_every_ms: self.compare_every_ms(),
            error: pairing.sending.error,
            buckets: report.buckets,
            buckets_unlinked: pairing.sending.unlinked.len() as u64,
            identities: report.identities,
            differences: report.differences,
            differences_omitted: report.differences_omitted,
        }
    }

    /// Consents to follow the first site that presents the invitation. An earlier invitation ends.
    ///
    /// # Errors
    /// `Invalid` if the site is paired, or is in use and the request does not say what becomes of that.
    #[boxed]
    pub async fn invite(&self, request: &InviteSite) -> Result<SiteInvitation, SiteError> {
        if self.pairing().await?.is_some_and(|it| it.peer.is_some()) {
            return Err(SiteError::invalid(PAIRED));
        }
        let mut pair = self.new_pair(SecretKey::random(self.environment()));
        pair.pairing.existing = request.existing;
        if request.existing.is_none() && self.is_in_use(&pair).await? {
            return Err(SiteError::invalid(
                "the site that is to follow has objects or identities of its own: check that it is the right one, and say what becomes of them with `--existing keep` or `--existing remove`",
            ));
        }
        let suffix = match self.catalog.leading_slash().await? {
            LeadingSlash::Keep => "",
            LeadingSlash::Drop => DROPS_SLASH,
        };
        self.catalog.set_site_secret(Some(&pair.secret)).await?;
        self.update_pairing(|slot| {
            *slot = Some(pair.pairing.clone());
            Ok(())
        })
        .await?;
        let invitation = format!(
            "{INVITATION_PREFIX}{}{suffix}",
            hex::encode(pair.secret.as_bytes())
        );
        Ok(SiteInvitation { invitation })
    }

    /// Whether it has more than a new server has: one key, and empty buckets.
    async fn is_in_use(&self, pair: &Pair) -> Result<bool, SiteError> {
        let mut inventory = self.scan(pair).await?.inventory;
        inventory.retain(|_, it| it.state != State::Local);
        if inventory
            .keys()
            .filter(|it| bucket_of(it).is_none() && !is_check(it))
            .count()
            > 1
        {
            return Ok(true);
        }
        for bucket in self.catalog.with_whole_lists().list_buckets().await? {
            if inventory.contains_key(&format!("{BUCKET}{}", bucket.name.as_str()))
                && !self.is_empty(&bucket).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Makes the site that has given the invitation follow this one, or changes the options. The job then sends everything.
    /// Returns the follower's URL.
    ///
    /// # Errors
    /// `Invalid` if this site follows; `Peer` if the other does not accept it, or is too old. Nothing has changed here in these cases.
    #[boxed]
    pub async fn add(&self, request: &AddSite) -> Result<String, SiteError> {
        let mut pair = self.pair_for(request.invitation.as_deref()).await?;
        let mut earlier = pair.pairing.options.clone();
        let was_erasing = earlier.version_deletes;
        earlier.version_deletes |= pair.pairing.peer.is_none();
        let options = request.options.over(earlier);
        let options = options.map_err(|it| SiteError::Invalid(format!("options: {it}")))?;
        let needs_schedules = request.requires_schedule && options.version_deletes && !was_erasing;
        pair.pairing.options = options.clone();
        pair.pairing.standing().check_leads()?;
        self.check_options(&pair)?;
        let (peer, own) = (self.peer(&pair)?, pair.pairing.standing());
        if needs_schedules {
            peer.call(own.clone(), Purpose::GreetIfScheduled).await?;
            // After a switch, this site follows.
            self.require_schedule(true).await?;
        }
        // Only the answer to a plain greeting shows whether that site is too old.
        let (other, _) = peer.call(own, Purpose::Greet).await?;
        let (new, fingerprint) = (pair.pairing.clone(), pair.pairing.fingerprint);
        let is_new = new.peer.is_none();
        if is_new {
            // This site may be a rollback to before it was paired, which no record can tell.
            pair.pairing.meet(&other)?;
            pair.pairing.standing().check_flow(&other)?;
            self.catalog.set_site_secret(Some(&pair.secret)).await?;
        }
        let store = |slot: &mut Option<Pairing>| {
            if is_new && slot.as_ref().is_none_or(|it| it.fingerprint != fingerprint) {
                *slot = Some(new.clone());
            }
            let pairing = slot.as_mut().filter(|it| it.fingerprint == fingerprint);
            let pairing = pairing.ok_or(SiteError::Busy)?;
            pairing.meet(&other)?;
            pairing.standing().check_flow(&other)?;
            (pairing.options, pairing.sending.sent) = (options.clone(), None);
            Ok(())
        };
        self.update_pairing(store).await?;
        self.define_remote(&pair).await.map(|()| options.peer_url)
    }

    /// The current pairing, or a new one in which this site leads.
    async fn pair_for(&self, invitation: Option<&str>) -> Result<Pair, SiteError> {
        let Some(invitation) = invitation else {
            return self.pair().await;
        };
        let (invitation, theirs) = match invitation.trim().strip_suffix(DROPS_SLASH) {
            Some(rest) => (rest, LeadingSlash::Drop),
            None => (invitation.trim(), LeadingSlash::Keep),
        };
        let secret = invitation
            .strip_prefix(INVITATION_PREFIX)
            .and_then(SecretKey::parse);
        let secret = secret
            .ok_or_else(|| SiteError::invalid("this is not what `ringfort site invite` prints"))?;
        let ours = self.catalog.leading_slash().await?;
        if ours != theirs {
            return Err(SiteError::Invalid(format!(
                "the two sites treat a slash at the start of a key differently, so clients would miss objects after a failover: create the site that is to follow with `--leading-slash {ours}`"
            )));
        }
        match self.pairing().await? {
            Some(pairing) if pairing.fingerprint == secret.fingerprint() => {
                Ok(Pair { secret, pairing })
            }
            Some(pairing) if !pairing.is_leading && pairing.peer.is_some() => {
                Err(SiteError::invalid(
                    "this site follows another: first run `ringfort replication promote --all`, or `ringfort site delete`",
                ))
            }
            _ => {
                let mut pair = self.new_pair(secret);
                pair.pairing.is_leading = true;
                Ok(pair)
            }
        }
    }

    fn new_pair(&self, secret: SecretKey) -> Pair {
        let (cluster, era) = self.identity();
        let pairing = Pairing::new(&secret, cluster, era, self.now_ms());
        Pair { secret, pairing }
    }

    fn check_options(&self, pair: &Pair) -> Result<(), SiteError> {
        let options = &pair.pairing.options;
        let way_back = SiteOptions {
            peer_url: options.own_url.clone(),
            ..options.clone()
        };
        let remote = StoredRemote(remote_of(&pair.secret, &way_back));
        remote.validate(SITE_REMOTE).map_err(SiteError::Invalid)?;
        self.replicator
            .connect(&remote.0)
            .map_err(|why| SiteError::Invalid(format!("this site's own URL: {why}")))?;
        if options.own_url.trim_end_matches('/') == options.peer_url.trim_end_matches('/') {
            return Err(SiteError::invalid("each site needs a URL of its own"));
        }
        if options.exclude.len() > EXCLUSIONS_MAX {
            return Err(SiteError::Invalid(format!(
                "at most {EXCLUSIONS_MAX} names can be excluded"
            )));
        }
        for pattern in &options.exclude {
            let example = pattern
                .strip_suffix('*')
                .map(|prefix| format!("{prefix}aaa"));
            if BucketName::parse(example.as_ref().unwrap_or(pattern)).is_err() {
                return Err(SiteError::Invalid(format!(
                    "{pattern:?} is neither a bucket's name nor the start of one followed by *"
                )));
            }
        }
        Ok(())
    }

    /// Makes the remote of the links match the pairing.
    #[boxed]
    pub(crate) async fn define_remote(&self, pair: &Pair) -> Result<(), SiteError> {
        let wanted = remote_of(&pair.secret, &pair.pairing.options);
        let remotes = self.replicator.definitions();
        if let Some((_, Ok(StoredRemote(stored)))) = remotes.inspect(SITE_REMOTE).await?
            && stored == wanted
        {
            return Ok(());
        }
        let nobody = Some(AllowedAccounts::Only(Vec::new()));
        let new = remotes
            .prepare(SITE_REMOTE, StoredRemote(wanted), nobody, true)
            .await?;
        Ok(self.replicator.commit(new).await?)
    }

    /// Compares the sites now, and adds some of the missing links.
    ///
    /// # Errors
    /// `Invalid` unless this site leads; or why the comparison has failed.
    #[boxed]
    pub async fn sync(&self) -> Result<(), SiteError> {
        self.work_in_turn(Task::Link).await
    }

    /// Like [`Self::sync`], but undoes the follower's changes to settings, and to the rights that `revived` names.
    ///
    /// # Errors
    /// As [`Self::sync`].
    #[boxed]
    pub async fn overwrite(&self, revived: &[String]) -> Result<(), SiteError> {
        self.work_in_turn(Task::Overwrite(revived)).await
    }

    /// Ends the pairing at this site, with its links and its buckets' roles. It also clears what a backup has brought back.
    ///
    /// # Errors
    /// If a register could not be changed, in which case the call should be repeated.
    #[boxed]
    pub async fn remove(&self) -> Result<(), SiteError> {
        self.inherit_keys().await?;
        self.catalog.set_site_secret(None).await?;
        // No offer has this term, so the last one's turn ends.
        let stop = |slot: &mut Option<Pairing>| {
            Ok(slot.as_mut().map(|pairing| {
                pairing.follow();
                pairing.term = pairing.term.saturating_add(1);
                pairing.clone()
            }))
        };
        if let Some(stopped) = self.update_pairing(stop).await? {
            self.fence(&stopped).await?;
        }
        // The remote goes first: through it, a bucket could learn a new role at any time. One may be doing so, hence the second pass.
        let remotes = self.replicator.definitions();
        if let Some(head) = remotes.get(SITE_REMOTE).await? {
            remotes.swap(&head, None).await?;
        }
        self.release_all().await?;
        self.release_all().await?;
        self.store_ledger(None).await?;
        self.update_pairing(|slot| {
            *slot = None;
            Ok(())
        })
        .await
    }

    async fn release_all(&self) -> Result<(), SiteError> {
        let (buckets, mut releases) = (self.catalog.list_buckets().await?, Vec::new());
        for bucket in &buckets {
            releases.push(self.release(&bucket.name).boxed());
        }
        run_all(releases).await.into_iter().collect()
    }
}
