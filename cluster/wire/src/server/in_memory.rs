//! A node's end of a connection without a socket, for tests with a paused clock.
#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;

/// Serves one member with the default options.
pub(crate) async fn serve(stream: Stream, node: Identity, peer: Name, service: Arc<dyn Service>) {
    let (options, (_stop, shutdown)) = (ServerOptions::default(), watch::channel(false));
    let shared = Arc::new(Shared {
        name: *node.name(),
        tls: tls::server_config(&node).unwrap(),
        service,
        options,
        limits: Limits::new(&options),
        served: metrics::Requests::served(),
        era: Arc::default(),
        foreign: Arc::default(),
        shutdown,
    });
    let (read, mut write) = tokio::io::split(stream);
    let mut reader = FrameReader::new(read, options.liveness.silence_max);
    let hello = read_hello(&mut reader).await.unwrap().unwrap();
    let accepted = hello::judge(&hello, Some(&peer), peer.cluster, shared.era.level()).unwrap();
    welcome(&mut write, &accepted, &shared).await.unwrap();
    // The caller sees how the connection ends.
    let _ = member::serve(&shared, peer, accepted, reader, write, None).await;
}
