//! What an ETag's MD5 costs, alone and beside other streams: `cargo run --release -p ringfort-bench --example md5`.

use md5::Digest as _;
use ringfort_md5::{LANES, Md5, update_together};
use std::hint::black_box;
use tokio::time::Instant;

const ROUNDS: usize = 201;
const PIECE_BYTES: usize = 64 << 10;
const PIECES_PER_64_MIB: f64 = 1024.0;

fn main() {
    let piece = vec![0x5a; PIECE_BYTES];
    let standard = ms_per_64_mib(|| {
        black_box(md5::Md5::digest(black_box(&piece)));
    });
    println!("the crate md-5: {standard:.0} ms per 64 MiB");
    for count in 1..=LANES {
        let mut hashes = vec![Md5::default(); count];
        let all = ms_per_64_mib(|| {
            let streams = hashes
                .iter_mut()
                .map(|md5| (md5, vec![black_box(&piece[..])]));
            update_together(&mut Vec::from_iter(streams));
        });
        println!("{count} at once: {:.0} ms per 64 MiB", all / count as f64);
    }
}

/// The median time of hashing one piece, scaled up.
fn ms_per_64_mib(mut hash: impl FnMut()) -> f64 {
    let mut times = [(); ROUNDS].map(|()| {
        let start = Instant::now();
        hash();
        start.elapsed()
    });
    times.sort();
    times[ROUNDS / 2].as_secs_f64() * 1000.0 * PIECES_PER_64_MIB
}
