//! The errors on configurations that cannot be served.

use super::check;
use crate::cli::Serve;
use crate::file::{self, File};
use std::fs;
use std::path::{Path, PathBuf};

/// A home that does not exist.
const NOWHERE: &str = "/no/such/home";

fn flags(arguments: &[&str]) -> Serve {
    let arguments = arguments.iter().map(ToString::to_string);
    crate::flags::read(&arguments.collect::<Vec<_>>())
}

/// The first error on this config.toml and these flags; nothing where they are valid.
fn said(home: &Path, text: &str, arguments: &[&str]) -> Option<String> {
    let serve = flags(arguments);
    let file: File = toml::from_str(text).unwrap();
    let checked = file::config(home, &file, &serve).and_then(|config| check(&config, &serve));
    let fault = checked.map_or_else(Some, |of_models| of_models.into_iter().next());
    fault.map(|error| format!("{error:#}"))
}

#[test]
fn each_fault_of_the_file_is_a_sentence_with_its_key_and_a_way_out() {
    for (text, way_out) in [
        ("api = '127.0.0.1:0'", "Choose a fixed port"),
        ("console = '127.0.0.1:0'", "Choose a fixed port"),
        ("api = '0.0.0.0:9337'", "Set `api_key_file`"),
        ("console = '[::]:3131'", "127.0.0.1:3131"),
        ("api_key_file = 'none'", "/no/such/home/none"),
        ("models = ['/no/file.gguf']", "no file at /no/file.gguf"),
        ("models = ['nobody']", "models/nobody.gguf. Put the model"),
        (
            "models = ['https://a/b/c.gguf']",
            "models/c.gguf and use the name c.gguf",
        ),
        (
            "models = ['hf://org/repo']",
            "Run `mesh-node pull hf://org/repo`",
        ),
        ("hosts = ['http://a']", "Leave out the scheme"),
        ("hosts = ['a:80']", "Leave out the scheme"),
        ("origins = ['localhost:3000']", "http://localhost:3000"),
        ("origins = ['http://a/']", "without a path"),
        (
            "origins = ['http://*.example.org']",
            "`*` on its own allows",
        ),
        ("origins = ['https://bücher.de']", "xn--"),
        ("origins = ['http://a:070']", "http://localhost:3000"),
        // Tests run in the folder of their package.
        ("models = ['Cargo.toml']", "use ./Cargo.toml"),
        ("models = ['scripted']", "engine = \"scripted\""),
        (
            "engine = 'scripted'\nmodels = ['builtin']",
            "engine = \"llama\"",
        ),
    ] {
        let line = said(Path::new(NOWHERE), text, &[]);
        let line = line.unwrap_or_else(|| panic!("{text} passes"));
        let (key, _) = text.lines().last().unwrap().split_once(" = ").unwrap();
        // Behind its key stands the model that is meant.
        let end = if key == "models" { " " } else { ":" };
        let at = format!("{NOWHERE}/config.toml: {key}{end}");
        assert!(line.starts_with(&at), "{text}: {line}");
        assert!(line.contains(way_out), "{text}: {line}");
        assert!(!line.contains("--engine") && !line.contains('\n'), "{line}");
    }
}

#[test]
fn each_fault_of_a_flag_names_the_flag_and_not_the_file() {
    for (arguments, way_out) in [
        ("--api 0.0.0.0:9337", "Set `--api-key-file`"),
        ("--console [::]:3131", "127.0.0.1:3131"),
        ("--api-key-file /none", "/none"),
        ("--api-key-file /dev/null", "one line"),
        ("--model nobody", "there is no file at"),
        ("--model scripted", "--engine scripted"),
        ("--engine scripted --model builtin", "--engine llama"),
    ] {
        let arguments: Vec<&str> = arguments.split(' ').collect();
        let flag = match arguments[arguments.len() - 2..] {
            ["--model", model] => format!("--model {model}:"),
            [flag, ..] => format!("{flag}:"),
            [] => unreachable!("each has a flag"),
        };
        // The file is valid, and the flag wins.
        let line = said(Path::new(NOWHERE), "api = '127.0.0.1:1'", &arguments);
        let line = line.unwrap_or_else(|| panic!("{arguments:?} passes"));
        assert!(line.starts_with(&flag), "{arguments:?}: {line}");
        assert!(line.contains(way_out), "{arguments:?}: {line}");
        assert!(!line.contains("config.toml"), "{arguments:?}: {line}");
    }
}

#[test]
fn what_can_be_served_passes() {
    for text in [
        "",
        "engine = 'scripted'\nmodels = ['scripted']",
        "api = '[::1]:9337'",
    ] {
        assert_eq!(said(Path::new(NOWHERE), text, &[]), None, "{text}");
    }
    let llama = ["--engine", "llama"];
    assert_eq!(
        said(Path::new(NOWHERE), "engine = 'scripted'", &llama),
        None
    );
}

#[test]
fn the_command_line_is_refused_where_none_of_its_models_can_be_served() {
    let started = |text: &str, arguments: &[&str]| {
        let serve = flags(arguments);
        let file: File = toml::from_str(text).unwrap();
        let config = file::config(Path::new(NOWHERE), &file, &serve).unwrap();
        check(&config, &serve).map(|of_models| of_models.len())
    };
    let served = cfg!(feature = "llama");
    let gone = ["--model", "gone"];
    assert!(started("", &gone).is_err());
    assert_eq!(started("models = ['gone']", &[]).ok(), served.then_some(1));
    let one_of_two = [&gone[..], &["--model", "builtin"]].concat();
    assert_eq!(started("", &one_of_two).ok(), served.then_some(1));
}

/// A folder with a `models` folder, gone with the value.
pub(crate) struct Folder(pub(crate) PathBuf);

impl Folder {
    pub(crate) fn new(name: &str) -> Self {
        let mark = format!("mesh-check-{}-{name}", std::process::id());
        let path = std::env::temp_dir().join(mark);
        fs::create_dir_all(path.join("models")).unwrap();
        Self(path)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Nothing where this build has llama.cpp, else the sentence that it has not.
fn expect_served(line: Option<&str>) {
    assert_eq!(line.is_none(), cfg!(feature = "llama"), "{line:?}");
    for part in [
        "built without llama.cpp",
        "cargo build --release -p mesh-node",
    ] {
        assert!(line.is_none_or(|line| line.contains(part)), "{line:?}");
    }
}

#[test]
fn the_header_of_a_model_file_is_read_by_path_and_by_name() {
    let home = Folder::new("models");
    let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
    let whole = fs::read(sources.join("../../runtime/engine/models/model/builtin.gguf")).unwrap();
    let mut swollen = whole[..64].to_vec();
    // A count of keys that no file holds.
    swollen[16..24].copy_from_slice(&u64::MAX.to_le_bytes());
    for (name, bytes, hint) in [
        ("whole", &whole[..], None),
        ("empty", b"", Some("the file is empty")),
        ("text", b"This is a text.\n", Some("not a GGUF file")),
        ("half", &whole[..whole.len() / 2], Some("damaged")),
        ("tail", &whole[..whole.len() - 1], Some("damaged")),
        ("hostile", &swollen, Some("damaged")),
    ] {
        let path = home.0.join(format!("models/{name}.gguf"));
        fs::write(&path, bytes).unwrap();
        let path = path.to_str().unwrap();
        for reference in [path, name, &format!("{name}.gguf")] {
            let line = said(&home.0, "", &["--model", reference]);
            match hint {
                None => expect_served(line.as_deref()),
                Some(hint) => {
                    let line = line.unwrap_or_else(|| panic!("{reference} passes"));
                    assert!(line.contains(path) && line.contains(hint), "{line}");
                }
            }
        }
    }
    expect_served(said(&home.0, "models = ['builtin']", &[]).as_deref());
}

#[test]
fn a_model_beside_the_file_is_found_from_anywhere() {
    let home = Folder::new("beside");
    fs::write(home.0.join("own.gguf"), "").unwrap();
    let file: File = toml::from_str("models = ['own.gguf', 'gone', 'builtin']").unwrap();
    let config = file::config(&home.0, &file, &flags(&[])).unwrap();
    let own = home.0.join("own.gguf");
    assert_eq!(config.models, [own.to_str().unwrap(), "gone", "builtin"]);
}
