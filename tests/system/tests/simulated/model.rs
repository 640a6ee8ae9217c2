//! The model of what S3 owes, beside a whole cluster of the real code in this process: every answer is compared.
//!
//! With `RINGFORT_MODEL_SEED=S RINGFORT_MODEL_SEQUENCES=1` a test runs the sequence of one seed again.

#![allow(clippy::unwrap_used, reason = "test code")]

use ringfort_catalog::Compression;
use ringfort_tests::clients::client::Client;
use ringfort_tests::clients::cluster::Cluster as Clients;
use ringfort_tests::model::condition::{ReadCondition, Tag, WriteCondition};
use ringfort_tests::model::digest::{Algorithm, Kind, Promise};
use ringfort_tests::model::drive::compare;
use ringfort_tests::model::labels::Labels;
use ringfort_tests::model::many::{self, Compared, Sequences};
use ringfort_tests::model::operation::{
    At, Content, Directive, Listing, Operation, Shown, ShownParts, Version,
};
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use std::io::Write as _;
use std::time::Duration;
use tokio::time::sleep;

#[test]
fn a_whole_cluster_answers_what_s3_owes() {
    check(60, false, false);
}

/// Few: bodies of 5 MiB are more than a thousand chunks here.
#[test]
fn it_does_where_uploads_have_several_parts() {
    check(2, true, false);
}

/// The setting stays on. Changing it again and again would fail some writes with 503, which this model does not allow.
#[test]
fn it_does_where_buckets_compress() {
    check(20, false, true);
}

#[test]
fn it_does_where_several_parts_are_compressed() {
    check(2, true, true);
}

fn check(count: u64, has_large: bool, compresses: bool) {
    let told = |name: &str| Some(std::env::var(name).ok()?.parse::<u64>().unwrap());
    let since = std::time::UNIX_EPOCH.elapsed().unwrap();
    let wanted = Sequences {
        first_seed: told("RINGFORT_MODEL_SEED").unwrap_or(since.as_secs() * 1_000),
        count: told("RINGFORT_MODEL_SEQUENCES").unwrap_or(count),
        operations: 60,
        has_large,
        clients: 8,
        differences_max: 3,
    };
    on_cluster(wanted.first_seed, async move |cluster| {
        let clients = cluster.clients(wanted.first_seed);
        let compared = match compresses {
            true => run_compressed(&cluster, &clients, wanted).await,
            false => many::run(&clients, wanted).await,
        };
        // Past the capture of the tests' output: the figures belong in the report of a run that passes.
        let figures = format!(
            "model of S3, seeds from {}: {compared}\n",
            wanted.first_seed
        );
        std::io::stderr().write_all(figures.as_bytes()).unwrap();
        let differences = compared.differences.join("\n");
        assert!(differences.is_empty(), "{differences}");
    });
}

async fn run_compressed(cluster: &Cluster, clients: &Clients, wanted: Sequences) -> Compared {
    let gateway = cluster.gateways.running(0).unwrap();
    let catalog = gateway.catalog();
    let set = catalog.set_default_compression("test", Compression::On);
    set.await.unwrap();

    let mut has_saved = false;
    let watching = async {
        while !has_saved {
            sleep(Duration::from_millis(10)).await;
            let buckets = catalog.list_recorded_buckets().await.unwrap();
            let references = Vec::from_iter(buckets.iter().map(|it| it.reference));
            let saved = catalog.coordinator().saved_bytes(&references).await;
            has_saved = saved.into_iter().flatten().any(|it| it > 0);
        }
        std::future::pending().await
    };
    let compared = tokio::select! {
        biased;
        compared = many::run(clients, wanted) => compared,
        never = watching => never,
    };
    // Two sequences may well write nothing that shrinks.
    assert!(has_saved || wanted.count < 20, "nothing was compressed");
    compared
}

/// Operations go to the two gateways in turn.
#[test]
fn what_once_differed_does_no_more() {
    on_cluster(1, async |cluster| {
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, Duration::from_secs(30));
        for (at, operations) in once_differed().iter().enumerate() {
            let compared = compare(&mut client, &format!("once-{at}"), operations).await;
            assert_eq!(compared, Ok(()), "{operations:#?}");
        }
    });
}

const KEY: At = At { bucket: 0, key: 0 };
const OTHER_KEY: At = At { bucket: 0, key: 1 };
const BODY: Content = Content { first: 0, len: 9 };

fn put(at: At) -> Operation {
    Operation::Put {
        at,
        body: BODY,
        described: Vec::new(),
        labels: Labels::default(),
        promise: Promise::None,
        condition: WriteCondition::None,
    }
}

fn copy(from: At, to: At, directive: Directive) -> Operation {
    Operation::Copy {
        from,
        to,
        directive,
        class: None,
        tags: None,
        algorithm: None,
        source: ReadCondition::default(),
        condition: WriteCondition::None,
    }
}

fn list(bucket: usize, max: usize) -> Operation {
    Operation::List {
        bucket,
        listing: Listing::Objects,
        shown: Shown {
            prefix: None,
            delimiter: None,
            max: Some(max),
            after: None,
            is_encoded: false,
        },
    }
}

fn once_differed() -> Vec<Vec<Operation>> {
    let create = Operation::CreateBucket { bucket: 0 };
    let delete = |version| Operation::Delete {
        at: KEY,
        version,
        condition: WriteCondition::None,
    };
    let delete_many = Operation::DeleteMany {
        bucket: 0,
        keys: vec![(0, None)],
        version: Version::Latest,
        is_quiet: false,
    };
    let begin = |kind| Operation::CreateUpload {
        at: KEY,
        upload: 1,
        described: Vec::new(),
        labels: Labels::default(),
        kind,
    };
    let part = Operation::UploadPart {
        upload: 1,
        number: 1,
        body: BODY,
        promise: Promise::None,
    };
    // The second gateway knows a bucket that the first one removes.
    let gone = [
        create.clone(),
        list(0, 1),
        Operation::DeleteBucket { bucket: 0 },
    ];
    // And makes anew, while the second is asked for another one.
    let anew = [&gone[..], &[list(1, 1), create.clone()]].concat();
    let mut all = Vec::new();
    for last in [delete_many.clone(), list(0, 0), delete(Version::Unknown)] {
        all.push([&gone[..], &[last]].concat());
    }
    for last in [put(KEY), delete(Version::Latest), delete_many] {
        all.push([&anew[..], &[last]].concat());
    }
    for (first, last) in [
        (begin(None), part.clone()),
        (put(KEY), copy(KEY, OTHER_KEY, Directive::Implied)),
    ] {
        all.push([&anew[..], &[list(1, 1), first, last]].concat());
    }
    // To name a storage class is change enough for a copy in place.
    let mut in_place = copy(KEY, KEY, Directive::Implied);
    if let Operation::Copy { class, .. } = &mut in_place {
        *class = Some("STANDARD");
    }
    all.push(vec![create.clone(), put(KEY), in_place]);
    // A composite checksum is counted everywhere but in GetObjectAttributes.
    let kind = Kind {
        algorithm: Algorithm::Crc32,
        is_composite: true,
    };
    let complete = Operation::Complete {
        upload: 1,
        parts: vec![(1, Tag::Current)],
        names_checksums: false,
        size: None,
        condition: WriteCondition::None,
    };
    let attributes = Operation::Attributes {
        at: KEY,
        version: Version::Latest,
        parts: ShownParts {
            max: None,
            after: None,
        },
    };
    all.push(vec![create, begin(Some(kind)), part, complete, attributes]);
    all
}
