//! Reads chunks without decrypting them, within the gateway's memory budget for bodies.

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use ringfort_coordinator::{
    BodyStream, Coordinator, ReadError, Reservation, chunk_prefix, inline_as_chunk,
};
use ringfort_types::manifest::{ChunkRef, ObjectHead};
use ringfort_types::sealed::FRAME_BYTES;

/// The most bytes that are read at once when chunks are sent to another cluster and memory is short.
const SHORT_PIECE_BYTES: u32 = 1 << 20;

/// Yields each chunk in one piece, checked against its digest. The stream waits for free memory, so drop each chunk before asking
/// for the next.
pub fn whole(coordinator: &Coordinator, chunks: Vec<ChunkRef>) -> BodyStream {
    let coordinator = coordinator.clone();
    Box::pin(stream::iter(chunks).then(move |chunk| {
        let coordinator = coordinator.clone();
        async move {
            let memory = coordinator.reserve_whole(&chunk).await;
            let data = coordinator.read_chunk(chunk, 0..chunk.len).await?;
            Ok::<_, ReadError>(memory.attach(data))
        }
    }))
}

/// Presents an encrypted inline body (a small body stored with the metadata) as a single chunk.
pub(crate) fn inline(
    head: &ObjectHead,
    body: &Bytes,
) -> Result<(Vec<ChunkRef>, BodyStream), ReadError> {
    let (chunk, frames) = inline_as_chunk(head, body)?;
    Ok((vec![chunk], Box::pin(stream::iter([Ok(frames)]))))
}

/// Streams encrypted chunks to be imported by another cluster. Returns the stream's length, and the stream.
///
/// The stream gets no more memory than a download would. When memory is short, it sends smaller pieces, down to a single frame.
///
/// The limit prevents a deadlock between two clusters that replicate to each other. A receiver waits until it has free memory. If
/// both clusters filled their memory with outgoing chunks, each would wait forever for the other to receive them.
pub(crate) fn export(coordinator: &Coordinator, chunks: Vec<ChunkRef>) -> (u64, BodyStream) {
    let lengths = chunks
        .iter()
        .map(|it| chunk_prefix(it).len() as u64 + u64::from(it.len));
    let length = lengths.sum();
    let coordinator = coordinator.clone();
    let framed = stream::iter(chunks).flat_map(move |chunk| {
        stream::iter([Ok(chunk_prefix(&chunk))]).chain(pieces(coordinator.clone(), chunk))
    });
    (length, Box::pin(framed))
}

fn pieces(coordinator: Coordinator, chunk: ChunkRef) -> BodyStream {
    Box::pin(stream::try_unfold(0, move |start| {
        next_piece(coordinator.clone(), chunk, start)
    }))
}

/// Reads the piece of a chunk that begins at `start`, and returns it with its end offset. Returns `None` at the end of the chunk.
async fn next_piece(
    coordinator: Coordinator,
    chunk: ChunkRef,
    start: u32,
) -> Result<Option<(Bytes, u32)>, ReadError> {
    if start == chunk.len {
        return Ok(None);
    }
    let (len, memory) = reserve_piece(&coordinator, chunk.len - start);
    let data = coordinator.read_chunk(chunk, start..start + len).await?;
    Ok(Some((memory.attach(data), start + len)))
}

/// Reserves memory for up to `left` bytes, without waiting. Returns the length that was granted, and the reservation.
fn reserve_piece(coordinator: &Coordinator, left: u32) -> (u32, Reservation) {
    // Read the whole rest of the chunk only if twice that much memory is free. With a very low memory limit, one outgoing chunk
    // could otherwise leave no memory for incoming ones.
    let mut len = match coordinator.try_reserve_buffer(2 * left as usize) {
        Some(_) => left,
        None => left.min(SHORT_PIECE_BYTES),
    };
    loop {
        if let Some(memory) = coordinator.try_reserve_buffer(len as usize) {
            return (len, memory);
        }
        // The loop ends, because memory for one frame is always granted.
        len = (len / 2).max(FRAME_BYTES);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use futures_util::{FutureExt as _, TryStreamExt as _};
    use ringfort_catalog::testing::layout;
    use ringfort_coordinator::{CoordinatorOptions, export_chunks};
    use ringfort_ring::id::NodeId;
    use ringfort_ring::level::Level;
    use ringfort_types::id::ChunkId;
    use ringfort_wire::environment::Environment;
    use ringfort_wire::error::CallError;
    use ringfort_wire::message::{FetchChunkReply, Request, Response};
    use ringfort_wire::transport::{BoxFuture, Lane, Transport};
    use std::sync::Arc;
    use std::time::Duration;

    const MIB: usize = 1 << 20;

    /// A node that holds one chunk.
    struct OneChunk(Bytes);

    impl Transport for OneChunk {
        fn send(
            &self,
            _: NodeId,
            _: Lane,
            request: Request,
            _: Bytes,
            _: Duration,
        ) -> BoxFuture<Result<(Response, Bytes), CallError>> {
            let answer = match request {
                Request::FetchChunk(it) => {
                    let data = self.0.slice(it.from as usize..(it.from + it.len) as usize);
                    Ok((Response::FetchChunk(FetchChunkReply::Found), data))
                }
                _ => Err(CallError::TimedOut),
            };
            Box::pin(async move { answer })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_exports_stay_within_the_limit_and_leave_room_for_an_import() {
        let mut data = vec![0; 4 * MIB];
        blake3::Hasher::new().finalize_xof().fill(&mut data);
        let data = Bytes::from(data);
        let chunk = ChunkRef {
            id: ChunkId::default(),
            len: data.len().try_into().unwrap(),
            digest: *blake3::hash(&data).as_bytes(),
        };
        let options = CoordinatorOptions {
            body_memory_bytes: 32 * MIB,
            ..CoordinatorOptions::default()
        };
        let (_, known) = tokio::sync::watch::channel(Some(Arc::new(layout(Level::NEWEST))));
        let node = Arc::new(OneChunk(data.clone()));
        let coordinator = Coordinator::new(node, known, Environment::os(), options);
        let (length, expected) = export_chunks(vec![chunk], Box::pin(stream::iter([Ok(data)])));
        let expected = expected.try_collect::<Vec<_>>().await.unwrap().concat();

        let mut stalled = Vec::new();
        for _ in 0..32 {
            let (announced, mut rest) = export(&coordinator, vec![chunk]);
            assert_eq!(announced, length);
            let prefix = rest.try_next().await.unwrap().unwrap();
            stalled.push((prefix, rest.try_next().await.unwrap().unwrap(), rest));
        }
        let held: Vec<usize> = stalled.iter().map(|(_, piece, _)| piece.len()).collect();
        assert_eq!((held[0], held[31]), (4 * MIB, FRAME_BYTES as usize));
        assert!(held.iter().sum::<usize>() <= 14 * MIB, "{held:?}");
        let room = tokio::task::unconstrained(coordinator.reserve_whole(&chunk));
        assert!(room.now_or_never().is_some());

        while let Some((prefix, piece, rest)) = stalled.pop() {
            let mut pieces = vec![prefix, piece];
            pieces.extend(rest.try_collect::<Vec<_>>().await.unwrap());
            assert!(pieces.concat() == expected);
        }
    }
}
