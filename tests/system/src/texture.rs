//! Makes bodies that shrink well, to half, not at all, or differently from one stretch to the next.

use crate::random::{Random, mix};

/// What a stretch of a body is made of.
#[derive(Clone, Copy)]
enum Texture {
    /// What was there, which repeats.
    Kept,
    /// Random hexadecimal digits.
    Digits,
    /// Random bytes.
    Noise,
}

/// Overwrites some, all or none of a repetitive body. The same seed and length give the same result.
pub fn vary(body: &mut [u8], seed: u64) {
    let mut random = Random::new(mix(seed));
    let is_uniform = random.chance(500);
    let stretch_max = body.len() / 2 + 1;
    let mut rest = body;
    while !rest.is_empty() {
        let len = match is_uniform {
            true => rest.len(),
            false => rest.len().min(1 + random.index(stretch_max)),
        };
        let (stretch, later) = rest.split_at_mut(len);
        let texture = random.pick(&[
            Texture::Kept,
            Texture::Kept,
            Texture::Digits,
            Texture::Noise,
        ]);
        overwrite(stretch, texture, &mut random);
        rest = later;
    }
}

fn overwrite(stretch: &mut [u8], texture: Texture, random: &mut Random) {
    if matches!(texture, Texture::Kept) {
        return;
    }
    for word in stretch.chunks_mut(8) {
        word.copy_from_slice(&random.bits().to_le_bytes()[..word.len()]);
    }
    if matches!(texture, Texture::Digits) {
        for byte in stretch {
            *byte = b"0123456789abcdef"[usize::from(*byte % 16)];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_wire::compression::{PackOptions, pack};
    use std::collections::BTreeSet;

    #[test]
    fn bodies_shrink_to_every_degree() {
        let quarters_left = (0..100).map(|seed| {
            let mut body = vec![b'a'; 10_000];
            vary(&mut body, seed);
            let packed = pack(&body, PackOptions::default());
            packed.map_or(body.len(), |it| it.len()) / 2_500
        });
        assert_eq!(BTreeSet::from_iter(quarters_left), (0..=4).collect());
    }
}
