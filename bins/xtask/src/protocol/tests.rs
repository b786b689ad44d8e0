use super::*;

const FRAME: &str = "/// A frame.\nstruct Frame {\n    a: u16,\n    b: [u8; 4],\n}\n\
                     const CONTEXT: &str = \"frame v1\";\n";

fn hash_of(path: &str, text: &str) -> String {
    digest(&[&File::of(path, text)]).unwrap()
}

#[test]
fn a_change_of_the_code_and_no_other_changes_the_hash() {
    let hash = hash_of("frame.rs", FRAME);
    assert_ne!(hash_of("framing.rs", FRAME), hash, "its name counts too");
    for (from, to, is_same) in [
        ("u16", "u32", false),
        ("    a: u16,\n", "", false),
        ("[u8; 4]", "[u8; 5]", false),
        // A context of signatures.
        ("frame v1", "frame v2", false),
        ("A frame.", "What a frame is.", true),
        ("    a: u16,\n", "  a:\n  u16 ,\n", true),
    ] {
        let other = hash_of("frame.rs", &FRAME.replace(from, to));
        assert_eq!(other == hash, is_same, "{to}");
    }
}

#[test]
fn the_wire_is_its_folder_and_what_its_frames_are_made_of_without_tests() {
    assert!(is_wire("messages/src/wire/control.rs"));
    assert!(is_wire("messages/src/record.rs"));
    assert!(!is_wire("messages/src/wire/tests.rs"));
    assert!(!is_wire("messages/src/wire/tests/golden.rs"));
    assert!(!is_wire("messages/src/router.rs"));
}

#[test]
fn the_hash_is_the_last_line_of_the_page_and_nothing_else_changes() {
    let once = with_hash("# Protocol\n\nText.\n", "0a1b");
    assert_eq!(once, format!("# Protocol\n\nText.\n\n{MARK}0a1b`\n"));
    assert_eq!(with_hash(&once, "0a1b"), once);
    assert_eq!(with_hash(&once, "0a1c"), once.replace("0a1b", "0a1c"));
}
