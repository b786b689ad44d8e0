use super::*;
use chats::ChatId;
use chats::store::{
    CHUNK_BYTES, Clock, Deleted, Done, Fault, Install, Label, Operation, Part, Parts, SCAN_MAX,
    Stamp, Summary,
};
use messages::{Digest, Speaker, Turn};

type Home = Store<Memory>;

const ID: ChatId = ChatId(1);
const PICTURE: &str = "![picture](0000000000000007)";
const RELEASED: &str = r#"{"title":"One","updated":5,"system":"Be brief"}
{"role":"user","content":"One","by":""}
{"role":"assistant","content":"Two","by":""}"#;

fn own() -> FileName {
    FileName::own(ID)
}

fn turns(texts: &[&str]) -> Vec<Turn> {
    let roles = [Speaker::User, Speaker::Assistant].into_iter().cycle();
    texts
        .iter()
        .zip(roles)
        .map(|(it, role)| Turn {
            role,
            content: (*it).to_owned(),
            by: String::new(),
        })
        .collect()
}

fn change(home: &mut Home, name: FileName, change: Change) -> Result<Saved> {
    home.apply(name, change, Stamp::default())
}

fn add(base: Base, texts: &[&str]) -> Change {
    Change::Messages(
        Messages {
            base,
            turns: turns(texts),
            ..Messages::default()
        }
        .into(),
    )
}

fn home(texts: &[&str]) -> Home {
    let mut home = Home::default();
    change(&mut home, own(), add(Base::Root, texts)).unwrap();
    let _ = change(
        &mut home,
        own(),
        Change::Picture(7, vec![7; CHUNK_BYTES + 1]),
    );
    home
}

fn with_text(text: &[u8]) -> Home {
    let mut home = Home::default();
    home.folder
        .replace(Area::Chats, &own().text(), text)
        .unwrap();
    home
}

fn chat(home: &Home) -> Chat {
    home.folder.chat(Area::Chats, own()).unwrap()
}

fn summary(home: &mut Home) -> Summary {
    home.view(own(), Chat::summary).unwrap()
}

/// Returns the parts that were sent.
fn send(from: &mut Home, to: &mut Home) -> Parts {
    send_as(from, to, false)
}

fn send_as(from: &mut Home, to: &mut Home, is_successor: bool) -> Parts {
    let (digest, leaves) = (
        summary(from).digest,
        to.view(own(), |it, _| it.leaves()).unwrap_or_default(),
    );
    let Ok(Done::Offer(parts, _)) = from.operate(Operation::Offer(ID, digest, leaves)) else {
        panic!()
    };
    let install = Install {
        is_successor,
        is_spare: true,
        label: Label::default(),
        origin: None,
        branch_of: None,
    };
    let Ok(Done::Parts(missing)) = to.operate(Operation::Begin(ID, parts, Some(install))) else {
        panic!()
    };
    for (part, length) in &missing {
        for offset in (0..*length).step_by(CHUNK_BYTES) {
            let Ok(Done::Bytes(bytes)) = from.operate(Operation::Read(ID, *part, offset)) else {
                panic!()
            };
            to.operate(Operation::Write(*part, offset, bytes)).unwrap();
        }
    }
    missing
}

fn merge(from: &mut Home, to: &mut Home) -> Parts {
    let sent = send(from, to);
    to.operate(Operation::Finish(ID, summary(from).digest))
        .unwrap();
    sent
}

#[test]
fn a_released_chat_gets_the_same_ids_everywhere() {
    let saved_on_windows = format!("\u{feff}{}\r\n", RELEASED.replace('\n', "\r\n"));
    let [mut one, mut two] = [RELEASED, &saved_on_windows].map(|it| with_text(it.as_bytes()));
    assert_eq!(chat(&one).ids(), chat(&home(&["One", "Two"])).ids());
    change(
        &mut one,
        own(),
        add(Base::Parent(chat(&two).ids()[1]), &["Three"]),
    )
    .unwrap();
    merge(&mut one, &mut two);
    assert_eq!(
        (
            chat(&two).turns(),
            chat(&two).system(),
            chat(&two).has_branches()
        ),
        (turns(&["One", "Two", "Three"]), "Be brief", false)
    );
}

#[test]
fn a_turn_costs_what_it_adds_on_the_disk_and_on_the_way_to_a_copy() {
    let (mut one, mut two) = (home(&["some text"; 10_000]), Home::default());
    merge(&mut one, &mut two);
    let (tip, before) = (
        chat(&one).head.tip.unwrap(),
        one.folder.written + two.folder.written,
    );
    // A store that read its file again would find no parent.
    one.folder.files.values_mut().for_each(|(it, _)| it.fill(0));
    change(&mut one, own(), add(Base::Parent(tip), &["Why?", "So."])).unwrap();
    assert!(matches!(
        merge(&mut one, &mut two)[..],
        [(Part::Delta(_), ..500)]
    ));
    assert!(one.folder.written + two.folder.written - before < 1_000);
    assert_eq!(chat(&two).turns().len(), 10_002);
}

#[test]
fn copies_that_each_lack_something_become_equal() {
    let (mut older, mut newer) = (home(&[PICTURE]), home(&[PICTURE, "More"]));
    let whole = summary(&mut newer).content;
    newer
        .folder
        .replace(Area::Pictures, &own().picture(7), b"cut")
        .unwrap();
    assert_eq!(
        merge(&mut newer, &mut older).len(),
        1,
        "the longer picture stays"
    );
    merge(&mut home(&[PICTURE]), &mut newer);
    assert_eq!(
        [&mut older, &mut newer].map(|it| (summary(it).content, summary(it).turns)),
        [(whole, 2); 2]
    );
    assert_eq!(newer.folder.list(Area::Incoming), Ok(vec![]));
}

#[test]
fn nothing_is_saved_or_released_that_is_not_as_expected() {
    let (mut one, mut two) = (home(&[PICTURE]), home(&["Two"]));
    let Summary {
        digest, content, ..
    } = summary(&mut one);
    send(&mut home(&["Changed"]), &mut two);
    for operation in [
        Operation::Finish(ID, digest),
        Operation::Release(ID, content),
        Operation::ReadBack(ID, digest),
    ] {
        assert_eq!(two.operate(operation), Err(Fault::Changed));
    }
    assert_eq!(chat(&two).texts().count(), 1);
    let proof = one.operate(Operation::ReadBack(ID, digest)).unwrap();
    for (area, file) in [
        (Area::Pictures, own().picture(7)),
        (Area::Chats, own().text()),
    ] {
        one.folder.files.get_mut(&(area, file)).unwrap().0.fill(0);
        let now = one.operate(Operation::ReadBack(ID, digest));
        assert!(now != Ok(proof.clone()) && now.is_ok() == (area == Area::Pictures));
    }
}

#[test]
fn a_log_that_is_cut_or_damaged_anywhere_can_be_continued_and_repaired() {
    let mut sound = with_text(RELEASED.as_bytes());
    change(
        &mut sound,
        own(),
        add(Base::Root, &["One", "Größer", "Three"]),
    )
    .unwrap();
    let text = sound.folder.read_all(Area::Chats, &own().text()).unwrap();
    for at in 0..text.len() {
        let mut flipped = text.clone();
        flipped[at] ^= Digest::of("noise", &[&at.to_le_bytes()]).0[0] % 16 + 1;
        for mut damaged in [&text[..at], &flipped].map(with_text) {
            let mut other = with_text(&text);
            change(&mut damaged, own(), add(Base::Root, &["New"])).unwrap();
            merge(&mut other, &mut damaged);
            merge(&mut damaged, &mut other);
            let [one, two] = [&damaged, &other].map(|it| chat(it).summary(&Default::default()));
            assert_eq!((one.content, one.digest), (two.content, two.digest), "{at}");
            assert!(chat(&other).texts().any(|(_, it)| it == "New"), "{at}");
        }
    }
}

#[test]
fn a_whole_chat_must_continue_the_stored_one_or_name_it_and_an_edit_is_a_branch() {
    let mut home = home(&["How?"]);
    for (texts, replaces, is_kept) in [
        (&["Why?", "So."][..], None, true),
        (&["Why?", "Otherwise."], None, false),
        (&["Why?"], None, false),
        (&["Why?", "So.", "Really?"], None, true),
        (&["Why?", "Größer."], Some(turns(&["Why?", "So."])), false),
        (
            &["Why?", "Größer."],
            Some(turns(&["Why?", "So.", "Really?"])),
            true,
        ),
    ] {
        let saved = change(&mut home, own(), add(Base::Whole(replaces), texts));
        assert_eq!(
            saved.err(),
            (!is_kept).then_some(Error::Changed),
            "{texts:?}"
        );
    }
    assert_eq!(
        Vec::from_iter(chat(&home).others().into_iter().map(|it| it.2.content)),
        ["How?", "So.", "Really?"]
    );
}

#[test]
fn a_remainder_has_its_pictures_and_nothing_of_the_deleted_messages() {
    let mut clock = Clock::default();
    clock.advance(Stamp { writer: 0, at: 1 });
    for deleted in [
        Deleted {
            clock: Some(clock),
            known: None,
            turns: u32::MAX,
        },
        Deleted {
            clock: None,
            known: None,
            turns: 2,
        },
    ] {
        let mut home = home(&["secret", "secret"]);
        for it in [
            add(Base::Root, &["secret", "secret", PICTURE]),
            Change::Picture(7, vec![1]),
            Change::Title("secret".to_owned()),
        ] {
            change(&mut home, own(), it).unwrap();
        }
        let content = summary(&mut home).content;
        assert_eq!(
            home.operate(Operation::Prune(ID, content, deleted)),
            Ok(Done::File(None))
        );
        let rest = home
            .view(FileName::own(ID.remainder()), Chat::summary)
            .unwrap();
        assert_eq!(
            (
                rest.turns,
                rest.content.picture_bytes,
                home.folder.files.len()
            ),
            (1, 1, 2)
        );
        assert!(
            home.folder
                .files
                .values()
                .all(|(it, _)| !String::from_utf8_lossy(it).contains("secret"))
        );
    }
}

#[test]
fn a_scan_sees_the_owners_chats_and_their_remains_and_later_what_has_changed() {
    let mut home = home(&[PICTURE]);
    home.operate(Operation::Sweep(ID)).unwrap();
    home.folder.remove(Area::Chats, &own().text()).unwrap();
    change(
        &mut home,
        FileName {
            browser: 1,
            id: ChatId(0),
        },
        add(Base::Root, &["Private"]),
    )
    .unwrap();
    let name = |id| FileName::own(ChatId(id)).text();
    for id in (2..).take(SCAN_MAX) {
        home.folder
            .replace(Area::Chats, &name(id), RELEASED.as_bytes())
            .unwrap();
    }
    let Ok(Done::Scanned(first, next)) = home.operate(Operation::Scan(None)) else {
        panic!()
    };
    assert_eq!((first.len(), &first[0]), (SCAN_MAX, &(ID, None)));
    let second = home.operate(Operation::Scan(next));
    assert!(matches!(second, Ok(Done::Scanned(rest, None)) if rest.len() == 1));
    home.operate(Operation::Sweep(ID)).unwrap();
    assert_eq!(home.folder.list(Area::Pictures), Ok(vec![]));
    home.folder.replace(Area::Chats, &name(5), b"").unwrap();
    for changed in [vec![ID, ChatId(5)], vec![]] {
        assert_eq!(home.operate(Operation::Changes), Ok(Done::Changed(changed)));
    }
}

#[test]
fn a_full_share_blocks_no_other_also_after_a_restart_and_a_deletion_frees_it() {
    let (mut home, limit) = (Home::default(), Share::Key("editor".into()).limit());
    let name = |id| FileName {
        browser: 1,
        id: ChatId(id),
    };
    let write = |home: &mut Home, key: &str, id, text: &str| {
        let new = Messages {
            key: Some(key.into()),
            turns: turns(&[text]),
            ..Messages::default()
        };
        change(home, name(id), Change::Messages(new.into())).err()
    };
    let half = "x".repeat(usize::try_from(limit.text_bytes).unwrap() / 2);
    assert!((0..limit.conversations).all(|id| write(&mut home, "editor", id, PICTURE).is_none()));
    assert_eq!(write(&mut home, "editor", 0, &half), None);
    let large = vec![0; limit.picture_bytes.try_into().unwrap()];
    home.folder
        .files
        .insert((Area::Pictures, name(0).picture(7)), (large, 0));
    let home = &mut Home::new(home.folder);
    let attempts = |home: &mut Home| {
        [
            write(home, "editor", 900, "x"),
            write(home, "editor", 1, &half),
            change(home, name(2), Change::Picture(7, vec![1])).err(),
        ]
    };
    assert_eq!(
        attempts(home),
        [
            Full::Conversations(limit.conversations),
            Full::Text(limit.text_bytes),
            Full::Pictures
        ]
        .map(|it| Some(Error::Full(it)))
    );
    assert_eq!(write(home, "other", 901, "x"), None);
    change(home, name(0), Change::Delete).unwrap();
    assert_eq!(attempts(home), [None, None, None]);
    assert_eq!(
        write(home, "editor", 1, &(half + "y")),
        Some(Error::Full(Full::Chat))
    );
    assert_eq!(
        change(home, name(2), Change::Picture(8, vec![1])),
        Err(Error::NotFound)
    );
}

#[test]
fn a_title_is_one_short_line_and_a_chosen_one_outlasts_later_messages() {
    let title = |home: &Home| home.folder.head(own()).unwrap().title;
    assert_eq!(title(&home(&["\n Grüße \nyou"])), "Grüße");
    assert_eq!(
        title(&home(&[&"ä".repeat(61)])),
        format!("{}…", "ä".repeat(60))
    );
    let mut home = home(&[]);
    assert_eq!(title(&home), "");
    change(&mut home, own(), Change::Title("Pasta".to_owned())).unwrap();
    assert_eq!(chat(&home).head.updated.0, 1);
    change(&mut home, own(), add(Base::Root, &["Why?"])).unwrap();
    assert_eq!((&*title(&home), home.revision(own().browser)), ("Pasta", 3));
}

#[test]
fn a_path_is_no_id() {
    for id in [
        "",
        "../../state.redb",
        "0011223344556677/",
        "00112233445566AA",
        "+011223344556677",
    ] {
        assert_eq!(hex_id(id), None, "{id}");
    }
}

#[test]
fn a_damaged_line_hides_no_other_and_its_repair_leaves_no_doubles() {
    let mut sound = home(&["One", "Two", "Three", "Four"]);
    let text =
        String::from_utf8(sound.folder.read_all(Area::Chats, &own().text()).unwrap()).unwrap();
    for (damage, left) in [("Twx", 4), ("\"", 3)] {
        let mut damaged = with_text(text.replace("Two", damage).as_bytes());
        assert_eq!(chat(&damaged).turns().len(), left);
        merge(&mut sound, &mut damaged);
        assert_eq!(
            (chat(&damaged).ids(), chat(&damaged).has_branches()),
            (chat(&sound).ids(), false)
        );
    }
}

#[test]
fn a_repeated_save_hides_no_later_message() {
    let mut home = home(&["One", "Two", "Three"]);
    let saved = change(&mut home, own(), add(Base::Root, &["One", "Two"])).unwrap();
    assert!(chat(&home).turns().len() == 3 && saved.updated < chat(&home).head.updated);
}

#[test]
fn a_file_has_grown_however_many_messages_one_write_adds() {
    let mut home = home(&["same"; 2]);
    let before = summary(&mut home).content.messages;
    change(&mut home, own(), add(Base::Root, &["same"; 400])).unwrap();
    assert!(summary(&mut home).history.contains(&(before, 2)));
}

#[test]
fn notes_and_settings_travel_and_outlast_a_copy_without_them() {
    let (mut own_home, mut linked, mut plain) = (Home::default(), Home::default(), Home::default());
    for ending in ["stopped", "complete"] {
        let new = Messages {
            turns: turns(&["One", "Two"]),
            notes: vec![serde_json::Value::Null, ending.into()],
            settings: "mine".into(),
            ..Messages::default()
        };
        change(&mut own_home, own(), Change::Messages(new.into())).unwrap();
    }
    merge(&mut own_home, &mut linked);
    change(&mut plain, own(), add(Base::Root, &["One", "Two", "Three"])).unwrap();
    merge(&mut plain, &mut own_home);
    for (home, length) in [(&own_home, 3), (&linked, 2)] {
        let chat = chat(home);
        assert_eq!((chat.turns().len(), chat.others().len()), (length, 0));
        assert_eq!(chat.notes(chat.ids()[1]), Some(&"complete".into()));
        assert_eq!(chat.head.settings, "mine");
    }
}

/// Adds a question with this choice of computers. A later call has a later time.
fn say(home: &mut Home, text: &str, only: &str, at: u64) {
    let tip = home.view(own(), |it, _| it.head.tip).ok().flatten();
    let new = Messages {
        base: tip.map_or(Base::Root, Base::Parent),
        turns: turns(&[text]),
        settings: serde_json::json!({ "model": text, "only": only }),
        ..Messages::default()
    };
    let stamp = Stamp {
        at,
        ..Stamp::default()
    };
    home.apply(own(), Change::Messages(new.into()), stamp)
        .unwrap();
}

fn only(home: &Home) -> String {
    let settings = chat(home).head.settings;
    settings["only"].as_str().unwrap().to_owned()
}

#[test]
fn the_narrower_choice_of_computers_wins_a_merge_in_either_direction() {
    for (earlier, later, expected) in [
        ("mine", "", "mine"),
        ("", "mine", "mine"),
        ("tower", "", "tower"),
        ("tower", "laptop", "mine"),
        ("mine", "tower", "mine"),
    ] {
        for is_reversed in [false, true] {
            let (mut one, mut two) = (Home::default(), Home::default());
            say(&mut one, "Hello", "", 1);
            merge(&mut one, &mut two);
            say(&mut one, "Earlier", earlier, 10);
            say(&mut two, "Later", later, 20);
            if is_reversed {
                std::mem::swap(&mut one, &mut two);
            }
            merge(&mut one, &mut two);
            assert_eq!(only(&two), expected, "{earlier}, {later}");
            merge(&mut two, &mut one);
            assert_eq!(chat(&one).head.settings, chat(&two).head.settings);
            assert_eq!(chat(&one).head.settings["model"], "Later");
        }
    }
}

#[test]
fn a_successor_widens_the_choice_unless_that_was_made_again_meanwhile() {
    for (is_chosen_meanwhile, expected) in [(false, ""), (true, "tower")] {
        let (mut one, mut two) = (Home::default(), Home::default());
        say(&mut one, "Private", "mine", 1);
        merge(&mut one, &mut two);
        say(&mut one, "Public", "", 100);
        send_as(&mut one, &mut two, true);
        if is_chosen_meanwhile {
            say(&mut two, "Meanwhile", "tower", 10);
        }
        let sent = summary(&mut one);
        two.operate(Operation::Finish(ID, sent.digest)).unwrap();
        assert_eq!(only(&two), expected);
    }
}

#[test]
fn a_merge_that_narrows_the_choice_differs_from_its_source_so_that_it_is_published() {
    let (mut one, mut two) = (Home::default(), Home::default());
    say(&mut one, "Private", "mine", 1);
    merge(&mut one, &mut two);
    say(&mut one, "Public", "", 10);
    merge(&mut one, &mut two);
    assert_eq!(only(&two), "mine");
    assert_ne!(summary(&mut one).content, summary(&mut two).content);
    merge(&mut two, &mut one);
    assert_eq!(only(&one), "mine");
    assert_eq!(summary(&mut one).content, summary(&mut two).content);
}

#[test]
fn a_stale_copy_does_not_undo_a_wider_choice() {
    let (mut one, mut stale) = (Home::default(), Home::default());
    say(&mut one, "Private", "mine", 1);
    merge(&mut one, &mut stale);
    say(&mut one, "Public", "", 10);
    merge(&mut stale, &mut one);
    assert_eq!(only(&one), "");
}

#[test]
fn a_copy_and_the_remainder_of_a_deleted_chat_keep_its_choice_of_computers() {
    let mut home = Home::default();
    say(&mut home, "Deleted", "mine", 1);
    say(&mut home, "Added meanwhile", "mine", 10);
    let copy = Messages {
        turns: turns(&["Deleted"]),
        branch_of: Some(ID),
        ..Messages::default()
    };
    let name = FileName::own(ChatId(2));
    change(&mut home, name, Change::Messages(copy.into())).unwrap();
    let deleted = Deleted {
        clock: None,
        turns: 1,
        known: None,
    };
    let content = summary(&mut home).content;
    home.operate(Operation::Prune(ID, content, deleted))
        .unwrap();
    for name in [name, FileName::own(ID.remainder())] {
        let chat = home.folder.chat(Area::Chats, name).unwrap();
        assert_eq!(chat.head.settings["only"], "mine");
    }
}
