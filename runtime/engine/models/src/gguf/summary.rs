//! What a header says about a model beyond what is needed to run it.

use messages::preset::{Parameter, Values};

/// Facts that clients list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of weights.
    pub parameters: u64,
    /// Those of them that are only looked up, by a token's id. They stay in main memory.
    pub table_parameters: u64,
    /// About those of them that are in experts.
    pub expert_parameters: u64,
    /// Whether it is a mixture of experts, of which each token uses a few.
    pub is_mixture: bool,
    /// Why its keys rule out a split over several computers, if they do.
    pub split_obstacle: Option<String>,
    /// `general.file_type` by its name: `Q4_K_M`.
    pub quantization: Option<&'static str>,
    /// Whether its vocabulary has a token that begins the code before a gap.
    pub infills: bool,
    /// The sampling that its makers recommend.
    pub sampling: Values,
}

/// The parameter of a key, as llama.cpp's server reads it.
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

/// The keys by which a file names that token.
pub(super) const INFILL_KEYS: [&str; 2] = [
    "tokenizer.ggml.fim_pre_token_id",
    "tokenizer.ggml.prefix_token_id",
];

/// The names by which the pinned llama.cpp finds that token without a key.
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

/// The name of one of llama.cpp's `llama_ftype`.
pub(super) fn quantization(file_type: u32) -> Option<&'static str> {
    // A dash stands for a number that is not in use.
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
    fn file_types_have_the_names_of_llama_cpp() {
        let names = [1, 7, 15, 32, 38].map(|number| quantization(number).unwrap());
        assert_eq!(names, ["F16", "Q8_0", "Q4_K_M", "BF16", "MXFP4"]);
        assert_eq!([4, 1_024].map(quantization), [None, None]);
    }
}
