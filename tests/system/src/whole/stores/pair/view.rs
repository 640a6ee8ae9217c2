//! All that a client can read of one site, as questions and their answers, and how two such views differ.

use super::ends::End;
use crate::clients::client::Answer;
use crate::clients::cluster::AccessKey;
use crate::clients::document::Element;
use crate::model::digest::md5_base64;
use crate::whole::objects::MAIN;
use crate::whole::stores::contents::{BucketClient, Entry};
use http::Method;
use ringfort_admin_api::identity::GetIdentities;
use ringfort_admin_api::message::GetKeys;
use std::collections::{BTreeMap, BTreeSet};

/// All but the replication rules, which name the other site.
const SETTINGS: [&str; 12] = [
    "acl",
    "cors",
    "encryption",
    "lifecycle",
    "notification",
    "object-lock",
    "ownershipControls",
    "policy",
    "publicAccessBlock",
    "tagging",
    "versioning",
    "website",
];

/// Clients encrypt the objects of this name with a key of their own (SSE-C).
pub(super) const CUSTOMER_ENCRYPTED: &str = "own-key";

/// The headers that a write or a read of this key needs.
pub(super) fn customer_key(key: &str) -> &'static [(&'static str, &'static str)] {
    match key {
        CUSTOMER_ENCRYPTED => &[
            ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
            (
                "x-amz-server-side-encryption-customer-key",
                "a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s=",
            ),
            (
                "x-amz-server-side-encryption-customer-key-md5",
                "mT2HRsMGJ5IX5C+0rreZ8Q==",
            ),
        ],
        _ => &[],
    }
}

/// A key, and a version's id.
pub(super) type VersionName = (String, String);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Question {
    Setting(&'static str),
    /// Users, groups and policies.
    Identities,
    /// An access key's record.
    Key(String),
    /// Whether an access key may list the bucket.
    Access(String),
    Version(VersionName, Aspect),
    /// What a key shows without a version id.
    Current(String),
    /// The order of a key's versions, as far as both views have them.
    Order(String),
}

/// One thing that can be read of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Aspect {
    /// Its date and kind in the listing.
    Listed,
    /// Its bytes, and every header that no other aspect has.
    Content,
    Tags,
    /// The mode, and then the date.
    Retention,
    Hold,
    Acl,
    Encryption,
    /// Its storage class, and the state of a restore.
    Place,
    /// When a rule will expire it.
    Expiry,
}

impl Aspect {
    /// `None`: the header describes the request or the link, not the version.
    fn of_header(name: &str) -> Option<Self> {
        Some(match name {
            "date" | "x-amz-request-id" | "x-amz-id-2" | "x-amz-replication-status" => return None,
            "x-amz-tagging-count" => Self::Tags,
            "x-amz-object-lock-mode" | "x-amz-object-lock-retain-until-date" => Self::Retention,
            "x-amz-object-lock-legal-hold" => Self::Hold,
            "x-amz-storage-class" | "x-amz-restore" | "x-ringfort-tier" => Self::Place,
            "x-amz-expiration" => Self::Expiry,
            _ if name.starts_with("x-amz-server-side-encryption") => Self::Encryption,
            _ => Self::Content,
        })
    }
}

#[derive(Default)]
pub(super) struct View {
    answers: BTreeMap<Question, String>,
    /// The ids of each key, oldest first.
    histories: BTreeMap<String, Vec<String>>,
    pub(super) retentions: BTreeMap<VersionName, Retention>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Retention {
    pub(super) is_compliance: bool,
    /// Such dates sort as text.
    pub(super) until: String,
}

impl Retention {
    /// From the answer to a GET or a HEAD.
    pub(super) fn of(object: &Answer) -> Option<Self> {
        Some(Self {
            is_compliance: object.header("x-amz-object-lock-mode")? == "COMPLIANCE",
            until: object
                .header("x-amz-object-lock-retain-until-date")?
                .to_owned(),
        })
    }

    /// Whether `other` is absent, shorter or weaker.
    pub(super) fn exceeds(&self, other: Option<&Self>) -> bool {
        other.is_none_or(|it| it.until < self.until || (self.is_compliance && !it.is_compliance))
    }
}

/// A question with two answers. An empty one stands for something that is absent.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Difference {
    pub(super) question: Question,
    pub(super) answers: [String; 2],
}

impl View {
    /// Reads the main bucket and the identities. `keys`: all that users have ever had. `unread`: versions that are only listed.
    pub(super) async fn read(
        end: &End,
        keys: &[AccessKey],
        unread: &BTreeSet<VersionName>,
    ) -> Result<Self, String> {
        let mut view = Self::of_bucket(end.main(), unread).await?;
        let request = || GetIdentities {
            account: "root".to_owned(),
        };
        let identities = end.admins.insist(request).await?;
        view.add(Question::Identities, &format!("{identities:?}"));
        for mut key in end.admins.insist(|| GetKeys {}).await?.keys {
            // Each site records the uses that it has served.
            (key.last_used_ms, key.unused_since_ms) = (None, None);
            view.add(Question::Key(key.access_key.clone()), &format!("{key:?}"));
        }
        for key in keys {
            let mut bucket = BucketClient::new(&end.clients.with_key(key.clone()), MAIN);
            let answer = bucket.read("", &[("max-keys", "1")]).await?;
            view.add(Question::Access(key.id.clone()), &outcome(&answer));
        }
        Ok(view)
    }

    /// Reads a bucket's settings and versions.
    pub(super) async fn of_bucket(
        mut bucket: BucketClient,
        unread: &BTreeSet<VersionName>,
    ) -> Result<Self, String> {
        let mut view = Self::default();
        for setting in SETTINGS {
            let answer = bucket.read("", &[(setting, "")]).await?;
            view.add(Question::Setting(setting), &document(&answer));
        }
        for (key, entries) in bucket.listing().await? {
            let current = bucket
                .ask(Method::HEAD, &key, &[], customer_key(&key), "")
                .await?;
            if current.status().is_success() {
                let id = current.header("x-amz-version-id").unwrap_or("null");
                view.add(Question::Current(key.clone()), id);
            }
            for entry in entries {
                view.read_version(&mut bucket, &key, entry, unread).await?;
            }
        }
        Ok(view)
    }

    /// Leaves out a version that goes while it is read.
    async fn read_version(
        &mut self,
        bucket: &mut BucketClient,
        key: &str,
        entry: Entry,
        unread: &BTreeSet<VersionName>,
    ) -> Result<(), String> {
        let (name, id) = (
            (key.to_owned(), entry.id.clone()),
            ("versionId", entry.id.as_str()),
        );
        let mut facts = vec![(Aspect::Listed, entry.modified.clone())];
        if entry.object.is_none() {
            facts.push((Aspect::Listed, "delete marker".to_owned()));
        } else if !unread.contains(&name) {
            let mut headers = vec![("x-amz-checksum-mode", "ENABLED")];
            headers.extend_from_slice(customer_key(key));
            let object = bucket.ask(Method::GET, key, &[id], &headers, "").await?;
            self.retentions
                .extend(Retention::of(&object).map(|it| (name.clone(), it)));
            if object.header("x-amz-tagging-count").is_some() {
                facts.push((
                    Aspect::Tags,
                    document(&bucket.read(key, &[("tagging", ""), id]).await?),
                ));
            }
            let acl = bucket.read(key, &[("acl", ""), id]).await?;
            if acl.status() == 404 {
                self.retentions.remove(&name);
                return Ok(());
            }
            facts.push((Aspect::Acl, document(&acl)));
            facts.push((Aspect::Content, outcome(&object)));
            facts.push((Aspect::Content, md5_base64(&object.body)));
            for header in object.head.headers.keys().map(http::HeaderName::as_str) {
                let line = format!("{header}: {}", object.header(header).unwrap_or_default());
                facts.extend(Aspect::of_header(header).map(|aspect| (aspect, line)));
            }
        }
        facts.sort();
        for (aspect, fact) in facts {
            self.add(Question::Version(name.clone(), aspect), &fact);
        }
        self.histories.entry(name.0).or_default().push(name.1);
        Ok(())
    }

    pub(super) fn add(&mut self, question: Question, fact: &str) {
        let answer = self.answers.entry(question).or_default();
        if !answer.is_empty() {
            answer.push_str("; ");
        }
        answer.push_str(fact);
    }

    pub(super) fn answer(&self, question: &Question) -> &str {
        self.answers.get(question).map_or("", String::as_str)
    }

    pub(super) fn history(&self, key: &str) -> &[String] {
        self.histories
            .get(key)
            .map(Vec::as_slice)
            .unwrap_or_default()
    }

    pub(super) fn newest(&self, key: &str) -> Option<VersionName> {
        Some((key.to_owned(), self.history(key).last()?.clone()))
    }

    pub(super) fn has(&self, (key, id): &VersionName) -> bool {
        self.history(key).contains(id)
    }

    /// A version that one view lacks is one difference, not one for each aspect.
    pub(super) fn diff(&self, other: &Self) -> Vec<Difference> {
        let mut questions: BTreeSet<_> = self.answers.keys().chain(other.answers.keys()).collect();
        questions.retain(|question| match question {
            Question::Version(name, aspect) => {
                *aspect == Aspect::Listed || self.has(name) && other.has(name)
            }
            _ => true,
        });
        let answered = questions.into_iter().map(|question| Difference {
            answers: [self, other].map(|view| view.answer(question).to_owned()),
            question: question.clone(),
        });
        let ordered = self.histories.keys().map(|key| Difference {
            answers: [(self, other), (other, self)].map(|(view, rival)| {
                let mut shared = view.history(key).to_vec();
                shared.retain(|id| rival.history(key).contains(id));
                shared.join(" ")
            }),
            question: Question::Order(key.clone()),
        });
        answered
            .chain(ordered)
            .filter(|it| it.answers[0] != it.answers[1])
            .collect()
    }
}

pub(super) fn document(answer: &Answer) -> String {
    match Element::parse(&answer.body) {
        _ if !answer.status().is_success() => outcome(answer),
        Ok(root) => canonical(root),
        Err(_) => String::from_utf8_lossy(&answer.body).into_owned(),
    }
}

/// As SDKs read XML: only elements of one name have an order.
fn canonical(mut element: Element) -> String {
    element.children.retain(|it| it.name != "ResponseMetadata");
    element.children.sort_by(|a, b| a.name.cmp(&b.name));
    let children: String = element.children.into_iter().map(canonical).collect();
    format!("{}({}{children})", element.name, element.text)
}

pub(super) fn outcome(answer: &Answer) -> String {
    format!("{} {}", answer.status().as_u16(), answer.code())
}

#[cfg(test)]
impl View {
    /// One key with these ids, oldest first.
    pub(super) fn of_key(key: &str, ids: &[&str]) -> Self {
        let mut view = Self::default();
        for id in ids {
            let name = (key.to_owned(), (*id).to_owned());
            view.add(
                Question::Version(name.clone(), Aspect::Listed),
                "2027-01-01",
            );
            view.add(Question::Version(name.clone(), Aspect::Content), id);
            view.answers
                .insert(Question::Current(name.0.clone()), name.1.clone());
            view.histories.entry(name.0).or_default().push(name.1);
        }
        view
    }
}

/// The follower's markers that `replication unsent` neither lists nor discards: each hides an erased object, of a key that the
/// leader lacks altogether.
pub(super) async fn markers_that_stay(
    [mut leader, mut follower]: [BucketClient; 2],
    is_erased: impl Fn(&VersionName) -> bool,
) -> Result<Vec<Question>, String> {
    let (here, mut markers) = (leader.listing().await?, Vec::new());
    for (key, entries) in follower.listing().await? {
        for (hidden, marker) in entries.iter().zip(entries.iter().skip(1)) {
            let hides_object = hidden.object.is_some() && marker.object.is_none();
            if hides_object
                && !here.contains_key(&key)
                && is_erased(&(key.clone(), hidden.id.clone()))
            {
                markers.push(Question::Version(
                    (key.clone(), marker.id.clone()),
                    Aspect::Listed,
                ));
            }
        }
    }
    Ok(markers)
}
