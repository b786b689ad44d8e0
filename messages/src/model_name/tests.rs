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
fn each_spelling_means_the_same_model() {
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
fn a_name_of_different_files_is_refused_with_a_spelling_for_each() {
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
fn copies_and_names_in_another_case_are_not_ambiguous() {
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
fn a_repository_means_any_of_its_models_unless_one_is_to_be_removed() {
    let all = [model("a-Q4", Some("o/a"), 1), model("a-Q8", Some("o/a"), 2)];
    let any = resolve("o/a", DEFAULT_HUB, all.iter(), Quantization::Any);
    assert_eq!(any, Ok(&all[0]));
    assert!(matches!(id_of("o/a", &all), Err(Unresolved::Ambiguous(_))));
}

#[test]
fn a_missing_file_has_the_name_that_its_model_would_have() {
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
