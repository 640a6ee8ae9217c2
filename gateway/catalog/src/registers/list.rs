//! Lists the registers that hold a record, in the byte order of their names.

use super::Registers;
use crate::error::CatalogError;
use ringfort_coordinator::{AfterVersion, ListPage, ListQuery, Listed, VersionQuery};
use ringfort_ring::ballot::Ballot;
use ringfort_wire::message::{After, ListWhat};
use ringfort_wire::task::boxed;

const NAMES_A_PAGE: usize = 1000;

impl Registers {
    /// The next entries. It goes on past any number of tombstones: the page is empty only if no name follows.
    #[boxed]
    pub(crate) async fn page(
        &self,
        prefix: &str,
        after: After,
        delimiter: Option<&str>,
        limit: usize,
    ) -> Result<ListPage, CatalogError> {
        let mut query = ListQuery {
            prefix: prefix.to_owned(),
            after,
            delimiter: delimiter.map(str::to_owned),
            limit,
            what: ListWhat::Objects,
        };
        loop {
            let mut page = self.coordinator.list_in_pieces(self.bucket, &query).await?;
            match page.next.take() {
                Some(next) if page.entries.is_empty() => query.after = next,
                _ => return Ok(page),
            }
        }
    }

    /// The next names with a prefix, and whether more may follow.
    pub(crate) async fn names(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<String>, bool), CatalogError> {
        let after = after.map_or(After::Start, |name| After::Key(name.to_owned()));
        let page = self.page(prefix, after, None, limit).await?;
        let names = page.entries.iter().map(|it| it.name().to_owned());
        Ok((names.collect(), page.is_truncated))
    }

    /// All names with a prefix.
    pub(crate) async fn all_names(&self, prefix: &str) -> Result<Vec<String>, CatalogError> {
        self.all_pages(prefix, None).await
    }

    /// All names with a prefix, without it.
    #[boxed]
    pub async fn names_below(&self, prefix: &str) -> Result<Vec<String>, CatalogError> {
        let names = self.all_names(prefix).await?;
        let below = names.iter().filter_map(|it| it.strip_prefix(prefix));
        Ok(below.map(str::to_owned).collect())
    }

    /// The distinct parts of names between `prefix` and the next slash.
    pub(crate) async fn folders(&self, prefix: &str) -> Result<Vec<String>, CatalogError> {
        let names = self.all_pages(prefix, Some("/")).await?;
        let below = names.iter().filter_map(|it| it.strip_prefix(prefix));
        let folders = below.filter_map(|it| it.strip_suffix('/'));
        Ok(folders.map(str::to_owned).collect())
    }

    #[boxed]
    async fn all_pages(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
    ) -> Result<Vec<String>, CatalogError> {
        let (mut names, mut after) = (Vec::new(), After::Start);
        loop {
            let page = self.page(prefix, after, delimiter, NAMES_A_PAGE).await?;
            names.extend(page.entries.iter().map(|it| it.name().to_owned()));
            after = match page.entries.last().filter(|_| page.is_truncated) {
                Some(Listed::Prefix(folder)) => After::Prefix(folder.clone()),
                Some(last) => After::Key(last.name().to_owned()),
                None => return Ok(names),
            };
        }
    }

    /// The names of all registers with this prefix, each with the ballot that wrote its record.
    #[boxed]
    pub(crate) async fn all_versions(
        &self,
        prefix: &str,
    ) -> Result<Vec<(String, Ballot)>, CatalogError> {
        self.versions(prefix, After::Start, usize::MAX).await
    }

    /// Some of [`Registers::all_versions`]. Returns fewer than `wanted` only if no more follow.
    pub(super) async fn versions(
        &self,
        prefix: &str,
        after: After,
        wanted: usize,
    ) -> Result<Vec<(String, Ballot)>, CatalogError> {
        let mut query = VersionQuery {
            prefix: prefix.to_owned(),
            after: AfterVersion::Key(after),
            delimiter: None,
            limit: wanted.min(NAMES_A_PAGE),
        };
        let mut all = Vec::new();
        loop {
            let mut page = self.coordinator.list_versions(self.bucket, &query).await?;
            all.extend(page.take_versions().map(|it| (it.key, it.version.id)));
            match page.next.filter(|_| all.len() < wanted) {
                Some((name, _)) => {
                    query.after = AfterVersion::Key(After::Prefix(format!("{name}\0")))
                }
                None => return Ok(all),
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use crate::Catalog;
    use crate::testing::{OneNode, layout};
    use ringfort_coordinator::{Coordinator, CoordinatorOptions};
    use ringfort_ring::id::NodeId;
    use ringfort_ring::level::Level;
    use ringfort_types::id::Payload;
    use ringfort_wire::environment::Environment;
    use ringfort_wire::error::CallError;
    use ringfort_wire::message::{After, ListEntry, ListReply, Request, Response};
    use ringfort_wire::transport::{BoxFuture, Lane, Transport};
    use std::sync::Arc;
    use std::time::Duration;

    /// Examines one row for each request.
    struct RowByRow(OneNode);

    impl Transport for RowByRow {
        fn send(
            &self,
            node: NodeId,
            lane: Lane,
            request: Request,
            payload: Payload,
            timeout: Duration,
        ) -> BoxFuture<Result<(Response, Payload), CallError>> {
            let answer = self.0.send(node, lane, request, payload, timeout);
            Box::pin(async move {
                let (mut response, payload) = answer.await?;
                if let Response::List(ListReply::Page {
                    entries,
                    examined_to,
                }) = &mut response
                    && let [ListEntry::Row { key, .. }, _, ..] = entries.as_slice()
                {
                    *examined_to = Some(After::Key(key.as_str().to_owned()));
                    entries.truncate(1);
                }
                Ok((response, payload))
            })
        }
    }

    /// A queue that has been worked through begins with more tombstones than one listing passes in its time.
    #[tokio::test(start_paused = true)]
    async fn a_listing_goes_on_past_tombstones() {
        let node = OneNode::default();
        let writer = node.catalog();
        for number in 0..9_u8 {
            let name = format!("task/{number}");
            let mut register = writer.ledger_register::<u8>(name).await.unwrap();
            assert!(register.set(number).await.unwrap());
            assert!([3, 6].contains(&number) || register.remove().await.unwrap());
        }
        let options = CoordinatorOptions {
            operation_timeout: Duration::ZERO,
            ..CoordinatorOptions::default()
        };
        let (_, known) = tokio::sync::watch::channel(Some(Arc::new(layout(Level::NEWEST))));
        let hurried = Coordinator::new(Arc::new(RowByRow(node)), known, Environment::os(), options);
        let catalog = Catalog::new(Arc::new(hurried), "us-east-1");
        let page = async |after| catalog.ledger_names("task/", after, 10).await.unwrap();
        assert_eq!(page(None).await, (vec!["task/3".to_owned()], true));
        assert_eq!(page(Some("task/3")).await.0, ["task/6"]);
        assert_eq!(page(Some("task/6")).await, (Vec::new(), false));
    }
}
