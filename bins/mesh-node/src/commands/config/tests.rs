//! What `config show` prints can be copied into the file, and an edit changes one key alone.

use super::{change, edited, from_anywhere, from_here, lines, shown, value_of, way_to};
use crate::check::tests::Folder;
use crate::cli::Serve;
use crate::file::{self, File, TEMPLATE};
use std::fs;
use std::path::Path;

#[test]
#[cfg(feature = "llama")]
fn settings_for_a_model_that_there_is_not_are_a_fault() {
    let home = Folder::new("unmatched");
    for (name, is_known) in [("builtin", true), ("Builtin.gguf", true), ("bultin", false)] {
        let text = format!("models = 'builtin'\n[llama.models.\"{name}\"]\ncontext = 4096\n");
        fs::write(home.0.join("config.toml"), text).unwrap();
        let faults = super::check(&home.0).faults;
        let why = "no model has this name. The models are: builtin";
        let expected = format!("config.toml: llama.models.{name}: {why}");
        assert_eq!(faults, if is_known { vec![] } else { vec![expected] });
    }
}

#[test]
fn what_is_shown_is_a_file_that_says_the_same_and_never_the_key() {
    let home = Folder::new("show");
    fs::write(home.0.join("api.key"), "a-secret\n").unwrap();
    for text in [
        "",
        "engine = 'scripted'\nauto_update = 'notify'",
        "models = ['builtin', './a \"b\".gguf', 'c\\d']\nlog = 'json'\napi_key_file = 'api.key'\n\
         api = '0.0.0.0:1'\nconsole = '[::1]:2'\nlisten = ['127.0.0.1:3', '[::1]:4']\n\
         neighbours_sought = 3\nneighbours_kept = 20\nengine = 'scripted'\nscripted_rate = 7",
    ] {
        let read = |text: &str| {
            let (file, unknown) = File::parse(text).unwrap();
            assert_eq!(unknown, Vec::<String>::new(), "{text}");
            let config = file::config(&home.0, &file, &Serve::default()).unwrap();
            (file, config)
        };
        let (file, config) = read(text);
        let printed = lines(&file, &config).join("\n");
        let (again, same) = read(&printed);
        let mut answers = [shown(&file, &config, None), shown(&again, &same, None)];
        for answer in &mut answers {
            answer["sources"].take();
        }
        assert_eq!(answers[0], answers[1], "{printed}");
        let mut keys = [lines(&file, &config), lines(&again, &same)];
        for lines in &mut keys {
            lines.retain(|line| !line.starts_with("# from "));
        }
        assert_eq!(keys[0], keys[1]);
        for key in ["log", "mdns"] {
            let source = match text.contains(key) {
                true => "config.toml",
                false => "the defaults",
            };
            let begin = format!("# from {source}: ");
            let line = printed.lines().find_map(|line| line.strip_prefix(&begin));
            assert!(line.is_some_and(|keys| keys.contains(key)), "{printed}");
            assert_eq!(shown(&file, &config, None)["sources"][key], source);
        }
        let json = shown(&file, &config, None).to_string();
        let is_set = config.api_key.is_some();
        assert_eq!(printed.contains("# an API key is set"), is_set, "{printed}");
        let answer = format!("{printed}{json}");
        assert!(!answer.contains("a-secret"), "{answer}");
        // All keys of the file are shown, except those without a meaning for this engine.
        for key in super::names(file::KEYS) {
            let left_out = match key {
                "api_key_file" => !is_set,
                "scripted_rate" => !text.contains("scripted"),
                "otlp" | "drain" | "auto_update" | "public" | "public_url" => {
                    !text.contains(&format!("{key} ="))
                }
                "person" => !text.contains("person"),
                "upstream_key_file" => !text.contains("upstream_key_file"),
                _ => false,
            };
            let shows = printed.contains(&format!("\n{key} = "));
            assert_eq!(shows, !left_out, "{key}: {printed}");
        }
    }
}

/// The file after `config set`, or after `config unset` where there is no value.
fn after(text: &str, key: &str, value: Option<&str>) -> String {
    let way = way_to(key);
    let value = value.map(|value| value_of(way[way.len() - 1], value));
    edited(text, &way, value.as_ref()).unwrap()
}

#[test]
fn a_value_is_read_as_the_file_has_it_or_as_a_word() {
    for (key, given, written) in [
        ("scripted_rate", "8080", "8080"),
        ("log", "json", "\"json\""),
        ("log", "\"json\"", "\"json\""),
        ("api", "127.0.0.1:9400", "\"127.0.0.1:9400\""),
        ("api", "[::1]:9400", "\"[::1]:9400\""),
        ("models", "builtin", "[\"builtin\"]"),
        ("models", "'a, b'", "[\"a, b\"]"),
        ("models", "builtin, ./b.gguf", "[\"builtin\", \"./b.gguf\"]"),
        ("models", "7", "[\"7\"]"),
        ("models", "", "[]"),
        ("listen", "['[::]:7']", "[\"[::]:7\"]"),
        ("listen", "[::]:7,0.0.0.0:7", "[\"[::]:7\", \"0.0.0.0:7\"]"),
        (
            "api_key_file",
            "a\nlog = 'json'",
            "\"\"\"\na\nlog = 'json'\"\"\"",
        ),
    ] {
        assert_eq!(value_of(key, given).to_string(), written, "{key} {given}");
    }
}

#[test]
fn comments_order_unknown_keys_and_line_ends_stay() {
    let text = "# mine\r\ncolour = 'red'  # who knows\r\n\r\n  log='json' # why\r\nmodels = [\r\n \
                'a', # one\r\n 'b']\r\n[more]\r\nlog = 1\r\n";
    let edits = [
        ("log", Some("pretty"), "log='json'", "log=\"pretty\""),
        ("log", None, "  log='json' # why\r\n", ""),
        (
            "models",
            Some("c"),
            "models = [\r\n 'a', # one\r\n 'b']",
            "# one\r\nmodels = [\"c\"]",
        ),
        ("models", None, "models = [\r\n 'a', # one\r\n 'b']\r\n", ""),
        ("api", Some("x"), "[more]", "api = \"x\"\r\n[more]"),
        ("api", None, "", ""),
    ];
    for (key, value, old, new) in edits {
        let expected = text.replacen(old, new, 1);
        assert_eq!(after(text, key, value), expected, "{key} {value:?}");
    }
    // A last line without an end gets one.
    let log = Some("json");
    assert_eq!(
        after("colour = 1", "log", log),
        "colour = 1\nlog = \"json\"\n"
    );
    assert_eq!(after("", "log", log), "log = \"json\"\n");
    assert_eq!(after("log = 'x'", "log", None), "");
}

#[test]
fn a_key_of_the_template_is_set_below_its_line_and_goes_without_a_trace() {
    let set = after(&TEMPLATE, "api", Some("127.0.0.1:1"));
    let mut lines = set.lines();
    assert!(lines.any(|line| line.starts_with("# api = ")));
    assert_eq!(lines.next(), Some("api = \"127.0.0.1:1\""));
    assert_eq!(after(&set, "api", None), *TEMPLATE);
}

#[test]
fn a_key_within_a_table_is_set_in_whatever_form_the_table_has() {
    let tables = "[llama]\nexact = true # why\n\n[llama.models.\"a.b\"]\ncontext = 5\n";
    for (text, key, value, expected) in [
        (
            "log = \"json\"\n",
            "llama.threads",
            Some("4"),
            "log = \"json\"\nllama.threads = 4\n",
        ),
        ("llama.threads = 4\n", "llama.threads", None, ""),
        (
            "llama.threads = 4\nlog = \"json\"\nllama.exact = true\n",
            "log",
            Some("pretty"),
            "llama.threads = 4\nlog = \"pretty\"\nllama.exact = true\n",
        ),
        (
            tables,
            "llama.threads",
            Some("4"),
            "[llama]\nexact = true # why\nthreads = 4\n\n[llama.models.\"a.b\"]\ncontext = 5\n",
        ),
        (
            tables,
            "llama.models.a.b.memory",
            Some("6GiB"),
            "[llama]\nexact = true # why\n\n[llama.models.\"a.b\"]\ncontext = 5\n\
             memory = \"6GiB\"\n",
        ),
        (
            tables,
            "llama.models.\"a.b\".context",
            None,
            "[llama]\nexact = true # why\n\n[llama.models.\"a.b\"]\n",
        ),
        (
            "llama = { exact = true } # all\n",
            "llama.devices",
            Some("CUDA0,CUDA1"),
            "llama = { exact = true, devices = [\"CUDA0\", \"CUDA1\"] } # all\n",
        ),
        (
            "llama = { exact = true, threads = 2 }\n",
            "llama.exact",
            None,
            "llama = { threads = 2 }\n",
        ),
        (
            "llama = {\n # half\n threads = 2,\n exact = true,\n}\n",
            "llama.exact",
            None,
            "llama = {\n # half\n threads = 2,\n}\n",
        ),
        (tables, "llama", None, "\n"),
        ("# mine\nllama.threads = 4\n", "llama", None, "# mine\n"),
    ] {
        assert_eq!(after(text, key, value), expected, "{key}");
    }
    assert_eq!(way_to("llama.models.x"), ["llama", "models", "x"]);
    assert_eq!(way_to("llama.models.\"x.y\""), ["llama", "models", "x.y"]);
}

#[test]
fn a_key_that_is_set_below_a_table_is_a_key_of_the_file() {
    let models = "[llama.models.\"x\"]\ncontext = 4096\n";
    // A stored template may not name `llama`, and a file may end in the key's line.
    let of_old = TEMPLATE.replace("# llama = ", "# ");
    for text in [
        &*format!("{}{models}", *TEMPLATE),
        &of_old,
        TEMPLATE.trim_end(),
    ] {
        let set = after(text, "llama.threads", Some("6"));
        let set = after(&set, "api", Some("127.0.0.1:1"));
        let table: toml::Table = toml::from_str(&set).unwrap();
        assert_eq!(table["api"].as_str(), Some("127.0.0.1:1"), "{set}");
        assert_eq!(table["llama"]["threads"].as_integer(), Some(6), "{set}");
    }
}

#[test]
fn a_table_in_the_place_of_a_value_is_left_to_an_editor() {
    let json = value_of("log", "json");
    // The third one has line ends of two kinds, and one of them is part of a value.
    for text in [
        "[log]\nx = 1\n",
        "log.x = 1\nlog.y = 2\n",
        "x = '''1\n2'''\r\n",
    ] {
        let refused = edited(text, &["log"], Some(&json)).unwrap_err();
        assert!(refused.to_string().contains("editor"), "{text}: {refused}");
    }
}

#[test]
fn what_would_not_be_valid_is_refused_with_the_sentence_of_the_check_and_not_written() {
    let folder = Folder::new("edit");
    let home = folder.0.join("home");
    let path = home.join("config.toml");
    let read = || fs::read_to_string(&path);
    let set = |key, value| change_quietly(&home, key, Some(value));
    for (key, value, why) in [
        ("colour", "red", "models, engine, scripted_rate, upstreams"),
        ("llama.colour", "red", "threads, context, parallel"),
        ("llama.threads", "many", "threads"),
        (
            "llama.threads",
            "0",
            "config.toml: llama: threads must be a number from",
        ),
        ("llama.models.a.context", "0", "must be a number from"),
        ("log", "loud", "must be \"pretty\" or \"json\""),
        ("api", "localhost:x", "for example api = \"127.0.0.1:9337\""),
        ("api", "0.0.0.0:9337", "Set `api_key_file`"),
        ("scripted_rate", "fast", "scripted_rate"),
        (
            "upstreams",
            "example.com:11434",
            "enter only the server's address",
        ),
    ] {
        let refused = format!("{:#}", set(key, value).unwrap_err());
        assert!(refused.contains(why), "{key} {value}: {refused}");
        assert!(read().is_err(), "{key} {value} is written");
    }
    set("log", "json").unwrap();
    assert_eq!(read().unwrap(), after(&TEMPLATE, "log", Some("json")));
    change_quietly(&home, "log", None).unwrap();
    assert_eq!(read().unwrap(), *TEMPLATE);
    // Two faults are fixed one after the other; a third is not let in.
    fs::write(&path, "log = 'loud'\napi = 'localhost:x'\ncolour = 'red'\n").unwrap();
    assert!(set("scripted_rate", "fast").is_err());
    let refused = format!("{:#}", set("api", "0.0.0.0:9337").unwrap_err());
    assert!(refused.contains("Set `api_key_file`"), "{refused}");
    assert!(change_quietly(&home, "colours", None).is_err());
    change_quietly(&home, "log", None).unwrap();
    change_quietly(&home, "colour", None).unwrap();
    set("api", "127.0.0.1:1").unwrap();
    assert_eq!(read().unwrap(), "api = \"127.0.0.1:1\"\n");
    assert!(set("log", "loud").is_err());
}

#[test]
fn a_model_of_the_current_folder_gets_its_whole_path() {
    // Tests run in the folder of their package.
    let models = ["./Cargo.toml", "builtin", "gone"].map(Into::into);
    let path = std::env::current_dir().unwrap().join("Cargo.toml");
    let expected = vec![path.to_str().unwrap(), "builtin", "gone"];
    assert_eq!(from_anywhere(&models, Path::new("/none")), expected.into());
    let key = |file: &str| from_here(&file.into(), Path::new("/none"));
    assert_eq!(key("Cargo.toml"), path.to_str().unwrap().into());
    assert_eq!(key("gone"), "gone".into());
}

fn change_quietly(
    home: &Path,
    key: &str,
    value: Option<&str>,
) -> anyhow::Result<Option<toml::Value>> {
    change(home, key, value, |_| ())
}

#[test]
fn a_value_on_the_command_line_is_read_like_one_in_the_file() {
    let cases = [
        (
            "models",
            r#"["C:\temp\new.gguf"]"#,
            vec![r"C:\temp\new.gguf"].into(),
        ),
        (
            "models",
            r#""C:\Users\a.gguf""#,
            vec![r"C:\Users\a.gguf"].into(),
        ),
        ("with", "anna,bob", vec!["anna", "bob"].into()),
        ("context", "128.000", toml::Value::from("128.000")),
    ];
    for (key, text, value) in cases {
        assert_eq!(super::value_of(key, text), value);
    }
}
