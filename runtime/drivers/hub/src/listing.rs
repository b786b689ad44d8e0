//! The models among the files of a repository.

use messages::ports::fetcher::RemoteFile;
use messages::wire::files::{model_name, split_name, whisper_name};
use models::{is_companion, is_mtp_file, is_named_after};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;

/// A model in one quantisation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Variant {
    /// Its quantisation, as its name has it: `Q4_K_M`. Empty where the name has none.
    pub(crate) quant: String,
    /// Its files in order.
    pub(crate) files: Vec<RemoteFile>,
}

/// A row of the hub's answer.
#[derive(Debug, Deserialize)]
pub(crate) struct Entry {
    #[serde(rename = "type")]
    kind: String,
    path: String,
    size: u64,
    lfs: Option<Lfs>,
}

#[derive(Debug, Deserialize)]
struct Lfs {
    oid: String,
}

impl Entry {
    pub(crate) fn file(self) -> Option<RemoteFile> {
        let is_plain = |part: &str| !part.is_empty() && part != "." && part != "..";
        let is_safe = self.path.split('/').all(is_plain) && !self.path.contains(['\\', ':']);
        (self.kind == "file" && is_safe).then_some(RemoteFile {
            path: self.path,
            bytes: self.size,
            sha256: self.lfs.map(|lfs| lfs.oid),
        })
    }
}

impl Variant {
    #[must_use]
    pub(crate) fn bytes(&self) -> u64 {
        self.files
            .iter()
            .fold(0, |sum, file| sum.saturating_add(file.bytes))
    }

    /// Whether its name holds this text.
    fn holds(&self, text: &str) -> bool {
        let name = self.files.first();
        let name = name.map(|file| file.path.to_ascii_uppercase());
        name.is_some_and(|name| name.contains(text))
    }
}

/// The models of a repository, the largest first. Other files in the same format, which are no
/// models, are left out.
#[must_use]
pub(crate) fn variants(files: &[RemoteFile]) -> Vec<Variant> {
    let mut found: BTreeMap<&str, Vec<&RemoteFile>> = BTreeMap::new();
    for file in files.iter().filter(|file| is_model(&file.path)) {
        let stem = split_name(&file.path).map_or(&*file.path, |(stem, _)| stem);
        found.entry(stem).or_default().push(file);
    }
    let is_complete = |files: &[&RemoteFile]| {
        let count = files.first().and_then(|file| split_name(&file.path));
        count.is_none_or(|(_, count)| count == files.len())
    };
    let whole = found.into_iter().filter(|(_, files)| is_complete(files));
    let variant = |(stem, files): (&str, Vec<&RemoteFile>)| Variant {
        quant: quant_of(stem),
        files: files.into_iter().cloned().collect(),
    };
    let mut all: Vec<Variant> = whole.map(variant).collect();
    all.sort_by_key(|variant| std::cmp::Reverse(variant.bytes()));
    all
}

/// The model that a user means by a quantisation, or else by a part of its name.
#[must_use]
pub(crate) fn by_quant<'a>(all: &'a [Variant], text: &str) -> Option<&'a Variant> {
    let text = text.to_ascii_uppercase();
    let is_named = |file: &RemoteFile| model_name(&file.path).eq_ignore_ascii_case(&text);
    let is_exact = |it: &&Variant| it.quant == text || it.files.first().is_some_and(is_named);
    let exact = all.iter().find(is_exact);
    exact.or_else(|| all.iter().find(|variant| variant.holds(&text)))
}

/// The file with which a model of this repository sees, if there is one: a small one that is good
/// enough.
#[must_use]
pub(crate) fn projector(files: &[RemoteFile]) -> Option<&RemoteFile> {
    let is_it = |file: &&RemoteFile| {
        let name = file.path.to_ascii_lowercase();
        name.ends_with(".gguf") && name.contains("mmproj")
    };
    let rank = |file: &&RemoteFile| match &*quant_of(&file.path) {
        "Q8_0" => 0,
        "F16" => 1,
        "BF16" => 2,
        _ => 3,
    };
    files.iter().filter(is_it).min_by_key(rank)
}

/// The MTP file that guesses tokens for a model of this repository, if there is one. Fewer bits
/// would save little, and guess worse.
#[must_use]
pub(crate) fn draft<'a>(files: &'a [RemoteFile], model: &Variant) -> Option<&'a RemoteFile> {
    let model = Path::new(&model.files.first()?.path);
    let is_it = |file: &&RemoteFile| {
        let path = Path::new(&file.path);
        is_mtp_file(path) && is_named_after(path, model) && split_name(&file.path).is_none()
    };
    let rank = |file: &&RemoteFile| (quant_of(&file.path) != "Q8_0", file.bytes);
    files.iter().filter(is_it).min_by_key(rank)
}

fn is_model(path: &str) -> bool {
    let is_gguf = path.to_ascii_lowercase().ends_with(".gguf");
    is_gguf && !is_companion(Path::new(path)) || whisper_name(path).is_some()
}

/// The quantisation that a name holds: the last word that looks like one. Whisper's models of all
/// sizes share one repository, so their size counts too.
fn quant_of(path: &str) -> String {
    if let Some(size) = whisper_name(path)
        .as_ref()
        .and_then(|it| it.split_once('-'))
    {
        return size.1.to_ascii_uppercase();
    }
    let name = path.rsplit('/').next().unwrap_or(path).to_ascii_uppercase();
    let name = name.strip_suffix(".GGUF").unwrap_or(&name);
    let mut words = name.split(['-', '.', ' ']);
    let is_quant = |word: &&str| {
        let word = word.strip_prefix('I').unwrap_or(word);
        let bits = word.strip_prefix('Q').or_else(|| word.strip_prefix("TQ"));
        let is_bits = bits.is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
        let floats = ["F16", "BF16", "F32", "MXFP4", "NVFP4"];
        is_bits || floats.contains(&word) || word.starts_with("MXFP4_")
    };
    // Some separate the name and the quantisation by a low line alone.
    let last = words.rfind(is_quant).map(str::to_owned);
    last.unwrap_or_else(|| {
        let parts = name.match_indices('_').map(|(at, _)| &name[at + 1..]);
        let found = parts.into_iter().find(|part| is_quant(part));
        found.unwrap_or_default().to_owned()
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn files(named: &[(&str, u64)]) -> Vec<RemoteFile> {
        let file = |(path, bytes): &(&str, u64)| RemoteFile {
            path: (*path).to_owned(),
            bytes: *bytes,
            sha256: None,
        };
        named.iter().map(file).collect()
    }

    #[test]
    fn models_are_found_among_the_files() {
        let all = files(&[
            ("README.md", 1),
            ("Smol-Q4_K_M.gguf", 40),
            ("Smol-BF16/Smol-BF16-00001-of-00002.gguf", 80),
            ("Smol-BF16/Smol-BF16-00002-of-00002.gguf", 80),
            ("Smol-Q8_0-00001-of-00002.gguf", 80),
            ("mmproj-Smol-f16.gguf", 5),
            ("mmproj-Smol-Q8_0.gguf", 3),
            ("Smol.imatrix.gguf", 5),
            ("mtp-Smol-Q4_K_M.gguf", 4),
            ("MTP/Smol-Q8_0.gguf", 4),
        ]);
        let found = variants(&all);
        let names: Vec<_> = found.iter().map(|it| (&*it.quant, it.bytes())).collect();
        assert_eq!(names, [("BF16", 160), ("Q4_K_M", 40)], "one lacks a file");
        for (text, expected) in [
            ("q4_k_m", Some(1)),
            ("Q4", Some(1)),
            ("Q8", None),
            ("F16", Some(0)),
        ] {
            let expected = expected.map(|at: usize| &found[at]);
            assert_eq!(by_quant(&found, text), expected, "{text}");
        }
        let both = files(&[("a-Q6_K_L.gguf", 7), ("a-Q6_K.gguf", 6)]);
        assert_eq!(by_quant(&variants(&both), "Q6_K").unwrap().bytes(), 6);
        assert_eq!(projector(&all).unwrap().path, "mmproj-Smol-Q8_0.gguf");
        let drafts = |all| draft(all, &found[1]).map(|it| &*it.path);
        assert_eq!(drafts(&all), Some("MTP/Smol-Q8_0.gguf"));
        assert_eq!(drafts(&all[..9]), Some("mtp-Smol-Q4_K_M.gguf"));
        let others = files(&[("mtp-Large-Q8_0.gguf", 4), ("dflash-Smol.gguf", 4)]);
        assert_eq!(draft(&others, &found[1]), None);
    }

    #[test]
    fn quantisations_are_read_as_people_write_them() {
        for (name, quant) in [
            ("a/gemma-3-4b-it-UD-Q4_K_XL.gguf", "Q4_K_XL"),
            ("Qwen3-8B.Q5_K_S.gguf", "Q5_K_S"),
            ("mistral-7b-iq3_xxs.gguf", "IQ3_XXS"),
            ("gpt-oss-20b-mxfp4.gguf", "MXFP4"),
            ("model-f16.gguf", "F16"),
            ("phi_3_q4_0.gguf", "Q4_0"),
            ("ggml-model.gguf", ""),
            ("ggml-large-v3-turbo-q5_0.bin", "LARGE-V3-TURBO-Q5_0"),
        ] {
            assert_eq!(quant_of(name), quant, "{name}");
        }
    }

    #[test]
    fn a_path_that_leads_elsewhere_is_no_file() {
        for (path, is_file) in [
            ("a/b.gguf", true),
            ("../b.gguf", false),
            ("/b.gguf", false),
            ("a//b.gguf", false),
            ("c:b.gguf", false),
            ("a\\b.gguf", false),
        ] {
            let text = serde_json::json!({ "type": "file", "path": path, "size": 1 });
            let entry: Entry = serde_json::from_value(text).unwrap();
            assert_eq!(entry.file().is_some(), is_file, "{path}");
        }
    }
}
