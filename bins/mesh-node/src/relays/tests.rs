use super::*;

fn from(flag: &[&str], file: &[&str]) -> Result<Vec<RelayAccess>> {
    let texts = |of: &[&str]| of.iter().map(|text| (*text).to_owned()).collect();
    let file = File {
        relays: texts(file),
        ..File::default()
    };
    let serve = Serve {
        relays: texts(flag),
        ..Serve::default()
    };
    chosen(Path::new("/mesh"), &file, &serve)
}

fn urls(of: Result<Vec<RelayAccess>>) -> Vec<String> {
    let found = of.unwrap().into_iter();
    found.map(|of| of.relay.url.to_string()).collect()
}

#[test]
fn a_flag_wins_over_the_file_and_one_relay_counts_once() {
    let (a, b) = ("https://a.example.org/", "https://b.example.org/");
    assert_eq!(urls(from(&[], &[])), [""; 0]);
    assert_eq!(urls(from(&[], &[a])), [a]);
    assert_eq!(urls(from(&[b, "B.example.org:443"], &[a])), [b]);
}

#[test]
fn the_public_relays_have_a_word_and_are_shown_nothing() {
    let public = from(&["Public"], &[]).unwrap();
    assert!(!public.is_empty() && public.len() <= RELAYS_MAX);
    let is_open = |of: &RelayAccess| of.relay.is_sound() && of.relay.serves == Serves::Anybody;
    assert!(public.iter().all(is_open), "{public:?}");
}

#[test]
fn relays_of_nostr_have_room_beside_the_public_ones() {
    let all = urls(from(&["public", "wss://a.example.org"], &[]));
    assert_eq!((all.len(), &*all[0]), (RELAYS_MAX, "wss://a.example.org/"));
    let many: Vec<String> = (0..5).map(|n| format!("wss://{n}a.example.org")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    assert!(from(&many, &[]).is_err());
}

#[test]
fn what_is_wrong_is_said_with_its_place() {
    let why = from(&["http://a.example.org"], &[])
        .unwrap_err()
        .to_string();
    assert!(why.starts_with("--relay: enter the relay's"), "{why}");
    let why = from(&[], &["x y"]).unwrap_err().to_string();
    assert!(why.starts_with("/mesh/config.toml: relays: "), "{why}");
    let why = from(&["public", "a.example.org"], &[])
        .unwrap_err()
        .to_string();
    assert!(why.contains("at most 4 relays"), "{why}");
}
