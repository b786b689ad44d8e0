//! Which of a repository's files suits a computer. Pure.
//!
//! A token reads all weights once, so a file with twice the bytes is about half as fast. Four bits
//! a weight cost little quality, and fewer cost much.

use crate::listing::Variant;
use models::gguf::Header;
use models::plan::{Capacity, LlamaSettings};
use models::{CONTEXT_USUAL, Device, DeviceKind};

#[cfg(test)]
mod tests;

/// The bits of a weight, by the name of its quantisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precision {
    BelowFour,
    Four,
    /// Up to `Q8_0`.
    Finer,
    /// More than `Q8_0`, which answers no better; or a name that does not say.
    Other,
}

impl Precision {
    pub(crate) fn of(variant: &Variant) -> Self {
        let name = variant.quant.trim_start_matches(['I', 'T']);
        let prefixes = ["Q", "MXFP", "NVFP"].into_iter();
        let mut bits = prefixes.filter_map(|prefix| name.strip_prefix(prefix)?.chars().next());
        match bits.next() {
            Some('1'..='3') => Self::BelowFour,
            Some('4') => Self::Four,
            Some('5' | '6') => Self::Finer,
            _ if name == "Q8_0" => Self::Finer,
            _ => Self::Other,
        }
    }
}

/// The variant to download; nothing if none has room for a usual conversation. `variants` come
/// largest first, and `projector` is the length of the file that each of them needs beside it.
pub(crate) fn choose<'a>(
    (variants, projector): (&'a [Variant], u64),
    header: &Header,
    (computer, settings): (&Capacity, &LlamaSettings),
) -> Option<&'a Variant> {
    let usual = header.context_length.min(CONTEXT_USUAL);
    let usual = usual.min(settings.context.unwrap_or(usual));
    let fit = |variant: &Variant, times: u64| {
        let bytes = variant.bytes().saturating_add(projector);
        computer.fit(header, bytes.saturating_mul(times), settings)
    };
    let fits = |variant: &&Variant| fit(variant, 1).context >= usual;
    let fits_gpu = |variant: &&Variant| fits(variant) && fit(variant, 1).is_on_gpu;
    let of = |precision| (variants.iter()).filter(move |it| Precision::of(it) == precision);

    // An integrated GPU reads the main memory no faster than the processor does. A Mac's is fast,
    // but its other programs need that memory too: there a finer file must fit twice.
    let is_fast = computer.gpus().all(|gpu| gpu.kind == DeviceKind::Gpu);
    let times = 1 + u64::from(computer.gpus().any(Device::shares_memory));
    let finer = of(Precision::Finer).find(|it| is_fast && fits(it) && fit(it, times).is_on_gpu);

    let mut four: Vec<&Variant> = of(Precision::Four).collect();
    four.sort_by_key(|it| (four_bit_rank(&it.quant), it.bytes()));

    finer
        .or_else(|| four.iter().copied().find(fits_gpu))
        .or_else(|| four.iter().copied().find(fits))
        .or_else(|| of(Precision::Finer).rfind(fits))
        .or_else(|| of(Precision::Other).rfind(fits))
        .or_else(|| of(Precision::BelowFour).find(fits))
}

pub(crate) fn four_bit_rank(quant: &str) -> usize {
    let rank = FOUR_BITS.iter().position(|known| *known == quant);
    rank.unwrap_or(FOUR_BITS.len())
}

/// `Q4_K_M`, and the others by how near they are to it in quality and size.
const FOUR_BITS: [&str; 11] = [
    "Q4_K_M",
    "Q4_K",
    "Q4_K_XL",
    "Q4_K_L",
    "Q4_K_S",
    "IQ4_NL",
    "IQ4_XS",
    "MXFP4",
    "MXFP4_MOE",
    "Q4_0",
    "Q4_1",
];
