use super::*;
use crate::library::{FailedModel, ModelInfo};

fn model(name: &str, repo: Option<&str>, id: u8) -> ModelInfo {
    let path = format!("/models/{}/{name}.gguf", repo.unwrap_or("own"));
    ModelInfo {
        reference: path.clone(),
        name: name.to_owned(),
        path,
        repo: repo.map(str::to_owned),
        bytes: 1,
        id: ModelId([id; 32]),
        is_checked: true,
    }
}

fn id_of(text: &str, all: &[ModelInfo]) -> Result<u8, Unresolved> {
    resolve(text, DEFAULT_HUB, all.iter(), Quantization::Named).map(|it| it.id.0[0])
}

#[test]
fn all_spellings_resolve_to_same_model() {
    let repo = Some("org/Smol-GGUF");
    let all = [model("Smol-Q6_K_L", repo, 1), model("Smol-Q6_K", repo, 2)];
    for text in [
        "Smol-Q6_K",
        " smol-q6_k\n",
        "SMOL-Q6_K:Latest",
        "Smol-Q6_K.GGUF",
        "Smol-Q6_K.gguf:latest",
        &format!("smol-q6_k@{}", all[1].id.short()),
        "org/smol-gguf:q6_k",
        "hf.co/org/Smol-GGUF:Smol-Q6_K",
        "https://huggingface.co/org/Smol-GGUF/blob/main/Smol-Q6_K.gguf",
    ] {
        assert_eq!(id_of(text, &all), Ok(2), "{text}");
    }
    for text in [
        "",
        "@",
        "smol",
        "Smol-Q6_K@zz",
        "org/other",
        "é:latest",
        "ééé",
    ] {
        assert_eq!(id_of(text, &all), Err(Unresolved::NotFound), "{text}");
    }
}

#[test]
fn ambiguous_name_lists_unique_alternatives() {
    let all = [
        model("smol", Some("ann/smol"), 1),
        model("smol", Some("ben/smol"), 2),
        model("smol", None, 3),
    ];
    let Err(Unresolved::Ambiguous(choices)) = id_of("smol", &all) else {
        panic!("one of them was chosen");
    };
    let ids = choices.iter().map(|choice| id_of(choice, &all));
    assert_eq!(ids.collect::<Vec<_>>(), [Ok(1), Ok(2), Ok(3)]);
    assert!(!choices.concat().contains("/models/"), "{choices:?}");
}

#[test]
fn copies_and_exact_case_matches_are_unambiguous() {
    let all = [
        model("smol", Some("ann/smol"), 1),
        model("smol", None, 1),
        model("Smol", None, 2),
    ];
    assert_eq!([id_of("smol", &all), id_of("Smol", &all)], [Ok(1), Ok(2)]);
    let both = Unresolved::Ambiguous(vec!["smol".to_owned(), "Smol".to_owned()]);
    assert_eq!(id_of("SMOL", &all), Err(both));
}

#[test]
fn bare_repository_is_ambiguous_only_in_strict_mode() {
    let all = [model("a-Q4", Some("o/a"), 1), model("a-Q8", Some("o/a"), 2)];
    let any = resolve("o/a", DEFAULT_HUB, all.iter(), Quantization::Any);
    assert_eq!(any, Ok(&all[0]));
    assert!(matches!(id_of("o/a", &all), Err(Unresolved::Ambiguous(_))));
}

#[test]
fn derives_failed_model_name_from_reference() {
    for (reference, name) in [
        ("./gone-2.5-7b.gguf", "gone-2.5-7b"),
        ("my/tiny:1b=/blobs/sha256-ab", "my/tiny:1b"),
        ("/a=b/c.gguf", "c"),
        ("C:\\models\\d.gguf", "d"),
    ] {
        let failed = FailedModel::new(reference.to_owned(), String::new());
        assert_eq!(failed.name, name);
    }
}
