//! How a config.toml is read, and which value is in force.

use super::{EngineKind, Serve};
use super::{File, KEYS, TEMPLATE, below_home, config};
use crate::check::tests::Folder;
use node::Engine;
use std::path::{Path, PathBuf};

fn fault(text: &str) -> String {
    let error = File::parse(text).err();
    let error = error.unwrap_or_else(|| panic!("{text} is read"));
    format!("{error:#}")
}

#[test]
fn a_fault_is_one_line_with_the_line_of_the_file() {
    for (text, parts) in [
        ("models = [\n", &["line"][..]),
        ("api = 'x'", &["line 1", "api = 'x'"]),
        (
            "api = 'node.lan:9337'",
            &["for example api = \"127.0.0.1:9337\""],
        ),
        (
            "console = '127.0.0.1:99999'",
            &["for example console = \"127"],
        ),
        (
            "listen = ['127.0.0.1:1', 'x']",
            &["for example listen = [\"0.0.0.0"],
        ),
        ("\n\napi = 5.5 # five", &["line 3", "api = 5.5"]),
        (
            "[llama]\nthreads = many",
            &["line 2 (`threads = many`)", "for example threads = 6"],
        ),
        (
            "llama.models.a = { memory = [] }",
            &["line 1", "memory must be a size"],
        ),
        ("llama = 3", &["line 1", "a table of settings"]),
        ("neighbours_kept = 70000", &["line 1", "up to 65535"]),
        (
            "models = [\n  a.gguf,\n]",
            &["line 2", "a valid line looks like models = [\""],
        ),
        ("mdns = true\nmdns = false", &["line 2", "duplicate"]),
        ("models = 5", &["line 1", "models", "a list of values"]),
        ("scripted_rate = -1", &["line 1", "scripted_rate"]),
        ("engine = 'steam'", &["engine", "steam", "\"llama\""]),
        ("log = 'loud'", &["log", "loud", "\"pretty\""]),
        ("neighbours_sought = 0", &["neighbours_sought = 0", "one"]),
        ("neighbours_sought = 9\nneighbours_kept = 35", &["35", "36"]),
        ("neighbours_kept = 897", &["897", "896"]),
        ("just words", &["line 1"]),
    ] {
        let line = fault(text);
        assert_eq!(line.lines().count(), 1, "{text}: {line}");
        for of_rust in ["u16", "u32", "struct", "sequence"] {
            assert!(!line.contains(of_rust), "{text}: {line}");
        }
        for part in parts {
            assert!(line.contains(part), "{text}: {line}");
        }
    }
    let long = format!("api = '{}'", "x".repeat(10_000));
    assert!(fault(&long).len() < 500);
}

#[test]
fn a_list_may_be_its_only_text() {
    let text = "models = 'builtin'\nlisten = '127.0.0.1:1'\nhosts = 'a'\norigins = '*'\n\
                llama = { devices = 'GPU0' }";
    let (file, _) = File::parse(text).unwrap();
    assert_eq!(
        (&*file.models, &*file.hosts),
        (&["builtin".into()][..], &["a".into()][..])
    );
    assert_eq!(
        (
            file.listen.len(),
            file.origins.len(),
            file.llama.devices.len()
        ),
        (1, 1, 1)
    );
}

#[test]
fn a_file_is_read_in_the_encodings_in_which_programs_on_windows_save_it() {
    let home = Folder::new("encodings");
    let path = home.0.join("config.toml");
    let text = "hosts = [\"b\u{fc}ro\u{1f310}\"]\n";
    let units = || {
        format!("\u{feff}{text}")
            .encode_utf16()
            .collect::<Vec<u16>>()
    };
    let in_order = |bytes: fn(u16) -> [u8; 2]| units().into_iter().flat_map(bytes).collect();
    for bytes in [
        text.as_bytes().to_vec(),
        format!("\u{feff}{text}").into_bytes(),
        in_order(u16::to_le_bytes),
        in_order(u16::to_be_bytes),
    ] {
        std::fs::write(&path, bytes).unwrap();
        let (file, unknown) = File::read(&home.0).unwrap();
        assert_eq!(
            (&*file.hosts, unknown.len()),
            (&["b\u{fc}ro\u{1f310}".into()][..], 0)
        );
    }
    let key = "\u{feff}secret\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes);
    std::fs::write(home.0.join("api.key"), key.collect::<Vec<u8>>()).unwrap();
    let (file, _) = File::parse("api_key_file = 'api.key'").unwrap();
    let config = config(&home.0, &file, &Serve::default()).unwrap();
    assert_eq!(config.api_key.as_deref().map(str::trim), Some("secret"));
    std::fs::write(&path, b"hosts = [\"b\xfcro\"]\n").unwrap();
    let why = format!("{:#}", File::read(&home.0).err().unwrap());
    assert!(why.contains("not UTF-8 text: save it"), "{why}");
}

#[test]
fn unknown_keys_are_named_and_the_template_has_none() {
    let (_, unknown) = File::parse("modles = []\nmodels = []\n[more]\n").unwrap();
    assert_eq!(unknown, ["modles", "more"]);
    // With its comment marks taken away it is a whole configuration.
    let lines = TEMPLATE.lines().skip(3);
    let text: Vec<&str> = lines.map(|line| line.trim_start_matches("# ")).collect();
    let (file, unknown) = File::parse(&text.join("\n")).unwrap();
    assert_eq!(unknown, Vec::<String>::new());
    assert_eq!((file.listen.len(), file.set.len()), (2, KEYS.len()));
    assert_eq!(file.engine, Some(EngineKind::Llama));
}

#[test]
fn one_number_of_neighbours_gives_the_other_in_proportion() {
    for (text, low, high) in [
        ("", 64, 256),
        ("neighbours_sought = 3", 3, 12),
        ("neighbours_kept = 100", 25, 100),
        ("neighbours_sought = 3\nneighbours_kept = 20", 3, 20),
    ] {
        let (file, _) = File::parse(text).unwrap();
        let config = config(Path::new("/no/such/home"), &file, &Serve::default()).unwrap();
        let neighbourhood = (config.neighbourhood.low(), config.neighbourhood.high());
        assert_eq!(neighbourhood, (low, high), "{text}");
    }
}

#[test]
fn a_flag_wins_over_the_file_and_the_file_over_the_default() {
    let file = "models = ['a']\nengine = 'scripted'\nscripted_rate = 7\n\
                api = '127.0.0.1:1'\nlisten = ['127.0.0.1:2']";
    let flags = "--model b --model c --engine llama --api 127.0.0.1:3 --listen 127.0.0.1:4";
    let [fast, usual] = [7, 50].map(|rate| Engine::Scripted { rate });
    for (file, flags, models, engine, addresses) in [
        (file, "", "a", fast, "127.0.0.1:1 127.0.0.1:2"),
        (file, flags, "b c", Engine::Llama, "127.0.0.1:3 127.0.0.1:4"),
        ("", "--engine scripted", "", usual, "127.0.0.1:9337"),
        ("", "", "", Engine::Llama, "127.0.0.1:9337"),
    ] {
        let flags: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
        let (file, _) = File::parse(file).unwrap();
        let used = config(
            Path::new("/no/such/home"),
            &file,
            &crate::flags::read(&flags),
        )
        .unwrap();
        assert_eq!((&*used.models.join(" "), used.engine), (models, engine));
        let found = [&[used.api][..], &used.listen].concat();
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert_eq!(found.join(" "), addresses);
    }
}

#[test]
fn a_path_below_the_users_folder_is_read_as_shells_do() {
    #[expect(clippy::disallowed_methods, reason = "binaries read the environment")]
    let home = PathBuf::from(std::env::var_os("HOME").expect("a user's folder"));
    assert_eq!(
        below_home("~/models/a.gguf".into()),
        home.join("models/a.gguf")
    );
    for as_it_is in ["/a/~/b", "a~", "~other/b", "./~"] {
        assert_eq!(below_home(as_it_is.into()), PathBuf::from(as_it_is));
    }
}

#[test]
fn the_home_of_another_user_is_to_be_written_in_full() {
    let why = super::home(Some("~root/mesh".into())).unwrap_err();
    let why = why.to_string();
    assert!(why.contains("use the folder's full path"), "{why}");
    assert!(super::home(Some("./~odd".into())).is_ok());
}

#[test]
fn a_windows_path_in_double_quotes_is_that_path() {
    for path in [
        r"C:\Users\anna\qwen.gguf",
        r"D:\temp\new.gguf",
        r"C:\Users\O'Neil\a #1.gguf",
        r"\\nas\models\b.gguf",
        r"keys\team.key",
    ] {
        let text = format!("models = [\r\n  \"{path}\", # mine\r\n]\r\napi_key_file = \"{path}\"");
        let (file, _) = File::parse(&text).unwrap();
        assert_eq!(
            (file.models, file.api_key_file),
            (vec![path.to_owned()], Some(path.into()))
        );
    }
    let escaped = r#"models = ["C:\\temp\\new.gguf", "caf\u00e9.gguf", 'C:\a']"#;
    assert_eq!(
        File::parse(escaped).unwrap().0.models,
        [r"C:\temp\new.gguf", "café.gguf", r"C:\a"]
    );
}

#[test]
fn a_value_with_one_meaning_is_taken_however_it_is_typed() {
    let typed = "name = 42\nperson = “anna”\napi = localhost:9400 # mine\nconsole = 3200\n\
                 mdns = Yes\nsandbox = 'false'\nlog = 'JSON'\notlp = 'localhost:4318'\n\
                 models = C:\\models\\a b.gguf\n\
                 [llama]\nthreads = \"6\"\ncontext = 32k\nmemory = 1.5 GB\nidle_unload = 1h30m\n\
                 models.a.parallel = 4.0";
    let clean = "name = '42'\nperson = 'anna'\napi = '127.0.0.1:9400'\nconsole = '127.0.0.1:3200'\n\
                 mdns = true\nsandbox = false\nlog = 'json'\notlp = 'http://localhost:4318'\n\
                 models = ['C:\\models\\a b.gguf']\n\
                 [llama]\nthreads = 6\ncontext = 32768\nmemory = 1610612736\nidle_unload = 5400\n\
                 models.a.parallel = 4";
    let [typed, clean] = [typed, clean].map(|text| format!("{:?}", File::parse(text).unwrap()));
    assert_eq!(typed, clean);
}

#[test]
fn a_damaged_file_is_read_or_refused_in_one_line() {
    let whole = TEMPLATE.replace("\n# ", "\n");
    let whole: Vec<char> = whole
        .chars()
        .skip_while(|it| *it != '\n')
        .skip(40)
        .collect();
    let noise = ['"', '\'', '\\', '=', '#', '\n', '[', '“', 'é', '.'];
    let mut refused = 0;
    for at in (0..whole.len()).step_by(3) {
        let mut text = whole.clone();
        text[at] = noise[at % noise.len()];
        if let Err(why) = File::parse(&String::from_iter(text)) {
            assert_eq!(format!("{why:#}").lines().count(), 1, "{why:#}");
            refused += 1;
        }
    }
    assert!((20..whole.len() / 3 - 20).contains(&refused), "{refused}");
}

#[test]
fn a_dot_between_thousands_and_a_comment_after_a_tab_change_no_value() {
    let text = "hosts = node.lan\t# mine\n[llama]\ncontext = 128.000 # long\r\nthreads = 6.0\n";
    let plain = "hosts = ['node.lan']\n[llama]\ncontext = 128000\nthreads = 6\n";
    let read = |text| format!("{:?}", File::parse(text).unwrap());
    assert_eq!(read(text), read(plain));
    let refused = File::parse("llama = { context = 128.000 }").unwrap_err();
    assert!(refused.to_string().contains("32768"), "{refused}");
}

#[test]
fn a_fault_shows_no_secret() {
    for (text, shown) in [
        (
            "[mcp.a]\nurl = https://me:SECRET@host/?k=SECRET",
            "`url = …`",
        ),
        ("[mcp.a]\nheaders = 'Bearer SECRET'", "`headers = …`"),
        ("[mcp.a.env]\nA = 'SECRET' 'b'", "`A = …`"),
        (
            "[mcp.a]\nargs = [\n'--key', 'SECRET=' 'b'\n]",
            "line 3 (`…`)",
        ),
        ("mcp.a.args = [\n'SECRET' 'b'\n]", "line 2 (`…`)"),
        (
            "[mcp.a]\ncommand = 'a'\n[llama]\nthreads = 'x'",
            "threads = 'x'",
        ),
        ("relays = 'relay.lan#SECRET' 'b'", "relay.lan"),
        ("otlp = 'http://me:SECRET@host' 'b'", "http://host"),
    ] {
        let line = fault(text);
        assert!(line.contains(shown) && !line.contains("SECRET"), "{line}");
    }
}
