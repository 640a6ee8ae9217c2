//! The simulations of one row and of whole clusters: fresh seeds, the seeds that once found something, and each mutation.

use ringfort_tests::simulation::{
    LIVENESS, Mutation, REST, Report, run, run_cluster, run_versions,
};

type Run = fn(u64, Option<Mutation>) -> Report;

/// Runs a seed twice and holds it against every promise.
fn check(run: Run, seed: u64) -> Report {
    let report = run(seed, None);
    assert_eq!(
        report.trace_hash,
        run(seed, None).trace_hash,
        "seed {seed}: two runs differ"
    );
    assert_clean(seed, &report);
    report
}

fn assert_clean(seed: u64, report: &Report) {
    assert!(
        report.violations.is_empty(),
        "seed {seed}: {:#?}",
        report.violations
    );
}

fn seeds_wanted() -> u64 {
    let text = std::env::var("RINGFORT_SEEDS").unwrap_or_default();
    text.parse().unwrap_or(3_000)
}

/// A fresh one each time, unless RINGFORT_FIRST_SEED says which.
fn first_seed() -> u64 {
    let named = std::env::var("RINGFORT_FIRST_SEED").ok();
    named.and_then(|text| text.parse().ok()).unwrap_or_else(|| {
        let since = std::time::UNIX_EPOCH.elapsed();
        since.expect("the clock is past 1970").as_secs() * 1_000_000
    })
}

fn check_fresh(run: Run, count: u64) {
    let first = first_seed();
    println!("seeds {first} and the next {count}");
    for seed in first..first + count {
        if seed % 4 == 0 {
            check(run, seed);
        } else {
            assert_clean(seed, &run(seed, None));
        }
    }
}

/// One seed a line, then why it is kept.
fn check_kept(run: Run, lines: &str) -> usize {
    let seeds = lines.lines().filter_map(|line| {
        let seed = line.split_whitespace().next()?;
        seed.parse().ok()
    });
    seeds.inspect(|seed| drop(check(run, *seed))).count()
}

/// A mutation and a seed at which the checkers see it, one a line: all of `mutations`.
fn check_mutations(run: Run, mutations: &[Mutation], lines: &str) {
    let mut seen = Vec::new();
    for line in lines.lines() {
        let mut words = line.split_whitespace();
        let (Some(name), Some(seed)) = (words.next(), words.next()) else {
            continue;
        };
        if name.starts_with('#') {
            continue;
        }
        let mutation = Mutation::parse(name).expect("a known mutation");
        let seed = seed.parse().expect("a seed");
        let report = run(seed, Some(mutation));
        let is_breach = |promise| promise != LIVENESS && promise != REST;
        let is_caught = report.violations.iter().any(|one| is_breach(one.promise));
        assert!(is_caught, "{name} is not seen at seed {seed}");
        seen.push(mutation);
    }
    for mutation in mutations {
        assert!(seen.contains(mutation), "{} has no seed", mutation.name());
    }
}

#[test]
fn fresh_seeds_break_no_promise() {
    check_fresh(run, seeds_wanted());
}

#[test]
fn fresh_clusters_break_no_promise() {
    check_fresh(run_cluster, seeds_wanted() / 6);
}

#[test]
fn fresh_seeds_with_versions_break_no_promise() {
    check_fresh(run_versions, seeds_wanted() / 6);
}

#[test]
fn seeds_that_once_found_something_stay_clean() {
    let kept = include_str!("../../regressions/register.txt");
    assert!(check_kept(run, kept) > 20);
}

#[test]
fn clusters_that_once_found_something_stay_clean() {
    let kept = include_str!("../../regressions/clusters.txt");
    assert!(check_kept(run_cluster, kept) > 20);
}

#[test]
fn every_mutation_is_seen_at_its_seed() {
    let lines = include_str!("../../regressions/mutations.txt");
    check_mutations(run, &Mutation::of_one_row(), lines);
}

#[test]
fn every_mutation_of_clusters_is_seen_at_its_seed() {
    let lines = include_str!("../../regressions/cluster_mutations.txt");
    check_mutations(run_cluster, &Mutation::of_cluster(), lines);
}

#[test]
fn every_mutation_of_versions_is_seen_at_its_seed() {
    let lines = include_str!("../../regressions/version_mutations.txt");
    check_mutations(run_versions, &Mutation::of_versions(), lines);
}

#[test]
fn a_run_does_something() {
    let reports: Vec<Report> = (0..50).map(|seed| check(run, seed)).collect();
    let operations: usize = reports.iter().map(|report| report.history.len()).sum();
    assert!(operations > 500);
    assert!(reports.iter().all(|report| report.events > 50));
    assert_ne!(reports[0].trace_hash, reports[1].trace_hash);
}

/// What the simulation of clusters is for does happen in it, and often.
#[test]
fn clusters_move_lose_and_give_up_replicas() {
    let reports: Vec<Report> = (0..150).map(|seed| run_cluster(seed, None)).collect();
    let sum = |of: fn(&Report) -> u64| reports.iter().map(of).sum::<u64>();
    assert!(sum(|report| report.happened.moved) > 150);
    assert!(sum(|report| report.happened.returned) > 3);
    assert!(sum(|report| report.happened.redirected) > 10);
    assert!(sum(|report| report.happened.outs) > 5);
    assert!(sum(|report| report.happened.lost) > 50);
    assert!(sum(|report| report.happened.refused) > 50);
    assert!(sum(|report| report.happened.resized) > 50);
    assert!(sum(|report| report.happened.raised) > 100);
}
