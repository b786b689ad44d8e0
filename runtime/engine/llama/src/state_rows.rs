//! Converts the rows of a KV cache between types, with ggml's own quantisation.
#![expect(unsafe_code, reason = "it calls ggml's conversions")]

use super::state_layout::conversion::{BLOCK, Encoding, block_bytes};
use llama_cpp_sys_2 as sys;

/// Fills `target` with the numbers of `source`. Rows are whole multiples of both rotations.
pub(super) fn recode([from, to]: [Encoding; 2], source: &[u8], target: &mut [u8]) {
    let (Some(old), Some(new)) = (block_bytes(from.kind), block_bytes(to.kind)) else {
        return;
    };
    // SAFETY: `block_bytes` knows only valid types, whose traits are static.
    let traits = |it: Encoding| unsafe { *sys::ggml_get_type_traits(it.kind as sys::ggml_type) };
    let (Some(decode), Some(encode)) = (traits(from).to_float, traits(to).from_float_ref) else {
        return;
    };
    // States have no alignment, and ggml reads and writes halves.
    let (mut numbers, mut aligned) = ([0.0_f32; BLOCKS * BLOCK], [0_u16; BLOCKS * BLOCK]);
    for (source, target) in (source.chunks(BLOCKS * old)).zip(target.chunks_mut(BLOCKS * new)) {
        let numbers = &mut numbers[..(source.len() / old).min(target.len() / new) * BLOCK];
        let (bytes, count) = (aligned.as_mut_ptr().cast::<u8>(), numbers.len() as i64);
        // SAFETY: `aligned` has room for `BLOCKS` blocks of each type, and `count` is whole blocks.
        unsafe {
            bytes.copy_from_nonoverlapping(source.as_ptr(), source.len());
            decode(bytes.cast(), numbers.as_mut_ptr(), count);
            if from.rotation != to.rotation {
                hadamard(numbers, from.rotation as usize);
                hadamard(numbers, to.rotation as usize);
            }
            encode(numbers.as_ptr(), bytes.cast(), count);
            bytes.copy_to_nonoverlapping(target.as_mut_ptr(), target.len());
        }
    }
}

/// The numbers in rows of 32-bit floats, or of a cache's type.
pub(super) fn floats(kind: u32, rows: &[u8]) -> Vec<f32> {
    let Some(block) = block_bytes(kind) else {
        return Vec::from_iter(rows.as_chunks().0.iter().map(|it| f32::from_le_bytes(*it)));
    };
    let aligned = Vec::from_iter(rows.as_chunks().0.iter().map(|it| u16::from_ne_bytes(*it)));
    let mut numbers = vec![0.0; rows.len() / block * BLOCK];
    // SAFETY: `block_bytes` knows only valid types, and both buffers hold this many whole blocks.
    unsafe {
        if let Some(decode) = (*sys::ggml_get_type_traits(kind as sys::ggml_type)).to_float {
            decode(
                aligned.as_ptr().cast(),
                numbers.as_mut_ptr(),
                numbers.len() as i64,
            );
        }
    }
    numbers
}

/// Applies the orthonormal Hadamard transform to each `size` numbers. It is its own inverse.
fn hadamard(numbers: &mut [f32], size: usize) {
    let Some(steps) = size.checked_ilog2() else {
        return;
    };
    for half in (0..steps).map(|step| 1 << step) {
        for pair in numbers.chunks_exact_mut(2 * half) {
            let (low, high) = pair.split_at_mut(half);
            for (a, b) in low.iter_mut().zip(high) {
                (*a, *b) = (*a + *b, *a - *b);
            }
        }
    }
    let scale = (size as f32).sqrt().recip();
    numbers.iter_mut().for_each(|it| *it *= scale);
}

/// Blocks converted at a time: a multiple of every rotation that fits the first-level cache.
const BLOCKS: usize = 128;
