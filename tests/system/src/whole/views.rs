//! Checks that `ringfort export` and `ringfort find` show a cluster at rest as it is.

use super::admin::Admins;
use super::exemption::Exemption;
use super::objects::MAIN;
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::Report;
use crate::clients::client::{Client, Request};
use crate::clients::document::Element;
use http::Method;
use ringfort_admin_api::search::{PostSearch, SearchRequest};
use ringfort_admin_api::setup::{ApplySetup, ExportQuery, GetSetup, PostSetup};
use std::time::Duration;

pub(super) struct Views;

impl Part for Views {
    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let admins = Admins::of(run.cluster);
            report.check(Promise::ExportMatches, check_export(&admins).await);
            report.check(Promise::SearchMatches, check_search(run, &admins).await);
            Ok(())
        })
    }
}

async fn check_export(admins: &Admins) -> Result<(), String> {
    let query = ExportQuery {
        secrets: None,
        operator: Some(true),
    };
    let body = ApplySetup {
        setup: admins.call(GetSetup { query }).await?.setup,
        prune: false,
        dry_run: true,
        agreed: None,
    };
    let plan = admins.call(PostSetup { body }).await?;
    let is_empty = plan.mistakes.is_empty() && plan.changes.is_empty();
    is_empty.then_some(()).ok_or_else(|| format!("{plan:?}"))
}

async fn check_search(run: Run<'_>, admins: &Admins) -> Result<(), String> {
    let (listed, mut found) = (list(run).await?, Vec::new());
    let mut request = SearchRequest {
        keys_max: Some(2),
        ..SearchRequest::default()
    };
    loop {
        let (name, body) = (MAIN.to_owned(), request.clone());
        let page = admins.call(PostSearch { name, body }).await?;
        found.extend(page.objects.into_iter().map(|it| it.key));
        request.after = page.next;
        if request.after.is_none() {
            break;
        }
    }
    if found == listed || list(run).await? != listed && Exemption::ChangedDuringSearch.excuses() {
        return Ok(());
    }
    Err(format!("found {found:?}, but listed {listed:?}"))
}

async fn list(run: Run<'_>) -> Result<Vec<String>, String> {
    let mut client = Client::new(run.clients, Duration::from_secs(30));
    let (path, mut page, mut keys) = (format!("/{MAIN}"), Element::default(), Vec::new());
    while page.text_of("IsTruncated") != "false" {
        let token = page.text_of("NextContinuationToken");
        let mut query = vec![("list-type", "2"), ("continuation-token", token)];
        query.retain(|(_, value)| !value.is_empty());
        let request = Request {
            query: &query,
            ..Request::new(Method::GET, &path)
        };
        let answer = client.insist(request).await?;
        page = Element::parse(&answer.body)?;
        let rows = page.children.iter().filter_map(|row| row.child("Key"));
        keys.extend(rows.map(|key| key.text.clone()));
    }
    Ok(keys)
}
