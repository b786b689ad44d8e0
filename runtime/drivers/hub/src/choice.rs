//! Which of a repository's files suits a computer. Pure.
//!
//! A token reads all weights once, so a file with twice the bytes is about half as fast. Four bits
//! a weight cost little quality, and fewer cost much.

use crate::listing::Variant;
use messages::wire::files::model_name;
use models::files::draft::Draft;
use models::gguf::Header;
use models::plan::{Capacity, LlamaSettings, Speculation, Tuning};
use models::{CONTEXT_USUAL, Device, DeviceKind, ModelFile};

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

/// What all variants of a repository have in common.
#[derive(Clone, Debug)]
pub(crate) struct Common {
    pub(crate) header: Header,
    /// The length of the projector that comes with them; 0 without one.
    pub(crate) projector: u64,
    /// The MTP file that comes with them.
    pub(crate) draft: Option<Draft>,
    pub(crate) tuning: Tuning,
}

impl Common {
    /// A variant as a node would serve it, if its files were so many times as long.
    pub(crate) fn model(&self, variant: &Variant, times: u64) -> ModelFile {
        let model = ModelFile::planned(self.header.clone(), variant.bytes().saturating_mul(times));
        let mut model = model.with_planned_projector(self.projector.saturating_mul(times));
        let file = variant.files.first();
        model.name = file.map(|it| model_name(&it.path)).unwrap_or_default();
        model.draft.clone_from(&self.draft);
        self.tuning.apply(&mut model);
        model
    }
}

/// The variant to download; nothing if none has room for a usual conversation. `variants` come
/// largest first.
pub(crate) fn choose<'a>(
    variants: &'a [Variant],
    common: &Common,
    (computer, settings): (&Capacity, &LlamaSettings),
) -> Option<&'a Variant> {
    let usual = common.header.context_length.min(CONTEXT_USUAL);
    let usual = usual.min(settings.context.unwrap_or(usual));
    let fit = |variant: &Variant| computer.fit_file(common.model(variant, 1), settings);
    let fits = |variant: &&Variant| fit(variant).context >= usual;
    let fits_gpu = |variant: &&Variant| fits(variant) && fit(variant).is_on_gpu;
    let of = |precision| (variants.iter()).filter(move |it| Precision::of(it) == precision);

    // An integrated GPU reads the main memory no faster than the processor does. A Mac's is fast,
    // but its other programs need that memory too: there a finer file must fit twice.
    let is_fast = computer.gpus().all(|gpu| gpu.kind == DeviceKind::Gpu);
    let times = 1 + u64::from(computer.gpus().any(Device::shares_memory));
    let leaves_room = |variant: &Variant| {
        let mut model = common.model(variant, times);
        // More bits are no reason to go without the MTP file.
        if model.draft.is_some() && model.speculation == Speculation::Auto {
            model.speculation = Speculation::Always;
        }
        computer.fit_file(model, settings).is_on_gpu
    };
    let finer = of(Precision::Finer).find(|it| is_fast && fits(it) && leaves_room(it));

    let mut four: Vec<&Variant> = of(Precision::Four).collect();
    four.sort_by_key(|it| (four_bit_rank(&it.quant), it.bytes()));

    finer
        .or_else(|| four.iter().copied().find(fits_gpu))
        .or_else(|| four.iter().copied().find(fits))
        .or_else(|| of(Precision::Finer).rfind(fits))
        .or_else(|| of(Precision::Other).rfind(fits))
        .or_else(|| of(Precision::BelowFour).find(fits))
}

/// Whether a variant with an MTP head can draft here, and loses neither its projector, its place on
/// the GPU nor a usual context.
pub(crate) fn gains_from_mtp(
    [plain, with_mtp]: [(&Variant, &Common); 2],
    (computer, settings): (&Capacity, &LlamaSettings),
) -> bool {
    let usual = plain.1.header.context_length.min(CONTEXT_USUAL);
    let before = computer.fit_file(plain.1.model(plain.0, 1), settings);
    let mut model = with_mtp.1.model(with_mtp.0, 1);
    let engine = computer.engine_for(model.clone(), settings);
    let is_off = engine.speculation(&engine.models[0]) == Speculation::Off;
    model.speculation = Speculation::Always;
    let after = computer.fit_file(model, settings);
    with_mtp.1.header.has_mtp_head()
        && !is_off
        && (with_mtp.1.projector > 0 || plain.1.projector == 0)
        && (after.is_on_gpu || !before.is_on_gpu)
        && after.context >= before.context.min(usual)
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
