//! A whole cluster in this process on which nothing goes wrong but what a test does to it.

use super::cluster::Cluster;
use super::many::quick_folder;
use super::settings::Settings;
use super::trace::Trace;
use futures_util::future::LocalBoxFuture;
use std::sync::{Arc, Once};

/// The body of a test, which takes a fixture of type `T`.
pub type BoxedTest<T> = Box<dyn FnOnce(T) -> LocalBoxFuture<'static, ()> + Send>;

/// Hides the type of a test's body. Set-up code that is generic over that type would be compiled again for every test.
pub fn box_test<T: 'static>(test: impl AsyncFnOnce(T) + Send + 'static) -> BoxedTest<T> {
    Box::new(|fixture| Box::pin(test(fixture)))
}

/// Forms a cluster of three nodes and two gateways, and does something with it, on a thread of its own.
///
/// # Panics
/// As `work` does, or where the cluster does not form.
pub fn on_cluster<F: Future<Output = ()> + 'static>(
    seed: u64,
    work: impl FnOnce(Arc<Cluster>) -> F + Send + 'static,
) {
    on_cluster_with(seed, Settings::calm(), work);
}

/// The same with that many nodes, of one disk each, and an erasure code such as `4+2`.
///
/// # Panics
/// As [`on_cluster`].
pub fn on_coded_cluster<F: Future<Output = ()> + 'static>(
    seed: u64,
    nodes: u8,
    code: &str,
    work: impl FnOnce(Arc<Cluster>) -> F + Send + 'static,
) {
    let settings = Settings {
        nodes,
        code: Some(code.parse().expect("a valid code")),
        ..Settings::calm()
    };
    on_cluster_with(seed, settings, work);
}

/// The same with any settings.
///
/// # Panics
/// As [`on_cluster`].
pub fn on_cluster_with<F: Future<Output = ()> + 'static>(
    seed: u64,
    settings: Settings,
    work: impl FnOnce(Arc<Cluster>) -> F + Send + 'static,
) {
    run_test(seed, settings, Box::new(|cluster| Box::pin(work(cluster))));
}

fn run_test(seed: u64, settings: Settings, work: BoxedTest<Arc<Cluster>>) {
    // `./run-tests` gives each test a process of its own, so this also fixes the order of hash maps and of `select!`. Where tests
    // share a process, seeding again would make a running test draw the same bytes twice.
    static SEEDING: Once = Once::new();
    SEEDING.call_once(|| ringfort_seeded_randomness::seed(seed));

    let running = move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without IO asks nothing of the system");
        runtime.block_on(async {
            let folder = tempfile::tempdir_in(quick_folder()).expect("a folder can be made");
            let trace = Trace::new(false);
            let cluster = Cluster::new(seed, &settings, folder.path(), &trace, None);
            cluster.form().await.expect("nothing goes wrong");
            work(Arc::new(cluster)).await;
        });
    };
    // A request's whole way, through gateway and nodes, lies on one stack.
    let thread = std::thread::Builder::new().stack_size(16 << 20);
    let thread = thread.spawn(running).expect("a thread can be made");
    if let Err(panic) = thread.join() {
        std::panic::resume_unwind(panic);
    }
}
