//! Parses the ways in which users refer to a model on the hub.

use serde::{Deserialize, Serialize};

/// A reference to a model on the hub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HubName {
    /// The repository, as `ORG/NAME`.
    pub repo: String,
    /// The model to select from the repository.
    pub pick: Pick,
}

/// Selects one of a repository's models.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pick {
    /// The best model that this computer can serve.
    Best,
    /// The model with this quantisation, or whose name contains this text.
    Quant(String),
    /// The model that this file belongs to.
    File(String),
}

/// Hub URL prefixes, without the scheme.
const HOSTS: [&str; 3] = ["huggingface.co/", "hf.co/", "www.huggingface.co/"];

impl HubName {
    /// The same model in the repository whose files also have its MTP head. Unsloth publishes those
    /// separately for Qwen 3.5 and 3.6, under the same file names.
    #[must_use]
    pub fn with_mtp(&self) -> Option<Self> {
        let lower = self.repo.to_ascii_lowercase();
        let stem = lower
            .strip_suffix("-gguf")
            .filter(|it| !it.ends_with("-mtp"))?;
        let families = ["unsloth/qwen3.5-", "unsloth/qwen3.6-"];
        families
            .iter()
            .any(|it| stem.starts_with(it))
            .then(|| Self {
                repo: format!("{}-MTP-GGUF", &self.repo[..stem.len()]),
                pick: self.pick.clone(),
            })
    }

    /// Parses `hf://ORG/REPO[:QUANT]`, `hf.co/ORG/REPO[:QUANT]`, `ORG/REPO[:QUANT]`, or the browser
    /// URL of a page or file. `endpoint` is the URL of the user's own hub.
    #[must_use]
    pub fn parse(text: &str, endpoint: &str) -> Option<Self> {
        let text = text.trim();
        let own = endpoint.trim_end_matches('/');
        let rest = match text.strip_prefix(own).and_then(|it| it.strip_prefix('/')) {
            Some(rest) => rest,
            None => without_host(text)?,
        };
        let (path, query) = rest.split_once(['?', '#']).unwrap_or((rest, ""));
        let mut parts = path.trim_matches('/').splitn(3, '/');
        let (org, name) = (parts.next()?, parts.next()?);
        let (name, quant) = name.split_once(':').unwrap_or((name, ""));
        if ![org, name].into_iter().all(is_part) {
            return None;
        }
        let shown = query.split(['&', '?']);
        let shown = shown
            .filter_map(|part| part.strip_prefix("show_file_info="))
            .next();
        let file = shown.map(str::to_owned).or_else(|| file_of(parts.next()?));
        let pick = match file {
            Some(file) => Pick::File(file),
            None if quant.is_empty() || quant.eq_ignore_ascii_case("latest") => Pick::Best,
            None => Pick::Quant(quant.to_owned()),
        };
        let repo = format!("{org}/{name}");
        Some(Self { repo, pick })
    }
}

/// Strips the hub's URL prefix. Text without one must be just `ORG/NAME`.
fn without_host(text: &str) -> Option<&str> {
    let lower = text.to_ascii_lowercase();
    let begins = |start: &str| lower.starts_with(start).then(|| &text[start.len()..]);
    if let Some(rest) = begins("hf://").or_else(|| begins("huggingface://")) {
        return Some(rest);
    }
    let scheme = ["https://", "http://"].into_iter().find_map(begins);
    let bare = scheme.unwrap_or(text);
    let lower = bare.to_ascii_lowercase();
    let host = HOSTS.into_iter().find(|host| lower.starts_with(host));
    match host {
        Some(host) => Some(&bare[host.len()..]),
        // Another site, or a path.
        None if scheme.is_some() || text.matches('/').count() != 1 => None,
        None => Some(text),
    }
}

/// Extracts the file from the rest of a URL: `blob/main/FILE`, or just the file.
fn file_of(rest: &str) -> Option<String> {
    let mut parts = rest.splitn(3, '/');
    let file = match parts.next()? {
        "blob" | "resolve" | "raw" => parts.nth(1)?,
        "tree" | "discussions" | "commits" => return None,
        _ => rest,
    };
    let is_model = file.to_ascii_lowercase().ends_with(".gguf")
        || crate::wire::files::whisper_name(file).is_some();
    is_model.then(|| file.replace("%20", " "))
}

/// Whether this is a valid organisation or model name on the hub.
fn is_part(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let is_dots = text.chars().all(|c| c == '.');
    (1..=96).contains(&text.len()) && text.chars().all(is_allowed) && !is_dots
}

#[cfg(test)]
mod tests {
    use super::*;

    const HUB: &str = "https://huggingface.co";

    #[test]
    fn parses_all_reference_formats() {
        let quant = || Pick::Quant("Q4_K_M".to_owned());
        let file = || Pick::File("Smol-Q8_0.gguf".to_owned());
        for (text, pick) in [
            ("org/Smol-GGUF", Pick::Best),
            (" org/Smol-GGUF:latest\n", Pick::Best),
            ("org/Smol-GGUF:Q4_K_M", quant()),
            ("hf.co/org/Smol-GGUF:Q4_K_M", quant()),
            ("hf://org/Smol-GGUF", Pick::Best),
            ("HF.co/org/Smol-GGUF/", Pick::Best),
            ("huggingface.co/org/Smol-GGUF", Pick::Best),
            ("https://huggingface.co/org/Smol-GGUF", Pick::Best),
            ("https://huggingface.co/org/Smol-GGUF/tree/main", Pick::Best),
            (
                "https://hf.co/org/Smol-GGUF/blob/main/Smol-Q8_0.gguf",
                file(),
            ),
            (
                "https://huggingface.co/org/Smol-GGUF/resolve/main/Smol-Q8_0.gguf?download=true",
                file(),
            ),
            (
                "https://huggingface.co/org/Smol-GGUF?show_file_info=Smol-Q8_0.gguf",
                file(),
            ),
            ("hf://org/Smol-GGUF/Smol-Q8_0.gguf", file()),
        ] {
            let repo = "org/Smol-GGUF".to_owned();
            assert_eq!(
                HubName::parse(text, HUB),
                Some(HubName { repo, pick }),
                "{text}"
            );
        }
        let own = "http://127.0.0.1:9/hub/";
        let found = HubName::parse("http://127.0.0.1:9/hub/org/a", own).unwrap();
        assert_eq!(found.repo, "org/a");
    }

    #[test]
    fn rejects_non_hub_references() {
        for text in [
            "",
            "smollm2",
            "llama3.2:3b",
            "/models/a.gguf",
            "./a/b.gguf/c",
            "../b",
            "https://example.org/org/a",
            "org/a b",
            "hf://org",
            "hf.co/../a",
            "org/",
            "a\\b/c",
        ] {
            assert_eq!(HubName::parse(text, HUB), None, "{text}");
        }
    }
}
