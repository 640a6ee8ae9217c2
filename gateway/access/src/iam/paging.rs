//! Pagination with `MaxItems` and `Marker`.

use crate::query_api::{QueryError, QueryParameters, QueryRequest, Reply};
use ringfort_catalog::{Identity, IdentityKind};

const ITEMS_MAX: u64 = 1000;
const ITEMS: u64 = 100;

/// A page of a list, and where the next one begins.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Page<T> {
    pub(super) items: Vec<T>,
    pub(super) marker: Option<String>,
}

/// The page that a form asks for, with the items sorted by name.
///
/// # Errors
/// `ValidationError`.
pub(super) fn page<T>(
    form: &QueryParameters,
    mut items: Vec<T>,
    name: impl Fn(&T) -> &str,
) -> Result<Page<T>, QueryError> {
    let (length, after) = bounds(form)?;
    items.sort_by(|a, b| name(a).cmp(name(b)));
    items.retain(|item| name(item) > after.as_str());
    Ok(first_page(items, length, name))
}

/// The page that a call asks for, of the account's users, groups or roles that match. They are sorted by name.
pub(super) async fn identity_page(
    call: &QueryRequest,
    kind: IdentityKind,
    matches: impl Fn(&Identity) -> bool + Sync,
) -> Result<Page<Identity>, QueryError> {
    let (length, after) = bounds(&call.form)?;
    let prefix = call.form.get("PathPrefix").unwrap_or("/");
    let is_shown = |it: &Identity| it.path.starts_with(prefix) && matches(it);
    let (catalog, account) = (call.service.catalog(), &super::access::signer(call)?.owner);
    let found = catalog.identities_after(account, kind, &after, length + 1, &is_shown);
    Ok(first_page(found.await?, length, |it| &it.name))
}

/// The length of the page that a form asks for, and the name after which it begins.
fn bounds(form: &QueryParameters) -> Result<(usize, String), QueryError> {
    let items_max = form.number("MaxItems")?.unwrap_or(ITEMS);
    if !(1..=ITEMS_MAX).contains(&items_max) {
        let why = format!("MaxItems must be a number from 1 to {ITEMS_MAX}");
        return Err(QueryError::invalid(why));
    }
    let after = hex::decode(form.get("Marker").unwrap_or("")).ok();
    let after = after.and_then(|it| String::from_utf8(it).ok());
    let after = after.ok_or_else(|| QueryError::invalid("Invalid Marker"))?;
    Ok((usize::try_from(items_max).unwrap_or(usize::MAX), after))
}

fn first_page<T>(mut items: Vec<T>, length: usize, name: impl Fn(&T) -> &str) -> Page<T> {
    let is_truncated = items.len() > length;
    items.truncate(length);
    let last = items.last().filter(|_| is_truncated);
    let marker = last.map(|item| hex::encode(name(item)));
    Page { items, marker }
}

/// The reply for a list of things that Ringfort does not have.
pub(super) fn empty_page(name: &str) -> Reply {
    let mut reply = Reply::default();
    reply.list(name, [(); 0], |_, ()| {});
    reply.text("IsTruncated", "false");
    reply
}

impl<T> Page<T> {
    /// A reply that holds only this page.
    pub(super) fn into_reply(self, name: &str, write: impl Fn(&mut Reply, T)) -> Reply {
        let mut reply = Reply::default();
        self.write(&mut reply, name, write);
        reply
    }

    /// Writes the page.
    pub(super) fn write(self, reply: &mut Reply, name: &str, write: impl Fn(&mut Reply, T)) {
        let is_truncated = self.marker.is_some().to_string();
        reply.list(name, self.items, write);
        reply.text("IsTruncated", &is_truncated);
        reply.optional("Marker", self.marker.as_deref());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn pages_follow_one_another_to_the_end() {
        let all = ["c", "a", "B", "d", "ä"];
        let (mut seen, mut marker) = (Vec::new(), String::new());
        loop {
            let form = QueryParameters::parse(format!("MaxItems=2{marker}").as_bytes()).unwrap();
            let page = page(&form, all.to_vec(), |it| it).unwrap();
            seen.extend(page.items);
            match page.marker {
                Some(next) => marker = format!("&Marker={next}"),
                None => break,
            }
        }
        assert_eq!(seen, ["B", "a", "c", "d", "ä"]);
        for wrong in ["MaxItems=0", "MaxItems=1001", "MaxItems=x", "Marker=x"] {
            let form = QueryParameters::parse(wrong.as_bytes()).unwrap();
            assert!(page(&form, all.to_vec(), |it| it).is_err(), "{wrong}");
        }
    }
}
