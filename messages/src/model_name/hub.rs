//! What a user may call a model of the hub.

use serde::{Deserialize, Serialize};

/// A model of the hub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HubName {
    /// Its repository: `ORG/NAME`.
    pub repo: String,
    /// Which of the repository's models.
    pub pick: Pick,
}

/// Which of a repository's models is meant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pick {
    /// The best one that this computer can serve.
    Best,
    /// The one with this quantisation, or whose name holds this text.
    Quant(String),
    /// The one to which this file belongs.
    File(String),
}

/// How the hub's addresses begin, after the scheme.
const HOSTS: [&str; 3] = ["huggingface.co/", "hf.co/", "www.huggingface.co/"];

impl HubName {
    /// Reads `hf://ORG/REPO[:QUANT]`, `hf.co/ORG/REPO[:QUANT]`, `ORG/REPO[:QUANT]`, or the address
    /// of a page or a file in the browser. `endpoint` is the address of the user's own hub.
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

/// What follows the hub's address. A name without one has just an organisation and a model.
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

/// The file in the rest of an address: `blob/main/FILE`, or the file alone.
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

/// Whether the hub allows this as the name of an organisation or a model.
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
    fn people_name_a_model_in_many_ways() {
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
    fn what_is_no_model_of_the_hub_is_none() {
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
