//! Looks for every sign that a person is in a group, without the configured filter and base DNs. What it finds gives only denials.

use crate::filter::{groups_named_like, listing, named_like, readable};
use crate::ldap::{LdapDirectory, NOBODY};
use crate::record::{Record, is_below, with_ancestors};
use crate::server::{EVERY_ENTRY, NO_ATTRIBUTES};
use crate::{DirectoryError, Entry};
use ringfort_catalog::dn_key;
use std::collections::BTreeSet;

const MEMBER_OF: &str = "memberOf";
/// The attributes with which a person's entry names groups.
const OWN_GROUPS: [&str; 5] = [
    MEMBER_OF,
    "tokenGroups",
    "primaryGroupID",
    "objectSid",
    "gidNumber",
];
/// Fewer than the usual size limit of a search.
const NAMES_AT_ONCE: usize = 200;

impl LdapDirectory {
    /// See [`crate::Directory::listing`]. It walks up from the person, and the server compares the members. So neither the number
    /// nor the size of the groups adds a search, unless the server hides the top of the directory.
    pub(crate) async fn possible_groups(
        &self,
        person: &Entry,
        groups: &[String],
        was_member: bool,
    ) -> Result<Vec<String>, DirectoryError> {
        let mut tops = self.tops(groups).await?;
        let whole = Vec::from_iter(self.server.root().texts("namingContexts").map(String::from));
        if self.counts_nested() && !whole.iter().any(|it| is_below(it, &tops)) {
            // A group in between may lie in a branch that no search from these tops would reach.
            let inner = self.with_inner_groups(groups).await?.into_iter();
            let all = Vec::from_iter(inner.map(|it| it.dn).chain(groups.to_vec()));
            tops = self.tops(&all).await?;
        }
        let mut known = self.own_groups(person, groups, &tops).await?;
        let mut members = vec![person.dn.clone()];
        if !was_member && !self.counts_nested() {
            // The configured filter may exist to keep the person's other groups below the server's limit.
            let lists = listing(&person.login, &members);
            let filter = format!("(&{lists}{})", named_like(groups));
            let found = self.search(&tops, &filter, NO_ATTRIBUTES).await?;
            return Ok(found.into_iter().map(|it| it.dn).chain(known).collect());
        }

        // If the configured search has found every group, the first round finds no new one.
        known.extend(person.groups.clone());
        members.extend(known.clone());
        let mut former = groups.iter().filter(|_| was_member);
        while !members.is_empty() {
            let filter = listing(&person.login, &members);
            let found = self.search(&tops, &filter, &[MEMBER_OF]).await?;
            let outer = found.iter().flat_map(|it| it.texts(MEMBER_OF));
            members = Vec::from_iter(outer.map(String::from));
            members.extend(found.into_iter().map(|it| it.dn));
            members.retain(|dn| known.insert(dn.clone()));
            // A former group that seems gone, but that another group still lists, may only be hidden.
            while members.is_empty()
                && let Some(group) = former.next()
            {
                if known.contains(group) || self.server.shows(group).await? {
                    continue;
                }
                let lists = listing(NOBODY, std::slice::from_ref(group));
                if !self.search(&tops, &lists, NO_ATTRIBUTES).await?.is_empty() {
                    known.insert(group.clone());
                    members.push(group.clone());
                }
            }
        }
        Ok(Vec::from_iter(known))
    }

    /// The groups that the person's own entry names. These may hide their members, or not list the person at all.
    async fn own_groups(
        &self,
        person: &Entry,
        groups: &[String],
        tops: &[String],
    ) -> Result<BTreeSet<String>, DirectoryError> {
        let entry = self.read(&person.dn, EVERY_ENTRY, &OWN_GROUPS).await?;
        let entry = entry.unwrap_or_default();
        let mut own = BTreeSet::from_iter(entry.texts(MEMBER_OF).map(String::from));
        let mut clauses = entry.numbered_groups();
        let is_silent = own.is_empty() && entry.values("tokenGroups").next().is_none();
        if is_silent && self.server.root().is_active_directory() {
            // There, only the person's entry can tell an empty group from one that hides its members.
            clauses += &format!("(&{}(!(member=*)))", groups_named_like(groups));
        }
        if !clauses.is_empty() {
            let filter = format!("(|{clauses})");
            let found = self.search(tops, &filter, NO_ATTRIBUTES).await?;
            own.extend(found.into_iter().map(|it| it.dn));
        }
        Ok(own)
    }

    /// See [`crate::Directory::shows_members`].
    pub(crate) async fn has_readable_members(&self, group: &str) -> Result<bool, DirectoryError> {
        let records = self.with_inner_groups(&[group.to_owned()]).await?;
        for record in &records {
            let attributes = record.member_attributes();
            let name = named_like(std::slice::from_ref(&record.dn));
            let filter = format!("(&{name}{})", readable(&attributes));
            if attributes.is_empty() || !self.matches(&record.dn, &filter).await? {
                return Ok(false);
            }
        }
        Ok(!records.is_empty())
    }

    /// The entries of these groups, and of the nested groups in them if those count. Active Directory is spared that: it shows all
    /// nested groups in the person's entry.
    async fn with_inner_groups(&self, groups: &[String]) -> Result<Vec<Record>, DirectoryError> {
        let attributes = match self.counts_nested() && !self.server.root().is_active_directory() {
            true => &["objectClass", "member", "uniqueMember"][..],
            false => &["objectClass"],
        };
        let mut found = Vec::new();
        for group in groups {
            found.extend(self.read(group, EVERY_ENTRY, attributes).await?);
        }
        let mut seen = BTreeSet::from_iter(groups.iter().filter_map(|it| dn_key(it)));
        let mut next = 0;
        while let Some(group) = found.get(next) {
            let members = group.texts("member").chain(group.texts("uniqueMember"));
            // A group is named by its `cn`, and most people are not.
            let mut inner = Vec::from_iter(members.filter_map(dn_key));
            inner.retain(|key| key.starts_with("cn=") && seen.insert(key.clone()));
            for dns in inner.chunks(NAMES_AT_ONCE) {
                let (tops, filter) = (self.tops(dns).await?, groups_named_like(dns));
                let mut records = self.search(&tops, &filter, attributes).await?;
                records.retain(|it| dn_key(&it.dn).is_some_and(|key| dns.contains(&key)));
                found.extend(records);
            }
            next += 1;
        }
        Ok(found)
    }

    fn counts_nested(&self) -> bool {
        self.groups.iter().any(|it| it.filter.counts_nested())
    }

    /// The highest entries that Ringfort may read above these groups and above their configured bases. Usually, that is one entry:
    /// the top of the directory.
    async fn tops(&self, groups: &[String]) -> Result<Vec<String>, DirectoryError> {
        let bases = self.groups.iter().flat_map(|it| &it.bases);
        let mut candidates = Vec::from_iter(bases.chain(groups).flat_map(|it| with_ancestors(it)));
        candidates.sort_by_cached_key(|dn| dn_key(dn).map(|key| (key.len(), key)));
        candidates.dedup_by_key(|dn| dn_key(dn));
        let mut tops = Vec::new();
        for dn in candidates {
            if !is_below(dn, &tops) && self.server.shows(dn).await? {
                tops.push(dn.to_owned());
            }
        }
        Ok(tops)
    }
}
