//! What two paired sites say to each other.
//!
//! ```text
//! POST /_ringfort/site    seal(secret, "request", postcard(Request))
//! 200                     seal(secret, "answer" | BLAKE3(the request's body), postcard(Answer))
//! ```
//!
//! The seal hides and authenticates both, also over plain HTTP, and ties an answer to its request. The request is signed with the
//! site's access key too, so that nobody else can make a gateway read a large body. These layouts never change.

use crate::fitness::Settings;
use crate::inventory::{Inventory, Item};
use crate::plan::holds_rights;
use crate::record::{Ledger, Pair, Report, Standing};
use crate::{SiteError, Sites};
use ringfort_admin_api::replication::RemoteDefinition;
use ringfort_admin_api::site::{SiteDifference, SiteOptions};
use ringfort_catalog::{SITE_KEY_ID, site_key_secret};
use ringfort_kms::SecretKey;
use ringfort_remote::{RemoteError, RemoteStore};
use ringfort_types::extensions::encode;
use ringfort_wire::cause::FailureCause::SiteTooOld;
use ringfort_wire::environment::Environment;
use ringfort_wire::task::boxed;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Where a site takes its peer's requests, on the S3 port. No bucket can have this name.
pub const PATH: &str = "/_ringfort/site";
/// The longest request.
pub const MESSAGE_BYTES_MAX: usize = 48 << 20;
const REQUEST: &[u8] = b"request";
/// A site at feature level 6 or higher answers a greeting with an outcome that wants this item.
pub(crate) const PEOPLE: &str = "people and linked groups";
/// An empty item of this name asks the follower to undo its changes to settings. Followed by an item's name, it asks that for
/// this item. Neither is in an inventory.
pub(crate) const OVERWRITE: &str = "overwrite/";
/// An item with the leader's recorded settings, in JSON. It is in no inventory.
pub(crate) const PROTECTIONS: &str = "protections";

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) standing: Standing,
    pub(crate) purpose: Purpose,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Asks for the receiver's standing.
    Greet,
    Offer(Box<Offer>),
    /// The sender has stopped leading, and asks the receiver to lead, if that still has this revision.
    HandOver(u64),
    /// A greeting that fails, and changes nothing, unless the receiver has a schedule of snapshots. A new follower sets one.
    GreetIfScheduled,
    /// The settings of the sender's gateways. The outcome lists why the receiver is unfit to take over from them.
    Inspect(Vec<Settings>),
}

/// The leader's items.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Offer {
    /// The follower's revision, as the leader had learned it before it read any item. Accepting an offer raises that revision. So
    /// each accepted offer was read after the one before it.
    pub(crate) ticket: u64,
    pub(crate) options: SiteOptions,
    /// Only leaders of 0.6.0 set it, because followers of that release then undo revocations too. See [`OVERWRITE`].
    pub(crate) overwrites: bool,
    pub(crate) inventory: Inventory,
    /// The contents of some entries.
    pub(crate) items: BTreeMap<String, Item>,
    /// What earlier offers of this comparison could not settle.
    pub(crate) refused: Vec<SiteDifference>,
    /// The leader's ledger from when it followed, if the follower's is older.
    pub(crate) ledger: Option<Ledger>,
}

impl Offer {
    /// Whether an operator has asked to undo the follower's change to this item. Rights must be named.
    pub(crate) fn undoes(&self, item: &str) -> bool {
        let is_asked = |name: &str| self.items.contains_key(&format!("{OVERWRITE}{name}"));
        is_asked(item) || !holds_rights(item) && (self.overwrites || is_asked(""))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Answer {
    /// With an outcome if an offer was accepted, or to want [`PEOPLE`].
    Done(Standing, Option<Box<Outcome>>),
    Failed(String),
}

/// What a follower has made of an offer.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// Present once nothing is left to do.
    pub(crate) report: Option<Report>,
    /// The items that the next offer should contain, the most urgent first.
    pub(crate) wanted: Vec<String>,
    /// What this offer could not settle. With a report: the differences that it omits.
    pub(crate) refused: Vec<SiteDifference>,
    /// The buckets that are new there, and so need a full copy.
    pub(crate) created: Vec<String>,
}

#[cfg(test)]
ringfort_pins::pin!("site-messages", types: [Request, Answer]);

pub(crate) fn open_request(secret: &SecretKey, body: &[u8]) -> Option<Request> {
    open(secret, REQUEST, body)
}

pub(crate) fn seal_answer(
    secret: &SecretKey,
    request: &[u8],
    answer: &Answer,
    environment: &Environment,
) -> Vec<u8> {
    secret.seal(&answer_context(request), &encode(answer), environment)
}

fn answer_context(request: &[u8]) -> Vec<u8> {
    [&b"answer"[..], &blake3::hash(request).as_bytes()[..]].concat()
}

fn open<T: DeserializeOwned>(secret: &SecretKey, context: &[u8], sealed: &[u8]) -> Option<T> {
    postcard::from_bytes(&secret.open(context, sealed)?).ok()
}

/// The remote through which links reach the other site.
pub(crate) fn remote_of(secret: &SecretKey, options: &SiteOptions) -> RemoteDefinition {
    RemoteDefinition {
        endpoint: options.peer_url.clone(),
        region: None,
        access_key: SITE_KEY_ID.to_owned(),
        secret_key: site_key_secret(secret),
        ca_pem: options.ca_pem.clone(),
        bandwidth: options.bandwidth,
        allows_version_deletes: options.version_deletes,
    }
}

/// A client for the other site.
pub(crate) struct Peer<'a> {
    store: RemoteStore,
    secret: &'a SecretKey,
    environment: &'a Environment,
}

impl Sites {
    pub(crate) fn peer<'a>(&'a self, pair: &'a Pair) -> Result<Peer<'a>, SiteError> {
        let remote = remote_of(&pair.secret, &pair.pairing.options);
        Ok(Peer {
            store: self.replicator.connect(&remote)?,
            secret: &pair.secret,
            environment: self.environment(),
        })
    }
}

impl Peer<'_> {
    #[boxed]
    pub(crate) async fn call(
        &self,
        standing: Standing,
        purpose: Purpose,
    ) -> Result<(Standing, Option<Box<Outcome>>), SiteError> {
        let is_greeting = matches!(purpose, Purpose::Greet);
        let unread = matches!(purpose, Purpose::Inspect(_)).then(|| standing.clone());
        let wants_people = |it: &Outcome| it.wanted.iter().any(|it| it == PEOPLE);
        let request = encode(&Request { standing, purpose });
        let body = self.secret.seal(REQUEST, &request, self.environment);
        let context = answer_context(&body);
        let why = match self.store.post_document(PATH, body).await {
            Ok(answer) => match open(self.secret, &context, &answer) {
                Some(Answer::Done(_, outcome))
                    if is_greeting && !outcome.as_deref().is_some_and(wants_people) =>
                {
                    SiteTooOld.to_string()
                }
                Some(Answer::Done(standing, outcome)) => return Ok((standing, outcome)),
                Some(Answer::Failed(why)) => format!("the other site says: {why}"),
                None => "the answer is not from the paired site: check its address".to_owned(),
            },
            // Release 0.6.0 cannot decode an inspection, so it has no outcome.
            Err(RemoteError::Refused { status: 403, .. }) if let Some(own) = unread => {
                return Ok((own, None));
            }
            Err(
                error @ RemoteError::Refused {
                    status: 400..=404, ..
                },
            ) => format!(
                "the other site does not know this pairing: it was rebuilt, has left the pair, or is no Ringfort at feature level 6 or higher ({error})"
            ),
            Err(error) => error.to_string(),
        };
        Err(SiteError::Peer(why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_opens_only_for_its_request_and_is_no_request() {
        let (secret, other) = (SecretKey::new([1; 32]), SecretKey::new([2; 32]));
        let answer = Answer::Failed("in the clear".to_owned());
        let sealed = seal_answer(&secret, b"one", &answer, &Environment::os());
        let opens = |secret: &SecretKey, request: &[u8]| {
            open::<Answer>(secret, &answer_context(request), &sealed).is_some()
        };
        assert!(opens(&secret, b"one") && !opens(&secret, b"two") && !opens(&other, b"one"));
        assert!(open_request(&secret, &sealed).is_none());
        assert!(!sealed.windows(5).any(|it| it == b"clear"));
    }
}
