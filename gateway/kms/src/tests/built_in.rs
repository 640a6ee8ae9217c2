//! No race, outage or recovery loses or replaces a built-in key.

use super::*;

#[tokio::test(start_paused = true)]
async fn racing_gateways_use_one_master_key() {
    let cluster = Cluster::new();
    let (one, other) = (cluster.gateway(), cluster.gateway());
    let (first, second) = tokio::join!(wrap(&one, "master"), wrap(&other, "master"));
    assert_eq!(cluster.state.lock().keyrings[0].len(), 2, "they raced");
    assert_eq!(first.unwrap().key(), second.unwrap().key());
}

#[tokio::test(start_paused = true)]
async fn a_generation_is_not_used_before_a_quorum_has_it() {
    for (control, before, down, is_enough) in [
        (vec![0, 1, 2], vec![], vec![2, 3, 4], true),
        (vec![0, 1, 2], vec![], vec![1, 2], false),
        (vec![0, 1, 2], vec![2, 3, 4], vec![3, 4], false),
        (vec![0], vec![], vec![1, 2, 3, 4], false),
    ] {
        let mut cluster = Cluster::new();
        (cluster.layout.control, cluster.layout.control_before) = (control, before);
        let kms = cluster.gateway();
        let old = kms.prepare().await.unwrap();
        cluster.state.lock().down = down;
        assert_eq!(kms.rotate(&old.name, None, false).await.is_ok(), is_enough);
        let envelope = wrap(&kms, "master").await.unwrap();
        assert_eq!(envelope.key() != Some(&old), is_enough);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_key_is_not_replaced_and_an_import_brings_it_back() {
    let cluster = Cluster::new();
    let envelope = wrap(&cluster.gateway(), "master").await.unwrap();
    let saved = cluster.gateway().export().await.unwrap();
    cluster.state.lock().keyrings = Default::default();
    let kms = cluster.gateway();
    assert!(is_missing(&kms.prepare().await));
    assert!(kms.why_unready().unwrap().contains("ringfort kms import"));
    assert!(is_missing(&wrap(&kms, "master").await));
    assert!(is_missing(&kms.rotate(&name("master"), None, false).await));
    assert!(kms.status().await.unwrap().generations[0].error.is_some());
    assert!(cluster.state.lock().keyrings[0].is_empty());
    assert_eq!(kms.import(&saved).await, Ok(1));
    assert_eq!(kms.import(&saved).await, Ok(0));
    open(&kms, &envelope).await.unwrap();
    kms.prepare().await.unwrap();
    assert_eq!(kms.why_unready(), None);
}

#[tokio::test(start_paused = true)]
async fn an_import_without_the_records_stores_the_keys_and_says_how_to_finish() {
    let saved = Cluster::new().gateway().export().await.unwrap();
    let cluster = Cluster::new();
    let kms = cluster.gateway();
    cluster.state.lock().records_are_unreadable = true;
    let why = kms.import(&saved).await.unwrap_err().to_string();
    for part in ["keys are stored", "import the file again", "no quorum"] {
        assert!(why.contains(part), "{why}");
    }
    cluster.state.lock().records_are_unreadable = false;
    assert_eq!(kms.import(&saved).await, Ok(0));
    assert!(cluster.state.lock().records.contains_key(&name("master")));
}

#[tokio::test(start_paused = true)]
async fn a_key_whose_record_is_lost_is_found_again_and_copied() {
    let cluster = Cluster::new();
    cluster.gateway().create(&name("app"), None).await.unwrap();
    for key in ["master", "app"] {
        cluster
            .gateway()
            .rotate(&name(key), None, false)
            .await
            .unwrap();
        let envelope = wrap(&cluster.gateway(), key).await.unwrap();
        cluster.state.lock().records.clear();
        cluster.state.lock().keyrings[..4].fill(Default::default());
        let kms = cluster.gateway();
        open(&kms, &envelope).await.unwrap();
        assert_eq!(wrap(&kms, key).await.unwrap().key(), envelope.key());
        assert_eq!(cluster.state.lock().keyrings[0].len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rotation_reaches_every_gateway_and_keeps_old_envelopes_readable() {
    let (cluster, app) = (Cluster::new(), name("app"));
    let (one, other) = (cluster.gateway(), cluster.gateway());
    assert_eq!(
        wrap(&other, "app").await,
        Err(KmsError::NoSuchKey(app.clone()))
    );
    one.create(&app, None).await.unwrap();
    assert_eq!(
        one.create(&app, None).await,
        Err(KmsError::KeyExists(app.clone()))
    );
    let old = wrap(&other, "app").await.unwrap();
    let key = one.rotate(&app, None, false).await.unwrap();
    let new = other.rewrap(&old, BUCKET).await.unwrap().unwrap();
    assert_eq!((new.key(), key.generation), (Some(&key), 2));
    assert_eq!(new.encryption(), old.encryption());
    assert_eq!(other.rewrap(&new, BUCKET).await, Ok(None));

    let elsewhere = Cluster::new().gateway();
    let master = elsewhere.prepare().await.unwrap();
    elsewhere
        .import(&one.export().await.unwrap())
        .await
        .unwrap();
    assert_eq!(elsewhere.current(&master.name).await.as_ref(), Ok(&master));
    assert_eq!(elsewhere.current(&app).await, Ok(key));
    for envelope in [&old, &new] {
        open(&cluster.gateway(), envelope).await.unwrap();
        open(&elsewhere, envelope).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_store_takes_the_export_of_a_full_one() {
    let environment = ringfort_wire::environment::Environment::os();
    let line = |key: usize| (name(&format!("{key:064}")), SecretKey::random(&environment));
    let full = Cluster::new().gateway();
    full.prepare().await.unwrap();
    // The first key has more generations than its record holds.
    let lines = (1..5_000_usize).map(|at| line(at.saturating_sub(1_001)));
    assert_eq!(full.import(&KeyFile(lines.collect())).await, Ok(4_999));
    let is_full = |error| matches!(error, KmsError::Invalid(why) if why.contains("5000"));
    let one_more = KeyFile(vec![line(9_999)]);
    assert!(is_full(full.import(&one_more).await.unwrap_err()));
    assert!(is_full(full.create(&name("app"), None).await.unwrap_err()));

    let mut saved = full.export().await.unwrap();
    for count in 5_000..5_002 {
        let text = saved.to_text();
        assert!(text.lines().all(|it| it.len() < KeyFile::LINE_BYTES_MAX));
        let new = Cluster::new().gateway();
        new.prepare().await.unwrap();
        assert_eq!(new.import(&KeyFile::parse(&text).unwrap()).await, Ok(count));
        saved = new.export().await.unwrap();
    }
}
