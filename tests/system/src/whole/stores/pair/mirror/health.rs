//! The second site is unfit to lead when its operator wants to switch, and what clients must get all the same.

use super::super::ailments::{self, Ailment, ROTTING, ROTTING_BYTES};
use super::Mirror;
use crate::whole::promise::Promise;

impl Mirror<'_> {
    /// Switches to a follower that has just fallen ill.
    pub(super) async fn switch_to_ill_site(&mut self) -> Result<(), String> {
        let ailment = self.random.pick(&Ailment::ALL);
        self.note(&format!("{ailment:?}"));
        let mut rotten = None;
        if ailment == Ailment::LostBody {
            let mut bucket = self.leader().main();
            // A quota may refuse it.
            let written = bucket.try_put(ROTTING, ROTTING_BYTES).await?;
            rotten = written.map(|id| (ROTTING.to_owned(), id));
        }
        self.check_follower().await?;
        let before = ailments::probe_upload(self.leader().main()).await?;
        match ailment {
            Ailment::Settings => {
                let flag = ailments::change_settings(self.ends.each_ref(), &mut self.random).await;
                self.note(&format!("the follower runs with {flag}"));
            }
            Ailment::LostBody => {
                ailments::rot(self.run.cluster, &self.ends[1], &mut self.random).await?
            }
            Ailment::NoRoom => ailments::fill(self.run.cluster, self.follower()).await?,
        }
        self.may_retry = true;
        let view = Box::pin(self.hand_over()).await?;

        if let Some(name) = &rotten {
            let read = ailments::check_body(self.leader().main(), name).await;
            self.require(Promise::FollowerFit, read)?;
        }
        let after = ailments::probe_upload(self.leader().main()).await;
        self.require(ailment.promise(), after.clone().map(drop))?;
        // If compaction has freed a little, the switch was not refused, and nobody has made room yet.
        ailments::make_room(self.run.cluster, &self.ends[1]).await?;
        if let Some((before, after)) = before.zip(after?) {
            let why = format!("an upload got {before}, and now gets {after}");
            self.require(
                Promise::SettingsStay,
                (before == after).then_some(()).ok_or(why),
            )?;
        }
        Box::pin(self.check_switch(&view)).await
    }

    /// Nothing more can be judged after a breach.
    fn require(&self, promise: Promise, outcome: Result<(), String>) -> Result<(), String> {
        let logged = outcome.clone().map_err(|why| self.with_log(&why));
        self.pair.check(promise, logged);
        outcome
    }
}
