//! Identifies, by file name, auxiliary files that accompany a model.

use std::path::Path;

/// Whether a file is a projector, an importance matrix, a draft model or the speaker model.
#[must_use]
pub fn is_companion(path: &Path) -> bool {
    let name = lower_name(path);
    let is_speakers = name.eq_ignore_ascii_case(super::SPEAKERS_FILE);
    is_speakers || name.contains("mmproj") || name.contains("imatrix") || is_draft(path)
}

/// Whether a file is a draft model. `MTP` elsewhere in the name indicates a full model with
/// built-in MTP layers.
#[must_use]
pub fn is_draft(path: &Path) -> bool {
    let name = lower_name(path);
    DRAFTS.iter().any(|prefix| name.starts_with(prefix)) || is_in_mtp_folder(path)
}

/// Whether a file is a multi-token prediction head, which engines use automatically.
#[must_use]
pub fn is_mtp_file(path: &Path) -> bool {
    let name = lower_name(path);
    name.ends_with(".gguf") && (name.starts_with("mtp-") || is_in_mtp_folder(path))
}

fn is_in_mtp_folder(path: &Path) -> bool {
    path.parent().is_some_and(|it| lower_name(it) == "mtp")
}

fn lower_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().to_ascii_lowercase()
}

/// The prefixes by which llama.cpp recognises draft models.
const DRAFTS: [&str; 4] = ["mtp-", "eagle3-", "dflash-", "dspark-"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_drafts_from_models_with_mtp_layers() {
        for (path, expected) in [
            ("mtp-gemma-4-12B-it.gguf", true),
            ("org/repo/Eagle3-Qwen3-8B-Q8_0.gguf", true),
            ("dflash-Qwen3.5-4B.gguf", true),
            ("DSpark-Qwen3.5-4B.GGUF", true),
            ("MTP/gemma-4-12B-it-Q8_0-MTP.gguf", true),
            ("Qwen3.5-4B-MTP-Q4_K_M.gguf", false),
            ("Qwen3.5-4B-MTP-GGUF/Qwen3.5-4B-Q4_K_M.gguf", false),
            ("mtp/repo/smtp-writer-Q4_0.gguf", false),
        ] {
            assert_eq!(is_draft(Path::new(path)), expected, "{path}");
            assert_eq!(is_companion(Path::new(path)), expected, "{path}");
        }
    }
}
