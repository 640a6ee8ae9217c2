//! Changes the truth about people, and signs them in. Each change also goes into the person's history.

use super::desk::{PATIENCE, text};
use super::history::{Confirmation, History, Spell, Standing};
use super::{AUDIENCE, Access, Credentials, DirectoryTrouble, Employee, Held, ISSUER, People};
use super::{INTERNS, RESTRICTED, STAFF, link_groups};
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use crate::whole::stores::commands::repeat;
use futures_util::future::try_join_all;
use http::HeaderMap;
use ringfort_access::oidc::WebIdentity;
use ringfort_access::sts::{self, WebSignIn};
use ringfort_gateway::Gateway;
use ringfort_s3::origin::Origin;
use std::sync::Arc;
use tokio::time::timeout;

/// The groups of the people who have a key before the faults begin. Their numbers come first.
const FOUNDERS: [&[&str]; 4] = [&[STAFF, RESTRICTED], &[STAFF, INTERNS], &[STAFF], &[STAFF]];
/// The numbers of the people from the OpenID provider.
pub(super) const BY_TOKEN: [usize; 2] = [FOUNDERS.len(), FOUNDERS.len() + 1];
/// A writer that lives has reached all gateways after this time, even if another's check ended first.
const SETTLES_MS: u64 = 2_000;

/// What the usual token says.
pub(super) const ON_STAFF: Standing = Standing {
    is_employed: true,
    is_staff: true,
    is_restricted: false,
};

pub(super) fn gateway_of(run: Run<'_>, place: usize) -> Result<Arc<Gateway>, String> {
    let gateway = run.cluster.gateways.running(place);
    gateway.ok_or_else(|| "the gateway is down".to_owned())
}

fn id_of(person: usize) -> String {
    format!("id-{person}")
}

impl People {
    /// Links the groups, and gives each founder a key that works at both sites.
    pub(super) async fn found(&self, run: Run<'_>) -> Result<(), String> {
        repeat(async || link_groups(gateway_of(run, 0)?.catalog()).await).await?;
        for (number, groups) in FOUNDERS.into_iter().enumerate() {
            self.arrive(run, Employee::new(&format!("Founder{number}"), groups));
        }
        for _ in BY_TOKEN {
            let history = History::of_tokens();
            self.histories.borrow_mut().push(history);
        }
        let everybody = 0..FOUNDERS.len() + BY_TOKEN.len();
        let keys = try_join_all(everybody.map(|it| self.equip(run, it))).await?;
        self.await_check(run).await?;
        for key in &keys[..FOUNDERS.len()] {
            self.await_at_follower(run, key, Access::Allowed).await?;
        }
        Ok(())
    }

    /// Signs somebody in while nothing is wrong, and returns their new key.
    pub(super) async fn equip(&self, run: Run<'_>, person: usize) -> Result<Held, String> {
        repeat(async || {
            let place = person % run.clients.gateways();
            let session = match BY_TOKEN.contains(&person) {
                true => {
                    let token = self.issue_token(run, person, ON_STAFF);
                    self.present(run, person, token, place).await?
                }
                false => self.sign_in(run, person, place).await?,
            };
            self.create_key(run, &session, place, true).await
        })
        .await
    }

    /// Returns the number of the new person.
    pub(super) fn arrive(&self, run: Run<'_>, employee: Employee) -> usize {
        let person = self.histories.borrow().len();
        self.histories.borrow_mut().push(History::default());
        self.change(run, person, |it| *it = employee);
        person
    }

    pub(super) fn employee(&self, person: usize) -> Employee {
        self.directory.edit(&id_of(person), |_| {})
    }

    /// The numbers of all people from the directory.
    pub(super) fn employees(&self) -> Vec<usize> {
        let everybody = 0..self.histories.borrow().len();
        everybody.filter(|it| !BY_TOKEN.contains(it)).collect()
    }

    pub(super) fn change(&self, run: Run<'_>, person: usize, change: impl FnOnce(&mut Employee)) {
        let employee = self.directory.edit(&id_of(person), change);
        Self::note(run, &format!("{person} is {employee:?}"));
        let standing = Standing {
            is_employed: !employee.is_removed && !employee.is_disabled,
            is_staff: employee.is_in(STAFF),
            is_restricted: employee.is_in(RESTRICTED),
        };
        self.histories.borrow_mut()[person].change(standing, Self::now_ms(run));
    }

    /// Restores and enables an entry. If a namesake has its name, it gets another.
    pub(super) fn bring_back(&self, run: Run<'_>, person: usize) {
        let known = self.employee(person);
        let is_taken = known.is_removed && self.directory.has_login(&known.login);
        if known.is_removed || known.is_disabled {
            self.change(run, person, |it| {
                (it.is_removed, it.is_disabled) = (false, false);
                if is_taken {
                    it.login = format!("back{person}.{}", Self::now_ms(run));
                }
            });
        }
    }

    pub(super) fn set_trouble(&self, run: Run<'_>, trouble: Option<DirectoryTrouble>) {
        Self::note(run, &format!("the directory's trouble: {trouble:?}"));
        self.directory.set_trouble(trouble);
        self.misfiltered_ms.set(match trouble {
            Some(DirectoryTrouble::WrongUserFilter) => u64::MAX,
            _ => self.misfiltered_ms.get().min(Self::now_ms(run)),
        });
    }

    /// Tells every history of a check that has just been completed.
    pub(super) fn note_check(&self, run: Run<'_>, began_ms: u64, binds_ms: u64) {
        let took_ms = Self::now_ms(run) - began_ms;
        Self::note(run, &format!("a check is complete after {took_ms} ms"));
        for person in self.employees() {
            self.histories.borrow_mut()[person].note_check(Confirmation {
                as_of_ms: began_ms,
                binds_ms,
                has_all_groups: self.misfiltered_ms.get() < began_ms,
            });
        }
    }

    /// From when all gateways act on what one has just confirmed. An earlier writer may have died before it told them, and then they
    /// find out when their keys pause.
    pub(super) fn binds_ms(&self, run: Run<'_>) -> u64 {
        let mut faults = run.settings.faults.iter();
        let is_calm = faults.all(|it| it.is_of_directory() || it.strikes_at_rest());
        let within_ms = match is_calm {
            true => SETTLES_MS,
            false => self.period_ms(),
        };
        Self::now_ms(run) + within_ms
    }

    pub(super) async fn sign_in(
        &self,
        run: Run<'_>,
        person: usize,
        place: usize,
    ) -> Result<Held, String> {
        // People do not type their names as the directory spells them.
        let (login, desk) = (self.employee(person).login, self.desk(run, place));
        let signed_in = desk.sign_in(&login.to_lowercase(), &id_of(person)).await;
        let told = signed_in.as_ref().map(|it| &it.id);
        Self::note(run, &format!("{person} signs in at {place}: {told:?}"));
        Ok(self.hold_session(run, person, signed_in?, place))
    }

    /// A token of this second. One for somebody who is not employed omits the claim of groups.
    pub(super) fn issue_token(&self, run: Run<'_>, person: usize, standing: Standing) -> Spell {
        let until_ms = Self::now_ms(run) / 1_000 * 1_000;
        let token = Spell { standing, until_ms };
        self.histories.borrow_mut()[person].spells.push(token);
        token
    }

    /// Signs in at the first site, as the console does once it has verified a token.
    pub(super) async fn present(
        &self,
        run: Run<'_>,
        person: usize,
        token: Spell,
        place: usize,
    ) -> Result<Held, String> {
        let (gateway, web) = (gateway_of(run, place)?, web_identity(person, token));
        let (service, headers) = (gateway.identities(), HeaderMap::new());
        let signing_in = async {
            let signed_in = sts::sign_in(service, &web, None, Origin::default(), &headers).await;
            let WebSignIn::Assumed(session) = signed_in.map_err(|it| text(it.message))? else {
                return Err("several roles trust the person".to_owned());
            };
            let (id, token) = (session.access_key_id, Some(session.token));
            let key = sts::signer(service, &id, token.as_deref()).await;
            let secret = key.map_err(text)?.secret.clone();
            Ok(Credentials { id, secret, token })
        };
        let signed_in = timeout(PATIENCE, Box::pin(signing_in)).await;
        let signed_in = signed_in.map_err(text)?;
        let told = signed_in.as_ref().map(|it| &it.id);
        Self::note(run, &format!("{person} presents {token:?}: {told:?}"));

        if told.err().is_none_or(|why| why.contains("has no claim")) {
            let confirmation = Confirmation {
                as_of_ms: token.until_ms.saturating_sub(self.skew_ms),
                binds_ms: self.binds_ms(run),
                has_all_groups: true,
            };
            let mut histories = self.histories.borrow_mut();
            histories[person].confirmations.push(confirmation);
        }
        Ok(self.hold_session(run, person, signed_in?, place))
    }

    fn hold_session(
        &self,
        run: Run<'_>,
        owner: usize,
        credentials: Credentials,
        place: usize,
    ) -> Held {
        self.histories.borrow_mut()[owner].note_user(Self::now_ms(run));
        let session = Held {
            owner,
            credentials,
            is_from_follower: Self::is_follower(run, place),
            is_lasting: false,
        };
        self.held.borrow_mut().push(session.clone());
        session
    }

    pub(super) async fn create_key(
        &self,
        run: Run<'_>,
        session: &Held,
        place: usize,
        is_lasting: bool,
    ) -> Result<Held, String> {
        let desk = self.desk(run, place);
        let key = Held {
            credentials: desk.create_key(&session.credentials).await?,
            is_lasting,
            ..session.clone()
        };
        Self::note(run, &format!("{} has {}", key.owner, key.credentials.id));
        self.held.borrow_mut().push(key.clone());
        Ok(key)
    }

    /// A person lists no key that somebody else has created.
    pub(super) async fn check_own_keys(
        &self,
        run: Run<'_>,
        session: &Held,
        place: usize,
    ) -> Result<(), String> {
        let listed = self.desk(run, place).key_ids(&session.credentials).await?;
        let held = self.held.borrow();
        let mut others = held.iter().filter(|it| it.owner != session.owner);
        let inherited = others.find(|it| listed.contains(&it.credentials.id));
        let breach = inherited.map(|it| format!("{} lists {it:?}", session.owner));
        self.record(Promise::NamesakeApart, breach.map_or(Ok(()), Err));
        Ok(())
    }
}

fn web_identity(person: usize, token: Spell) -> WebIdentity {
    let Spell { standing, until_ms } = token;
    // Everybody has chosen the same name at the provider.
    let mut claims = vec![
        ("sub", id_of(person)),
        ("preferred_username", "Founder0".to_owned()),
        ("iat", (until_ms / 1_000).to_string()),
    ];
    for (group, is_member) in [
        ("everybody", true),
        ("employees", standing.is_staff),
        ("restricted", standing.is_restricted),
    ] {
        claims.extend((is_member && standing.is_employed).then(|| ("groups", group.to_owned())));
    }
    WebIdentity {
        provider: ISSUER.to_owned(),
        verified_by: ISSUER.to_owned(),
        client: Some(AUDIENCE.to_owned()),
        policy_claims: Vec::new(),
        audiences: vec![AUDIENCE.to_owned()],
        claims: Vec::from_iter(claims.into_iter().map(|it| (it.0.to_owned(), it.1))),
        empty_claims: Vec::new(),
    }
}
