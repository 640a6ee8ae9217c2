//! Forced switches, the grace period, and writes that a switch meets half-way.

use super::*;

#[test]
fn a_forced_switch_leaves_a_refused_deletion_behind_but_no_version() {
    on_sites(false, async |here, there| {
        let is_done = async |force| {
            let handover = here.replicator().fail_over(&all(force)).await.unwrap();
            handover.outcome == HandoverOutcome::Done
        };
        pair_with(&here, &there, true).await;
        set_default_retention(&there, 1).await;
        settle(&here).await;
        let locked = here.send("PUT /bucket/key", "locked").await;
        let marker = here.send("DELETE /bucket/key", "").await;
        here.catch_up().await;
        erase(&here, "key", &locked).await;
        erase(&here, "key", &marker).await;
        here.until(|it| it.parked_keys == 1).await;
        assert!(!is_done(false).await);
        assert_eq!(there.read("key").await, "locked");

        here.wire
            .misbehave(|line| match line.contains("/bucket/new") {
                true => Fate::Dropped,
                false => Fate::Answered,
            });
        here.send("PUT /bucket/new", "x").await;
        here.until(|it| it.parked_keys == 2).await;
        assert!(!is_done(true).await);
        here.wire.mend();
        here.act(LinkAction::Retry).await;
        switch(&here, true).await.unwrap();
        assert_eq!(
            [there.read("key").await, there.read("new").await],
            ["locked", "x"]
        );
    });
}

#[test]
fn writers_are_told_to_retry_after_a_switch() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        switch(&here, false).await.unwrap();
        assert_eq!(
            here.ask("PUT /bucket/key", &[], "x").await.code(),
            "SlowDown"
        );
    });
}

#[test]
fn a_forced_switch_passes_a_deletion_that_was_refused_in_the_background() {
    on_sites(false, async |here, there| {
        pair_with(&here, &there, true).await;
        let id = here.send("PUT /bucket/key", "x").await;
        here.catch_up().await;
        // Each try of the link's run hangs, so only transfers see the refusal.
        let mut fates = [Fate::Hung, Fate::Refused].into_iter().cycle();
        here.wire
            .misbehave(move |line| match line.contains("=ReplicateDelete") {
                true => fates.next().unwrap(),
                false => Fate::Answered,
            });
        erase(&here, "key", &id).await;
        here.until(|it| it.parked_keys == 1).await;
        switch(&here, true).await.unwrap();
        assert_eq!(there.read("key").await, "x");
    });
}

/// The pair's job runs only at the leading site, so the switch itself must give the new link its option.
#[test]
fn a_bucket_that_is_switched_alone_sends_its_deletions_back() {
    on_sites(false, async |here, there| {
        pair_with(&here, &there, true).await;
        let one = RoleChange {
            bucket: Some("bucket".to_owned()),
            ..RoleChange::default()
        };
        switch_with(&here, one).await.unwrap();
        there.send("PUT /bucket/key", "old").await;
        let id = there.send("PUT /bucket/key", "new").await;
        there.catch_up().await;
        assert_eq!(here.read("key").await, "new");
        erase(&there, "key", &id).await;
        there.catch_up().await;
        assert_eq!(here.read("key").await, "old");
    });
}

const HALF_DONE: [&str; 4] = ["a", "b", "c", "d"];

fn cut_gateways_from(site: &Site, node: usize) {
    let node = site.cluster.machines[node].lock().id;
    for gateway in &site.cluster.gateways.0 {
        site.cluster.world.network.cut(gateway.lock().id(), node);
    }
}

/// Switches while writes lie only on the first node, which is slow or away. Afterwards, reads choose what is left of them.
async fn switch_amid_writes(here: &Site, there: &Site, is_away: bool) {
    pair(here, there).await;
    here.send("PUT /bucket/warm", "x").await;
    here.catch_up().await;
    let (network, writer) = (&here.cluster.world.network, &here.cluster.gateways.0[1]);
    let [holder, others @ ..] = [0, 1, 2].map(|at: usize| here.cluster.machines[at].lock().id);
    network.delay("Accept", Duration::from_millis(200));
    let interrupt = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        for node in others {
            network.cut(writer.lock().id(), node);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    let lines = HALF_DONE.map(|key| format!("PUT /bucket/{key}"));
    let writes = futures_util::future::join_all(lines.iter().map(|it| here.send(it, "late")));
    tokio::select! {
        biased;
        () = interrupt => writer.lock().crash(),
        ids = writes => panic!("a minority has acknowledged {ids:?}"),
    }
    network.mend();
    writer.lock().start();
    // No repair may come before the switch.
    for node in others {
        network.cut(holder, node);
        network.cut(node, holder);
    }
    match is_away {
        true => cut_gateways_from(here, 0),
        false => network.slow_down(holder, Duration::from_millis(100)),
    }
    pass_seconds(3).await;
    let warnings = switch(here, false).await.unwrap();
    let has_warned = warnings.iter().any(|it| it.contains("replication unsent"));
    assert_eq!(has_warned, is_away, "{warnings:?}");
    network.mend();
    // Every majority must include the holder. Otherwise, a repair may drop its unacknowledged writes before the reads.
    let [second, third] = others;
    cut_gateways_from(here, 2);
    for node in [holder, second] {
        network.cut(node, third);
        network.cut(third, node);
    }
    pass_seconds(3).await;
    for key in HALF_DONE {
        let body = here.read(key).await;
        assert!(!is_away || body == "late", "{key}: {body}");
    }
    network.mend();
    settle(there).await;
}

#[test]
fn a_switch_decides_a_write_that_lies_on_one_replica() {
    on_sites(false, async |here, there| {
        switch_amid_writes(&here, &there, false).await;
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn a_write_on_a_replica_that_has_missed_the_switch_is_reported() {
    on_sites(false, async |here, there| {
        switch_amid_writes(&here, &there, true).await;
        assert_eq!(unsent(&here, false).await.unwrap(), HALF_DONE);
        assert!(there.wait().await);
        assert_eq!(there.link().await.evidence.unwrap().extra_keys, 4);
    });
}
