//! Descriptive model metadata that is not needed for inference.

use messages::preset::{Parameter, Values};

/// The details shown in model listings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The total parameter count.
    pub parameters: u64,
    /// The parameters in embedding lookup tables, which stay in RAM.
    pub table_parameters: u64,
    /// The approximate number of parameters in experts.
    pub expert_parameters: u64,
    /// Whether this is a mixture-of-experts model.
    pub is_mixture: bool,
    /// The reason, if any, that the metadata rules out splitting across computers.
    pub split_obstacle: Option<String>,
    /// The name of `general.file_type`, such as `Q4_K_M`.
    pub quantization: Option<&'static str>,
    /// Whether the vocabulary has a fill-in-the-middle (FIM) prefix token.
    pub infills: bool,
    /// The sampling parameters recommended by the model's authors.
    pub sampling: Values,
}

/// Maps a metadata key to a sampling parameter, as llama.cpp's server does.
pub(super) fn sampling_parameter(key: &str) -> Option<Parameter> {
    Some(match key.strip_prefix("general.sampling.")? {
        "temp" => Parameter::Temperature,
        "top_k" => Parameter::TopK,
        "top_p" => Parameter::TopP,
        "min_p" => Parameter::MinP,
        "xtc_probability" => Parameter::XtcProbability,
        "xtc_threshold" => Parameter::XtcThreshold,
        "penalty_last_n" => Parameter::RepeatLastN,
        "penalty_repeat" => Parameter::RepeatPenalty,
        _ => return None,
    })
}

/// The keys that specify the FIM prefix token.
pub(super) const INFILL_KEYS: [&str; 2] = [
    "tokenizer.ggml.fim_pre_token_id",
    "tokenizer.ggml.prefix_token_id",
];

/// The FIM prefix tokens that the pinned llama.cpp recognises without a key.
pub(super) const INFILL_TOKENS: [&str; 8] = [
    "<|fim_prefix|>",
    "<fim-prefix>",
    "<fim_prefix>",
    "<｜fim▁begin｜>",
    "<PRE>",
    "▁<PRE>",
    "<|code_prefix|>",
    "<|prefix|>",
];

/// The name of a llama.cpp `llama_ftype` value.
pub(super) fn quantization(file_type: u32) -> Option<&'static str> {
    // Dashes mark unused values.
    const NAMES: &str = "F32 F16 Q4_0 Q4_1 - - - Q8_0 Q5_0 Q5_1 Q2_K Q3_K_S Q3_K_M Q3_K_L Q4_K_S \
        Q4_K_M Q5_K_S Q5_K_M Q6_K IQ2_XXS IQ2_XS Q2_K_S IQ3_XS IQ3_XXS IQ1_S IQ4_NL IQ3_S IQ3_M \
        IQ2_S IQ2_M IQ4_XS IQ1_M BF16 - - - TQ1_0 TQ2_0 MXFP4 NVFP4 Q1_0 Q2_0";
    let name = NAMES.split(' ').nth(usize::try_from(file_type).ok()?);
    name.filter(|name| *name != "-")
}

#[cfg(test)]
mod tests {
    use super::quantization;

    #[test]
    fn file_type_names_match_llama_cpp() {
        let names = [1, 7, 15, 32, 38].map(|number| quantization(number).unwrap());
        assert_eq!(names, ["F16", "Q8_0", "Q4_K_M", "BF16", "MXFP4"]);
        assert_eq!([4, 1_024].map(quantization), [None, None]);
    }
}
