//! Compares a store with a set-up, without IO.
//!
//! The set-up is laid over the store to give the *goal*: all items as they will be. Every check looks at the goal, and the changes
//! are its differences from the store.

mod guards;
mod merge;
mod normalize;
mod references;
mod revoked;
mod risks;
mod statements;
mod undeclared;

use crate::error::{SetupError, remark};
use crate::item::{Fields, Item, Items, Kind, LIFECYCLE, add_rights, without_defaults};
use crate::model::Setup;
use crate::read::{Snapshot, principal_key, principal_of};
use ringfort_access::people::{People, SignInError};
use ringfort_admin_api::rights::{OPERATORS_ACCOUNT, Right};
use ringfort_admin_api::setup::{
    FieldChange, Remark, SetupAction, SetupChange, SetupReport, SetupRisk,
};
use ringfort_admin_api::site::SiteOptions;
use ringfort_s3::ownership::ObjectOwnership;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// What decides a plan besides the store and the set-up.
#[derive(Clone, Debug, Default)]
pub struct PlanOptions {
    /// Whether to remove what the set-up leaves out.
    pub prunes: bool,
    /// Whether the caller may give a key rights over the cluster.
    pub appoints_operators: bool,
    /// The object ownership of a bucket that names none.
    pub default_ownership: ObjectOwnership,
    /// The id of the access key with which the caller has signed in.
    pub own_key: Option<String>,
    /// The operators' role that the caller has assumed.
    pub own_role: Option<String>,
}

/// How to make a store match a set-up.
pub struct Plan {
    /// What is wrong with the set-up. A plan with mistakes is never carried out.
    pub mistakes: Vec<Remark>,
    /// What stays in spite of the set-up, or cannot be undone.
    pub notes: Vec<Remark>,
    undeclared: Vec<Remark>,
    /// By kind, account and name.
    pub(crate) changes: Vec<Change>,
    /// The account of each bucket in the goal.
    pub(crate) bucket_owners: BTreeMap<String, String>,
    pub(crate) declarations: revoked::Declarations,
}

/// What happens to one item.
pub(crate) struct Change {
    pub(crate) item: Item,
    pub(crate) action: SetupAction,
    pub(crate) fields: Vec<FieldChange>,
    /// All its fields in the goal, secrets included.
    pub(crate) goal: Fields,
    /// Whether a removal must wait until all identities and keys of the goal exist, or a change of links until the other groups do.
    pub(crate) is_late: bool,
    /// Its fields in the store.
    before: Fields,
    /// The paths of the users and roles for whose sake its unchanged policy is set again.
    rebinds: Vec<Vec<String>>,
    risks: Vec<SetupRisk>,
}

impl Change {
    pub(crate) fn touches(&self, field: &str) -> bool {
        self.fields.iter().any(|it| it.name == field)
    }

    /// Whether it gives a secret rights over the cluster.
    pub(crate) fn appoints_operator(&self) -> bool {
        self.goal.contains_key("operator") && (self.touches("operator") || self.touches("secret"))
    }

    /// Takes the new secret out of a key's change. Returns whether the rest should be made: the old secret may have leaked, so it
    /// must gain nothing.
    fn keep_old_secret(&mut self) -> bool {
        self.keep_old("secret");
        self.before.contains_key("secret")
            && !self.fields.is_empty()
            && self.risks.is_empty()
            && !self.appoints_operator()
    }

    /// Takes the new lifecycle rules out of a bucket's change. Returns whether anything is left to do.
    fn keep_old_rules(&mut self) -> bool {
        self.keep_old(LIFECYCLE);
        self.action == SetupAction::Create || !self.fields.is_empty()
    }

    /// Leaves a field as the store has it. The goal needs that value too, because identities and keys are written whole.
    fn keep_old(&mut self, field: &str) {
        self.fields.retain(|it| it.name != field);
        match self.before.get(field) {
            Some(stored) => self.goal.insert(field.to_owned(), stored.clone()),
            None => self.goal.remove(field),
        };
    }
}

/// A plan in the making.
struct Draft<'a> {
    snapshot: &'a Snapshot,
    options: &'a PlanOptions,
    /// The store's items.
    before: Items,
    /// The set-up's items, as they are written.
    declared: Items,
    goal: Items,
    /// The items with mistakes. Their fields in the goal are unchecked.
    wrong: BTreeSet<Item>,
    mistakes: Vec<Remark>,
    notes: Vec<Remark>,
}

/// Plans the changes that make the store in `snapshot` match `wanted`.
pub fn plan(snapshot: &Snapshot, wanted: &Setup, options: &PlanOptions) -> Plan {
    let mut draft = Draft::new(snapshot, wanted, options);
    if options.prunes {
        // A set-up that does not mention the operators is not about them. KMS keys are never removed.
        let has_operators = wanted.accounts.contains_key(OPERATORS_ACCOUNT);
        draft.goal.retain(|item, _| {
            item.kind == Kind::KmsKey || item.account == OPERATORS_ACCOUNT && !has_operators
        });
    }
    draft.check_claims();
    draft.merge();
    draft.guard_operators();
    draft.keep_what_is_needed();
    draft.share_limits();
    draft.check_references();
    draft.check_accounts();
    draft.note_empty_accounts(wanted);
    let buckets = draft.goal.keys().filter(|it| it.kind == Kind::Bucket);
    let changes = draft.changes();
    Plan {
        declarations: draft.declarations(&changes),
        changes,
        undeclared: draft.undeclared(),
        bucket_owners: buckets
            .map(|it| (it.name.clone(), it.account.clone()))
            .collect(),
        mistakes: draft.mistakes,
        notes: draft.notes,
    }
}

/// The mistakes that a set-up has whatever the store holds.
pub fn check(wanted: &Setup) -> Vec<Remark> {
    let (snapshot, options) = (Snapshot::default(), PlanOptions::default());
    let mut draft = Draft::new(&snapshot, wanted, &options);
    draft.check_claims();
    for (item, fields) in &draft.declared {
        let mistakes = normalize::given_values(item, fields).into_iter();
        draft.mistakes.extend(mistakes.map(|it| item.locate(it)));
    }
    draft.mistakes
}

impl<'a> Draft<'a> {
    fn new(snapshot: &'a Snapshot, wanted: &Setup, options: &'a PlanOptions) -> Self {
        let stored = snapshot.setup.items().into_iter();
        let before: Items = stored
            .map(|(it, fields)| (it, without_defaults(fields)))
            .collect();
        Self {
            snapshot,
            options,
            goal: before.clone(),
            before,
            declared: wanted.items(),
            wrong: BTreeSet::new(),
            mistakes: Vec::new(),
            notes: Vec::new(),
        }
    }

    fn refuse(&mut self, item: &Item, mistake: Remark) {
        self.wrong.insert(item.clone());
        self.mistakes.push(item.locate(mistake));
    }

    /// Says why an item that the set-up leaves out stays.
    fn note_kept(&mut self, item: &Item, why: &str) {
        self.notes
            .push(remark(&[], format!("the {item} stays: {why}")));
    }

    fn has_changed(&self, item: &Item, field: &str) -> bool {
        let value = |items: &'_ Items| items.get(item).and_then(|it| it.get(field)).cloned();
        value(&self.before) != value(&self.goal)
    }

    fn changes(&self) -> Vec<Change> {
        let claims: BTreeSet<Item> = self.goal.keys().map(Item::claim).collect();
        let declared = references::principals(&self.declared);
        let buckets = self.goal.keys().filter(|it| it.kind == Kind::Bucket);
        let new_buckets: BTreeMap<&str, &Item> = buckets
            .filter(|it| !self.before.contains_key(it))
            .map(|it| (it.name.as_str(), it))
            .collect();
        let items: BTreeSet<&Item> = self.before.keys().chain(self.goal.keys()).collect();
        let mut changes = Vec::new();
        for item in items {
            let (before, goal) = (self.before.get(item), self.goal.get(item));
            let mut fields =
                goal.map_or_else(Vec::new, |goal| differences(item.kind, before, goal));
            let rebinding = self.rebinding(item, &declared);
            let rebinds = match rebinding {
                Some(_) => self.unbound_principals(item),
                None => Vec::new(),
            };
            fields.extend(rebinding);
            fields.extend(self.regranting(item, &new_buckets));
            let action = match (before, goal) {
                (None, _) => SetupAction::Create,
                (_, None) => SetupAction::Remove,
                _ if fields.is_empty() => continue,
                _ => SetupAction::Update,
            };
            // Access ends first. But a run that dies must leave somebody who can repeat it, and every denial in force.
            let waits = matches!(item.kind, Kind::Policy | Kind::Group)
                || item.account == OPERATORS_ACCOUNT
                || before.is_some_and(|it| guards::is_admin_key(item, it));
            changes.push(Change {
                item: item.clone(),
                action,
                risks: self.risks(item, &fields),
                fields,
                goal: goal.cloned().unwrap_or_default(),
                is_late: match self.links_late(item) {
                    Some(is_late) if goal.is_some() || !is_late => is_late,
                    _ => waits && !claims.contains(&item.claim()),
                },
                before: before.cloned().unwrap_or_default(),
                rebinds,
            });
        }
        changes
    }

    /// The paths of the declared users and roles that an item's policy names, but is not bound to.
    fn unbound_principals(&self, item: &Item) -> Vec<Vec<String>> {
        let stale = self.snapshot.stale.get(item);
        let unbound = self.declared.keys().filter(|declared| {
            let both = principal_of(declared).zip(stale);
            both.is_some_and(|(principal, stale)| stale.contains(&principal_key(&principal)))
        });
        unbound.map(Item::path).collect()
    }

    /// Writes a key's unchanged list again if it names a new bucket of another account: a list is bound to its buckets' owners.
    fn regranting(&self, item: &Item, new_buckets: &BTreeMap<&str, &Item>) -> Option<FieldChange> {
        let listed = self.declared.get(item)?.get("buckets")?.as_array()?;
        let mut named = listed.iter().filter_map(|it| new_buckets.get(it.as_str()?));
        let bucket = named.find(|it| it.account != item.account)?;
        (!self.has_changed(item, "buckets")).then(|| FieldChange {
            name: "buckets".to_owned(),
            from: None,
            to: Some(format!("also the new {bucket}")),
        })
    }

    /// Sets an unchanged policy again if it is bound to a former holder of a name that the set-up declares.
    fn rebinding(&self, item: &Item, declared: &BTreeSet<String>) -> Option<FieldChange> {
        let field = if item.kind == Kind::Role {
            "trust"
        } else {
            "policy"
        };
        self.declared.get(item)?.get(field)?;
        let principal = self
            .snapshot
            .stale
            .get(item)?
            .intersection(declared)
            .next()?;
        (!self.has_changed(item, field)).then(|| FieldChange {
            name: field.to_owned(),
            from: Some(format!("for the former {principal}")),
            to: Some("for the present one".to_owned()),
        })
    }
}

fn differences(kind: Kind, before: Option<&Fields>, goal: &Fields) -> Vec<FieldChange> {
    let names: BTreeSet<&String> = before
        .into_iter()
        .flat_map(Fields::keys)
        .chain(goal.keys())
        .collect();
    let differences = names.into_iter().filter_map(|name| {
        let (from, to) = (before.and_then(|it| it.get(name)), goal.get(name));
        let show = |value: &Value| kind.show(name, value);
        (from != to).then(|| FieldChange {
            name: name.clone(),
            from: from.map(show),
            to: to.map(show),
        })
    });
    differences.collect()
}

impl Plan {
    /// The plan, without secrets.
    pub fn report(&self) -> SetupReport {
        let shown = self.changes.iter().filter(|_| self.mistakes.is_empty());
        let changes = shown.clone().map(|change| SetupChange {
            action: change.action,
            item: change.item.to_string(),
            path: change.item.path(),
            fields: change.fields.clone(),
        });
        SetupReport {
            mistakes: self.mistakes.clone(),
            changes: changes.collect(),
            risks: Some(shown.flat_map(|it| it.risks.clone()).collect()),
            undeclared: self.undeclared.clone(),
            notes: self.notes.clone(),
            ..SetupReport::default()
        }
    }

    /// The accounts in which it creates a key or an identity, or widens the access of one.
    pub fn granting_accounts(&self) -> BTreeSet<&str> {
        let kinds = [Kind::Policy, Kind::Group, Kind::User, Kind::Key, Kind::Role];
        let changes = self
            .changes
            .iter()
            .filter(|it| kinds.contains(&it.item.kind));
        let grants = changes.filter(|it| it.action == SetupAction::Create || !it.risks.is_empty());
        grants.map(|it| it.item.account.as_str()).collect()
    }

    /// Drops the changes to whatever a follower gets from its leader. They would undo what was revoked there.
    pub fn leave_to_leader(&mut self, pair: &SiteOptions) {
        self.changes.retain(|Change { item, .. }| {
            let owner = self.bucket_owners.get(&item.name);
            match item.kind {
                Kind::KmsKey | Kind::Target | Kind::Remote | Kind::Tier => true,
                Kind::Bucket => {
                    pair.excludes(&item.name) || owner.is_some_and(|it| it == OPERATORS_ACCOUNT)
                }
                _ => item.account == OPERATORS_ACCOUNT,
            }
        });
    }

    /// Adds a mistake for each new link that [`People::check_link`] refuses. Old links need no directory.
    ///
    /// # Errors
    /// If the directory or the catalog could not be asked.
    pub async fn check_links(&mut self, people: &People) -> Result<(), SetupError> {
        for change in &self.changes {
            let old = BTreeSet::from_iter(references::names(&change.before, "links"));
            let new = &BTreeSet::from_iter(references::names(&change.goal, "links")) - &old;
            for link in new {
                let why = match people.check_link(&change.item.account, link).await {
                    Ok(()) => continue,
                    Err(SignInError::Denied(why)) => remark(&["links", link], why),
                    Err(SignInError::Identity(error)) => return Err(error.into()),
                    Err(why) => return Err(SetupError::refused(format!("{link}: {why}"))),
                };
                self.mistakes.push(change.item.locate(why));
            }
        }
        Ok(())
    }

    /// Drops the changes of the items whose fields these remarks are about. A key is still disabled or restricted, and a bucket
    /// still gets its other settings.
    pub fn withhold(&mut self, remarks: &[Remark]) {
        let items: BTreeSet<&[String]> = remarks
            .iter()
            .filter_map(|it| Some(it.path.split_last()?.1))
            .collect();
        self.changes.retain_mut(|it| match it.item.kind {
            _ if !items.contains(&it.item.path()[..]) => true,
            Kind::Bucket => it.keep_old_rules(),
            _ => it.keep_old_secret(),
        });
    }

    /// Drops the changes that an earlier run with these failures has made. What somebody has revoked since then stays revoked.
    pub fn keep_only(&mut self, failures: &[Remark]) {
        let failed: BTreeSet<&Vec<String>> = failures.iter().map(|it| &it.path).collect();
        self.changes.retain_mut(|change| {
            let path = change.item.path();
            if failed.contains(&path) {
                return true;
            }
            // A policy can be bound to a user or a role only once that exists.
            let rebinds = change.rebinds.iter().any(|it| failed.contains(it));
            for FieldChange { name, .. } in change.fields.clone() {
                let is_policy = matches!(name.as_str(), "policy" | "trust");
                let path = [&path[..], std::slice::from_ref(&name)].concat();
                if !(failed.contains(&path) || rebinds && is_policy) {
                    change.keep_old(&name);
                }
            }
            change.action == SetupAction::Update && !change.fields.is_empty()
        });
    }

    /// The rights that its changes would need one by one.
    pub fn rights(&self) -> Vec<Right> {
        let mut rights = Vec::new();
        for change in &self.changes {
            if change.action != SetupAction::Update {
                add_rights(&mut rights, change.item.rights());
            }
            if change.appoints_operator() {
                add_rights(&mut rights, &[Right::ManageOperators]);
            }
            for field in &change.fields {
                let needed: &[Right] = match field.name.as_str() {
                    "quota" | "rate_limit" => &[Right::SetLimits],
                    "feed" => &[Right::Maintain],
                    "snapshot_schedule" => &[Right::ManageSnapshots],
                    "replication" => &[Right::ManageReplication],
                    _ => change.item.rights(),
                };
                add_rights(&mut rights, needed);
            }
        }
        rights
    }
}
