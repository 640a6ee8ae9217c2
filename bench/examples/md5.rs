//! Compares `fast-md5`, which computes ETags, with `md-5`: `cargo run --release -p ringfort-bench --example md5`.

use md5::Digest as _;
use std::hint::black_box;
use std::time::Duration;
use tokio::time::Instant;

const ROUNDS: usize = 201;

fn main() {
    let block = vec![0x5a; 512 << 10];
    let mut ratios: Vec<f64> = (0..ROUNDS)
        .map(|_| {
            let fast = time(|| fast_md5::digest(black_box(&block)));
            let standard = time(|| md5::Md5::digest(black_box(&block)).into());
            fast.div_duration_f64(standard)
        })
        .collect();
    ratios.sort_by(f64::total_cmp);
    println!(
        "fast-md5 takes {:.2} of md-5's time (median of {ROUNDS} pairs)",
        ratios[ROUNDS / 2]
    );
}

fn time(hash: impl FnOnce() -> [u8; 16]) -> Duration {
    let start = Instant::now();
    black_box(hash());
    start.elapsed()
}
