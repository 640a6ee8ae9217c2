//! The 64 steps of MD5, for several streams side by side.
//!
//! Two streams fit into a processor's ordinary registers, and more go into vectors. Everything is inlined, because only the caller is
//! compiled for the instructions that the processor has. The loops avoid `zip`: without LTO it stays a call, in every step.

use super::{Block, LANES, State};
use fearless_simd::prelude::*;
use fearless_simd::{u32x4, u32x8};
use std::hint::black_box;
use std::ops::{BitAnd, BitOr, BitXor, Not};

/// The integer part of 2^32 × |sin(step + 1)|.
static SINES: [u32; 64] = [
    0xd76a_a478,
    0xe8c7_b756,
    0x2420_70db,
    0xc1bd_ceee,
    0xf57c_0faf,
    0x4787_c62a,
    0xa830_4613,
    0xfd46_9501,
    0x6980_98d8,
    0x8b44_f7af,
    0xffff_5bb1,
    0x895c_d7be,
    0x6b90_1122,
    0xfd98_7193,
    0xa679_438e,
    0x49b4_0821,
    0xf61e_2562,
    0xc040_b340,
    0x265e_5a51,
    0xe9b6_c7aa,
    0xd62f_105d,
    0x0244_1453,
    0xd8a1_e681,
    0xe7d3_fbc8,
    0x21e1_cde6,
    0xc337_07d6,
    0xf4d5_0d87,
    0x455a_14ed,
    0xa9e3_e905,
    0xfcef_a3f8,
    0x676f_02d9,
    0x8d2a_4c8a,
    0xfffa_3942,
    0x8771_f681,
    0x6d9d_6122,
    0xfde5_380c,
    0xa4be_ea44,
    0x4bde_cfa9,
    0xf6bb_4b60,
    0xbebf_bc70,
    0x289b_7ec6,
    0xeaa1_27fa,
    0xd4ef_3085,
    0x0488_1d05,
    0xd9d4_d039,
    0xe6db_99e5,
    0x1fa2_7cf8,
    0xc4ac_5665,
    0xf429_2244,
    0x432a_ff97,
    0xab94_23a7,
    0xfc93_a039,
    0x655b_59c3,
    0x8f0c_cc92,
    0xffef_f47d,
    0x8584_5dd1,
    0x6fa8_7e4f,
    0xfe2c_e6e0,
    0xa301_4314,
    0x4e08_11a1,
    0xf753_7e82,
    0xbd3a_f235,
    0x2ad7_d2bb,
    0xeb86_d391,
];
/// By round, and by step modulo 4.
const ROTATIONS: [[u32; 4]; 4] = [
    [7, 12, 17, 22],
    [5, 9, 14, 20],
    [4, 11, 16, 23],
    [6, 10, 15, 21],
];
/// By round: the first word of the message, and the distance to the next.
const WORD_ORDER: [(usize, usize); 4] = [(0, 1), (1, 5), (5, 3), (0, 7)];

/// One word of one stream, or of eight.
trait Word:
    Copy + BitAnd<Output = Self> + BitOr<Output = Self> + BitXor<Output = Self> + Not<Output = Self>
{
    fn plus(self, other: Self) -> Self;
    fn rotated(self, bits: u32) -> Self;
}

impl Word for u32 {
    #[inline(always)]
    fn plus(self, other: Self) -> Self {
        self.wrapping_add(other)
    }

    #[inline(always)]
    fn rotated(self, bits: u32) -> Self {
        self.rotate_left(bits)
    }
}

impl<S: Simd> Word for u32x8<S> {
    #[inline(always)]
    fn plus(self, other: Self) -> Self {
        self + other
    }

    #[inline(always)]
    fn rotated(self, bits: u32) -> Self {
        (self << bits) | (self >> (32 - bits))
    }
}

/// Hashes the blocks of the first two lanes.
pub(super) fn two(states: &mut [State; LANES], blocks: &[&[Block]; LANES]) {
    // The compiler would add a known constant last, where the next step waits for it.
    let sines = black_box(&SINES);
    let mut pair = [states[0], states[1]];
    for (first, second) in blocks[0].iter().zip(blocks[1]) {
        compress(&mut pair, sines, &[words_of(first), words_of(second)]);
    }
    states[..2].copy_from_slice(&pair);
}

/// Hashes the blocks of the first `8 * N` lanes, which must have equally many. A second vector costs little, because its steps
/// fill the time in which those of the first wait for each other.
#[inline(always)]
pub(super) fn vectors<S: Simd, const N: usize>(
    simd: S,
    states: &mut [State; LANES],
    blocks: &[&[Block]; LANES],
) {
    let sines = SINES.map(|sine| u32x8::splat(simd, sine));
    let sines = black_box(&sines);
    let mut state: [_; N] = std::array::from_fn(|vector| {
        [0, 1, 2, 3].map(|at| u32x8::from_fn(simd, |lane| states[8 * vector + lane][at]))
    });
    let mut words = [[u32x8::splat(simd, 0); 16]; N];
    for number in 0..blocks[0].len() {
        for (vector, words) in words.iter_mut().enumerate() {
            let low = load(simd, &blocks[8 * vector..], number);
            let high = load(simd, &blocks[8 * vector + 4..], number);
            for (at, word) in words.iter_mut().enumerate() {
                *word = low[at].combine(high[at]);
            }
        }
        compress(&mut state, sines, &words);
    }
    for (lane, own) in states[..8 * N].iter_mut().enumerate() {
        *own = state[lane / 8].map(|vector| vector[lane % 8]);
    }
}

#[inline(always)]
fn words_of(block: &Block) -> [u32; 16] {
    let mut words = [0; 16];
    for (at, bytes) in block.as_chunks().0.iter().enumerate() {
        words[at] = u32::from_le_bytes(*bytes);
    }
    words
}

/// The words of block `number` of four lanes, with a vector for each position.
#[inline(always)]
fn load<S: Simd>(simd: S, lanes: &[&[Block]], number: usize) -> [u32x4<S>; 16] {
    let mut rows = [[u32x4::splat(simd, 0); 4]; 4];
    for (lane, row) in rows.iter_mut().enumerate() {
        for (quarter, words) in words_of(&lanes[lane][number])
            .as_chunks()
            .0
            .iter()
            .enumerate()
        {
            row[quarter] = u32x4::load_array(simd, *words);
        }
    }
    let mut words = [u32x4::splat(simd, 0); 16];
    for (quarter, words) in words.as_chunks_mut().0.iter_mut().enumerate() {
        let even = rows[0][quarter].interleave(rows[2][quarter]);
        let odd = rows[1][quarter].interleave(rows[3][quarter]);
        let (first, second) = (even.0.interleave(odd.0), even.1.interleave(odd.1));
        *words = [first.0, first.1, second.0, second.1];
    }
    words
}

/// Hashes one block into each state.
#[inline(always)]
fn compress<W: Word, const N: usize>(
    states: &mut [[W; 4]; N],
    sines: &[W; 64],
    blocks: &[[W; 16]; N],
) {
    let before = *states;
    // Spelled out, because rotations and positions must be constants.
    macro_rules! steps {
        ($($first:literal)*) => {$(
            step(states, $first, sines, blocks);
            step(states, $first + 1, sines, blocks);
            step(states, $first + 2, sines, blocks);
            step(states, $first + 3, sines, blocks);
        )*};
    }
    steps!(0 4 8 12 16 20 24 28 32 36 40 44 48 52 56 60);
    for (lane, state) in states.iter_mut().enumerate() {
        for (at, word) in state.iter_mut().enumerate() {
            *word = word.plus(before[lane][at]);
        }
    }
}

#[inline(always)]
fn step<W: Word, const N: usize>(
    states: &mut [[W; 4]; N],
    number: usize,
    sines: &[W; 64],
    blocks: &[[W; 16]; N],
) {
    let round = number / 16;
    let (first, distance) = WORD_ORDER[round];
    for (lane, state) in states.iter_mut().enumerate() {
        let [a, b, c, d] = *state;
        // Only `b` comes from the last step, so it enters as late as possible.
        let early = a
            .plus(sines[number])
            .plus(blocks[lane][(first + distance * number) % 16]);
        let sum = match round {
            0 => early.plus(((c ^ d) & b) ^ d),
            1 => early.plus(c & !d).plus(b & d),
            2 => early.plus((c ^ d) ^ b),
            _ => early.plus((!d | b) ^ c),
        };
        *state = [d, b.plus(sum.rotated(ROTATIONS[round][number % 4])), b, c];
    }
}
