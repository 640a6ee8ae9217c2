//! Amid the faults, the company changes, its directory fails, and people sign in and use whatever credentials they have ever had.

use super::company::{BY_TOKEN, gateway_of};
use super::desk::{PATIENCE, text};
use super::history::Standing;
use super::{DirectoryTrouble, Employee, INTERNS, People, RESTRICTED, STAFF};
use crate::random::{Random, mix};
use crate::whole::fault::Fault;
use crate::whole::part::Run;
use futures_util::future::join_all;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const PEOPLE_MAX: usize = 10;
const KEYS_EACH_MAX: usize = 2;
/// The work outlasts a period by this much, so that keys pause.
const OVERTIME_MS: u64 = 5_000;

async fn pause(random: &mut Random, least_ms: u64, most_ms: u64) {
    sleep(Duration::from_millis(random.between(least_ms, most_ms))).await;
}

impl People {
    pub(super) async fn work_until(&self, run: Run<'_>, mut stop: watch::Receiver<bool>) {
        let ends = async {
            sleep(Duration::from_millis(self.keys_last_ms + OVERTIME_MS)).await;
            stop.wait_for(|it| *it).await.is_ok()
        };
        let random = |number: u64| Random::new(mix(self.seed ^ number));
        let all = async {
            tokio::join!(
                self.reorganise(run, random(1)),
                self.cause_trouble(run, random(2)),
                self.check_often(run, random(3)),
                join_all([4, 5].map(|it| self.visit_often(run, random(it)))),
                join_all([6, 7].map(|it| self.probe_often(run, random(it)))),
            )
        };
        tokio::select! {
            biased;
            _ = ends => {}
            _ = Box::pin(all) => {}
        }
        self.set_trouble(run, None);
    }

    async fn reorganise(&self, run: Run<'_>, mut random: Random) {
        loop {
            pause(&mut random, 100, 1_200).await;
            let person = random.pick(&self.employees());
            let toggle = |group| {
                self.change(run, person, |it| {
                    if !it.groups.remove(group) {
                        it.groups.insert(group);
                    }
                });
            };
            let unused_name = format!("Name{}", Self::now_ms(run));
            // If most people are missing, `doctor` suspects the filter, which in a seed without that fault is a false alarm.
            let mut everybody = self.employees().into_iter();
            let may_remove = run.settings.faults.contains(&Fault::DirectoryWrong)
                || everybody.all(|it| !self.employee(it).is_removed);
            match random.weighted(&[3 * u64::from(may_remove), 2, 3, 2, 2, 1, 3]) {
                0 => self.change(run, person, |it| it.is_removed = true),
                1 => self.change(run, person, |it| it.is_disabled = true),
                2 => self.bring_back(run, person),
                3 => toggle(STAFF),
                4 if person % 2 == 1 => toggle(INTERNS),
                4 => toggle(RESTRICTED),
                5 => self.change(run, person, |it| it.login = unused_name),
                _ if self.histories.borrow().len() < PEOPLE_MAX => {
                    // The newcomer is a leaver's namesake if there is one.
                    let logins = self.employees().into_iter();
                    let mut logins = logins.map(|it| self.employee(it).login);
                    let free = logins.find(|it| !self.directory.has_login(it));
                    let groups = [&[STAFF][..], &[STAFF, RESTRICTED], &[STAFF, INTERNS], &[]];
                    let groups = random.pick(&groups);
                    self.arrive(run, Employee::new(&free.unwrap_or(unused_name), groups));
                }
                _ => {}
            }
        }
    }

    async fn cause_trouble(&self, run: Run<'_>, mut random: Random) {
        use DirectoryTrouble::{Down, Hangs, Slow, Truncated, WrongGroupFilter, WrongUserFilter};
        let mut troubles = vec![
            (Fault::DirectoryDown, Down),
            (Fault::DirectoryDown, Hangs),
            (Fault::DirectoryDown, Slow),
            (Fault::DirectoryWrong, Truncated),
            (Fault::DirectoryWrong, WrongUserFilter),
            (Fault::DirectoryWrong, WrongGroupFilter(Some(STAFF))),
            (Fault::DirectoryWrong, WrongGroupFilter(None)),
        ];
        troubles.retain(|it| run.settings.faults.contains(&it.0));
        if troubles.is_empty() {
            return;
        }
        loop {
            pause(&mut random, 0, 3_000).await;
            let (fault, trouble) = random.pick(&troubles);
            self.faults.borrow_mut().push(fault);
            self.set_trouble(run, Some(trouble));
            let most_ms = random.pick(&[2_000, 4_000, 2 * self.keys_last_ms]);
            pause(&mut random, 300, most_ms).await;
            self.set_trouble(run, None);
        }
    }

    /// These checks race with the job's, as that of a gateway does which has lost its lease. Their beginning and end are known exactly.
    async fn check_often(&self, run: Run<'_>, mut random: Random) {
        loop {
            pause(&mut random, 500, 3_000).await;
            let (began_ms, place) = (Self::now_ms(run), random.index(run.clients.gateways()));
            let checking = async {
                require_lead(run, place).await?;
                let gateway = gateway_of(run, place)?;
                gateway.identities().people.check().await.map_err(text)
            };
            if timeout(PATIENCE, checking).await == Ok(Ok(None)) {
                self.note_check(run, began_ms, self.binds_ms(run));
            }
        }
    }

    async fn visit_often(&self, run: Run<'_>, mut random: Random) {
        loop {
            pause(&mut random, 100, 900).await;
            if let Err(why) = Box::pin(self.visit(run, &mut random)).await {
                Self::note(run, &format!("a visit ends: {why}"));
            }
        }
    }

    /// Somebody signs in, even if they have left, and perhaps creates a key.
    async fn visit(&self, run: Run<'_>, random: &mut Random) -> Result<(), String> {
        let person = random.index(self.histories.borrow().len());
        let mut place = random.index(self.places(run));
        let session = if BY_TOKEN.contains(&person) {
            place %= run.clients.gateways();
            let standing = Standing {
                is_employed: random.chance(850),
                is_staff: random.chance(650),
                is_restricted: random.chance(400),
            };
            let earlier = random.pick(&self.histories.borrow()[person].spells);
            let token = match random.chance(350) {
                true => earlier,
                false => self.issue_token(run, person, standing),
            };
            self.present(run, person, token, place).await?
        } else {
            self.sign_in(run, person, place).await?
        };
        self.check_own_keys(run, &session, place).await?;

        // A key that is created at the follower stops a switch, which the pair's own checks cover.
        if !session.is_from_follower && self.keys_of(person).len() < KEYS_EACH_MAX {
            let place = random.index(run.clients.gateways());
            let leads = timeout(PATIENCE, require_lead(run, place)).await;
            leads.map_err(text)??;
            let is_lasting = !self.may_switch();
            self.create_key(run, &session, place, is_lasting).await?;
        }
        Ok(())
    }

    async fn probe_often(&self, run: Run<'_>, mut random: Random) {
        loop {
            pause(&mut random, 50, 400).await;
            let mut held = self.held.borrow().clone();
            let wants_key = random.chance(700);
            held.retain(|it| it.credentials.token.is_none() == wants_key);
            // Most older sessions have expired.
            let from = held.len().saturating_sub(PEOPLE_MAX * KEYS_EACH_MAX);
            let held = &held[from + random.index(held.len() - from)];
            let place = match held.is_from_follower {
                true => run.clients.gateways(),
                false if wants_key => random.index(self.places(run)),
                false => random.index(run.clients.gateways()),
            };
            if let Err(why) = self.probe(run, held, place, random.chance(500)).await {
                Self::note(run, &format!("no verdict at {place}: {why}"));
            }
        }
    }
}

/// Refuses unless the first site leads.
async fn require_lead(run: Run<'_>, place: usize) -> Result<(), String> {
    let gateway = gateway_of(run, place)?;
    match gateway.sites().is_following().await.map_err(text)? {
        true => Err("the first site follows".to_owned()),
        false => Ok(()),
    }
}
