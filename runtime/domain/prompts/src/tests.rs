//! Which records count, for whom, and what becomes of an edit.

use super::*;
use messages::gossip_store::{Fact, PromptPolicy, Settings, Trusted};
use messages::{
    Label, List, NetworkId, NodeId, Record, RecordClass, SharedPrompt, Signature, SignedRecord,
    Stamp, ToolMode, ToolPermission,
};

const ME: NodeId = NodeId([1; 32]);
const ANN: NodeId = NodeId([2; 32]);
const BOB: NodeId = NodeId([3; 32]);

fn shared() -> Shared {
    Shared {
        me: ME,
        network: NetworkId([9; 32]),
        settings: Settings {
            auto_gossip: true,
            trusted: Trusted::All,
            prompts: PromptPolicy::Newest,
            accepting: messages::Accepting::Available,
        },
        horizon: Stamp(1_000_000),
        records: Vec::new(),
        left_out: 0,
    }
}

/// Publishes a value of a member, with the stamp that its node would give it.
fn publishes(shared: &mut Shared, author: NodeId, stamp: u64, fact: Fact) {
    let stamp = stamp.max(fact.after.0 + u64::from(fact.after > Stamp(0)));
    let is_it = |signed: &SignedRecord| {
        let record = &signed.record;
        (record.author, record.kind, &record.id) == (author, fact.kind, &fact.id)
    };
    shared.records.retain(|signed| !is_it(signed));
    let record = Record {
        network: shared.network,
        class: fact.class,
        kind: fact.kind,
        author,
        id: fact.id,
        stamp: Stamp(stamp),
        value: fact.value,
    };
    let signature = Signature::from_bytes(&[0; 64]);
    shared.records.push(SignedRecord::new(record, signature));
}

/// The same records, as another node sees them.
fn seen_by(shared: &Shared, me: NodeId) -> Shared {
    Shared {
        me,
        ..shared.clone()
    }
}

fn named(system: &str) -> PromptEdit {
    PromptEdit {
        name: Some("a name".to_owned()),
        system: Some(system.to_owned()),
        user: None,
    }
}

/// Adds a prompt of a member, or changes one that it sees.
fn writes(shared: &mut Shared, author: NodeId, stamp: u64, id: &str, system: &str) {
    let seen = seen_by(shared, author);
    let is_new = prompt(&seen, id).is_none();
    let fact = edit_prompt(&seen, id, &named(system), is_new).unwrap();
    publishes(shared, author, stamp, fact);
}

fn system_of(shared: &Shared, id: &str) -> Option<String> {
    prompt(shared, id).map(|row| row.prompt.system.to_string())
}

fn sets(shared: &mut Shared, author: NodeId, tool: &str, mode: ToolMode, commands: &[&str]) {
    let edit = PermissionEdit {
        mode: Some(mode),
        always_accept: Some(commands.iter().map(|text| (*text).to_owned()).collect()),
    };
    let fact = edit_permission(&seen_by(shared, author), tool, &edit).unwrap();
    publishes(shared, author, 10, fact);
}

fn unsets(shared: &mut Shared, author: NodeId, tool: &str) {
    let fact = unset_permission(&seen_by(shared, author), tool).unwrap();
    publishes(shared, author, 20, fact.expect("a setting"));
}

#[test]
fn the_newest_of_those_who_are_trusted_counts() {
    let mut shared = shared();
    writes(&mut shared, ANN, 100, "p", "by ann");
    // The edit counts, however far ahead the clock of the first author is.
    writes(&mut shared, BOB, 50, "p", "by bob");
    assert_eq!(system_of(&shared, "p").as_deref(), Some("by bob"));
    assert_eq!(prompts(&shared).len(), 1);
    shared.settings.trusted = Trusted::Only(List::truncated([ANN]));
    assert_eq!(system_of(&shared, "p").as_deref(), Some("by ann"));
    shared.settings.trusted = Trusted::Only(List::new());
    assert_eq!(system_of(&shared, "p"), None);
}

#[test]
fn a_node_may_keep_its_own() {
    let mut shared = shared();
    writes(&mut shared, ME, 100, "p", "mine");
    writes(&mut shared, ANN, 200, "p", "theirs");
    assert_eq!(system_of(&shared, "p").as_deref(), Some("theirs"));
    shared.settings.prompts = PromptPolicy::Own;
    assert_eq!(system_of(&shared, "p").as_deref(), Some("mine"));
    // For an id without a prompt of its own, the newest one counts.
    writes(&mut shared, ANN, 200, "q", "another");
    assert_eq!(system_of(&shared, "q").as_deref(), Some("another"));
}

#[test]
fn who_deleted_its_own_has_none_that_it_keeps() {
    let mut shared = shared();
    let mut own = edit_prompt(&shared, "p", &named("mine"), true).unwrap();
    own.value = None;
    publishes(&mut shared, ME, 100, own);
    writes(&mut shared, ANN, 200, "p", "theirs");
    shared.settings.prompts = PromptPolicy::Own;
    assert_eq!(system_of(&shared, "p").as_deref(), Some("theirs"));
}

#[test]
fn equal_stamps_count_the_same_for_everybody() {
    let mut shared = shared();
    for author in [ANN, BOB] {
        let fact = edit_prompt(&self::shared(), "p", &named(&author.to_string()), true).unwrap();
        publishes(&mut shared, author, 100, fact);
    }
    let one = system_of(&shared, "p");
    shared.records.reverse();
    assert_eq!(system_of(&shared, "p"), one);
    assert_eq!(system_of(&seen_by(&shared, ANN), "p"), one);
}

#[test]
fn what_is_edited_keeps_the_rest() {
    let mut shared = shared();
    let fact = edit_prompt(&shared, "p", &named("first"), true).unwrap();
    publishes(&mut shared, ANN, 100, fact);
    let edit = PromptEdit {
        user: Some("begin".to_owned()),
        ..PromptEdit::default()
    };
    let fact = edit_prompt(&shared, "p", &edit, false).unwrap();
    assert_eq!(fact.class, RecordClass::OptIn);
    publishes(&mut shared, ME, 0, fact);
    let row = prompt(&shared, "p").unwrap();
    assert_eq!((row.author, row.stamp), (ME, Stamp(101)));
    assert_eq!(
        (&*row.prompt.name, &*row.prompt.system),
        ("a name", "first")
    );
    assert_eq!(&*row.prompt.user, "begin");
}

#[test]
fn what_is_removed_stays_so_also_where_others_wrote_it() {
    let mut shared = shared();
    for (author, id) in [(ME, "mine"), (ANN, "theirs")] {
        writes(&mut shared, author, 100, id, "x");
        let fact = remove_prompt(&shared, id).unwrap();
        let is_kept = fact.value.is_some();
        assert!(is_kept, "a deletion is forgotten after a month");
        publishes(&mut shared, ME, 0, fact);
        assert_eq!(prompts(&shared), [], "{id}");
    }
    assert_eq!(prompts(&seen_by(&shared, ANN)), []);
    let again = remove_prompt(&shared, "theirs");
    assert_eq!(again, Err(EditError::NoSuchPrompt("theirs".to_owned())));
    // A prompt that is added again is in force again.
    writes(&mut shared, ME, 0, "theirs", "again");
    assert_eq!(system_of(&shared, "theirs").as_deref(), Some("again"));
}

#[test]
fn what_cannot_be_said_is_refused_with_a_sentence() {
    let mut shared = shared();
    let absent = edit_prompt(&shared, "p", &named("x"), false);
    assert_eq!(absent, Err(EditError::NoSuchPrompt("p".to_owned())));
    writes(&mut shared, ME, 1, "p", "x");
    let again = edit_prompt(&shared, "p", &named("x"), true);
    assert_eq!(again, Err(EditError::Exists("p".to_owned())));
    let long = edit_prompt(&shared, "p", &named(&"x".repeat(3_073)), false);
    assert_eq!(long, Err(EditError::TooLong("the system prompt", 3_072)));
    let both = PromptEdit {
        system: Some("x".repeat(3_000)),
        user: Some("x".repeat(3_000)),
        name: None,
    };
    assert!(matches!(
        edit_prompt(&shared, "p", &both, false),
        Err(EditError::Record(_))
    ));
    let nothing = edit_prompt(&shared, "p", &PromptEdit::default(), false);
    assert!(matches!(nothing, Err(EditError::Nothing(_))));
    let nothing = edit_permission(&shared, "shell", &PermissionEdit::default());
    assert!(matches!(nothing, Err(EditError::Nothing(_))));
    let nameless = PromptEdit {
        name: Some(String::new()),
        ..PromptEdit::default()
    };
    let nameless = edit_prompt(&shared, "p", &nameless, false);
    assert_eq!(nameless, Err(EditError::Empty("the name")));
    let many = PermissionEdit {
        mode: None,
        always_accept: Some(vec!["ls".to_owned(); 33]),
    };
    assert_eq!(
        edit_permission(&shared, "shell", &many),
        Err(EditError::TooMany(32))
    );
}

#[test]
fn the_gate_is_the_strictest_of_all_that_count() {
    let mut shared = shared();
    // There is no setting: a user is asked.
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Ask);
    sets(&mut shared, ME, "shell", ToolMode::Ask, &["ls", "pwd"]);
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Run);
    assert_eq!(
        decide(&shared, "shell", "ls -l"),
        Decision::Ask,
        "to the letter"
    );
    assert_eq!(decide(&shared, "write_file", "ls"), Decision::Ask);
    // What Ann accepts counts on Ann's node, and takes nothing from this one.
    sets(&mut shared, ANN, "shell", ToolMode::Ask, &["rm"]);
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Run);
    assert_eq!(decide(&shared, "shell", "rm"), Decision::Ask);
    assert_eq!(permission(&shared, "shell").tightened_by, []);
    // A node that accepts all asks where others ask, except for the commands that it lists.
    sets(&mut shared, ME, "shell", ToolMode::AcceptAll, &["ls"]);
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Run);
    assert_eq!(decide(&shared, "shell", "pwd"), Decision::Ask);
    sets(&mut shared, BOB, "shell", ToolMode::Denied, &[]);
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Refuse);
    let effective = permission(&shared, "shell");
    assert_eq!(effective.mode, ToolMode::Denied);
    assert_eq!(effective.tightened_by, [ANN, BOB]);
    assert_eq!(effective.always_accept, Vec::<String>::new());
}

#[test]
fn others_never_loosen_and_what_they_withdraw_gives_back_the_own_setting() {
    let mut shared = shared();
    sets(&mut shared, ANN, "shell", ToolMode::AcceptAll, &[]);
    assert_eq!(
        decide(&shared, "shell", "ls"),
        Decision::Ask,
        "this node has no setting"
    );
    assert_eq!(permission(&shared, "shell").mode, ToolMode::Ask);
    sets(&mut shared, ME, "shell", ToolMode::AcceptAll, &[]);
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Run);
    sets(&mut shared, BOB, "shell", ToolMode::Denied, &[]);
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Refuse);
    unsets(&mut shared, BOB, "shell");
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Run);
    unsets(&mut shared, ME, "shell");
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Ask);
    assert_eq!(permission(&shared, "shell").own, None);
    assert_eq!(permissions(&shared).len(), 1, "what Ann publishes is shown");
    assert_eq!(unset_permission(&shared, "shell"), Ok(None));
}

#[test]
fn equal_settings_and_equal_trust_are_equal_answers() {
    let mut shared = shared();
    for author in [ME, ANN] {
        sets(&mut shared, author, "shell", ToolMode::AcceptAll, &["a"]);
    }
    for (others, strictest) in [(ToolMode::Ask, "a"), (ToolMode::Denied, "")] {
        sets(&mut shared, BOB, "shell", others, &["a", "b"]);
        for me in [ME, ANN] {
            let seen = seen_by(&shared, me);
            assert_eq!(permission(&seen, "shell"), permission(&shared, "shell"));
            for command in ["a", "b", "c"] {
                // The decision agrees with the effective permission.
                let runs = decide(&seen, "shell", command) == Decision::Run;
                assert_eq!(runs, command == strictest);
            }
        }
    }
}

#[test]
fn a_member_that_is_not_trusted_tightens_nothing() {
    let mut shared = shared();
    sets(&mut shared, ME, "shell", ToolMode::AcceptAll, &[]);
    sets(&mut shared, BOB, "shell", ToolMode::Denied, &[]);
    shared.settings.trusted = Trusted::Only(List::truncated([ANN]));
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Run);
    assert_eq!(permission(&shared, "shell").tightened_by, []);
}

#[test]
fn values_that_cannot_be_read_ask() {
    let mut shared = shared();
    sets(&mut shared, ME, "shell", ToolMode::AcceptAll, &[]);
    let mut fact = unset_permission(&shared, "shell")
        .unwrap()
        .expect("a setting");
    fact.value = Some(b"\xff\xff".to_vec().into());
    publishes(&mut shared, ANN, 1, fact.clone());
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Ask);
    // Nor does such a value make a prompt.
    fact.kind = Kind::PROMPT;
    fact.id = Label::truncated("p");
    publishes(&mut shared, ANN, 1, fact);
    assert_eq!(prompts(&shared), []);
    assert!(SharedPrompt::decode(b"\xff").is_err() && ToolPermission::decode(b"\xff").is_err());
}

#[test]
fn where_settings_were_left_out_a_user_is_asked() {
    let mut shared = shared();
    sets(&mut shared, ME, "shell", ToolMode::AcceptAll, &[]);
    sets(&mut shared, ME, "write_file", ToolMode::Ask, &["notes"]);
    sets(&mut shared, ME, "other", ToolMode::Denied, &[]);
    shared.left_out = 1;
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Ask);
    assert_eq!(permission(&shared, "shell").mode, ToolMode::Ask);
    assert_eq!(decide(&shared, "write_file", "notes"), Decision::Ask);
    assert_eq!(
        permission(&shared, "write_file").always_accept,
        Vec::<String>::new()
    );
    assert_eq!(decide(&shared, "other", "x"), Decision::Refuse);
}

#[test]
fn an_edit_says_what_it_was_made_from() {
    let mut shared = shared();
    let fact = edit_prompt(&shared, "p", &named("x"), true).unwrap();
    assert_eq!((fact.expects, fact.after), (Some(Stamp(0)), Stamp(0)));
    publishes(&mut shared, ME, 70, fact);
    // An edit need not be newer than this node's own record: the same value again is no change.
    let fact = edit_prompt(&shared, "p", &named("x"), false).unwrap();
    assert_eq!((fact.expects, fact.after), (Some(Stamp(70)), Stamp(0)));
    sets(&mut shared, ANN, "shell", ToolMode::Denied, &[]);
    let edit = PermissionEdit {
        mode: Some(ToolMode::Ask),
        always_accept: None,
    };
    let fact = edit_permission(&shared, "shell", &edit).unwrap();
    assert_eq!((fact.expects, fact.after), (Some(Stamp(0)), Stamp(0)));
}

#[test]
fn what_is_from_the_future_counts_where_nobody_publishes_anything_else() {
    let mut shared = shared();
    let ahead = shared.horizon.0 + 1;
    writes(&mut shared, ANN, ahead, "p", "by ann");
    assert_eq!(system_of(&shared, "p").as_deref(), Some("by ann"));
    let again = edit_prompt(&self::shared(), "p", &named("by bob"), true).unwrap();
    publishes(&mut shared, BOB, 100, again);
    assert_eq!(system_of(&shared, "p").as_deref(), Some("by bob"));
    // An edit is stamped after the record that counts, and not in the future.
    let edit = edit_prompt(&shared, "p", &named("mine"), false).unwrap();
    assert_eq!(edit.after, Stamp(100));
    publishes(&mut shared, ME, 200, edit);
    assert_eq!(system_of(&shared, "p").as_deref(), Some("mine"));
    // When its time comes, the record from the future is the newest.
    shared.horizon = Stamp(ahead);
    assert_eq!(system_of(&shared, "p").as_deref(), Some("by ann"));
    // The permission of each author counts, whatever its stamp.
    sets(&mut shared, ME, "shell", ToolMode::AcceptAll, &[]);
    shared.horizon = Stamp(0);
    sets(&mut shared, ANN, "shell", ToolMode::Denied, &[]);
    assert_eq!(decide(&shared, "shell", "ls"), Decision::Refuse);
}

#[test]
fn a_prompts_tools_outlast_the_edit_of_a_released_node_but_not_a_removal() {
    let tools = |shared: &Shared| {
        let all = prompt(shared, "p")
            .unwrap()
            .prompt
            .tools
            .unwrap_or_default();
        Vec::from_iter(all.iter().map(ToString::to_string))
    };
    let set = |shared: &mut Shared, stamp, names: &[&str], is_new| {
        let names = Vec::from_iter(names.iter().map(ToString::to_string));
        let edit = (&named("first"), Some(&names[..]));
        let fact = edit_prompt_and_tools(&seen_by(shared, ANN), "p", edit, is_new).unwrap();
        publishes(shared, ANN, stamp, fact);
    };
    let edit_as_released = |shared: &mut Shared, stamp| {
        let mut fact = edit_prompt(&seen_by(shared, BOB), "p", &named("edited"), false).unwrap();
        let mut known = SharedPrompt::decode(fact.value.as_ref().unwrap()).unwrap();
        known.tools = None;
        fact.value = Some(known.encode().unwrap());
        publishes(shared, BOB, stamp, fact);
    };
    let mut shared = shared();
    set(&mut shared, 1, &["shell", " read_file", "shell", ""], true);
    edit_as_released(&mut shared, 2);
    assert_eq!(system_of(&shared, "p").as_deref(), Some("edited"));
    assert_eq!(tools(&shared), ["shell", "read_file"]);
    set(&mut shared, 3, &[], false);
    edit_as_released(&mut shared, 4);
    assert!(tools(&shared).is_empty());

    set(&mut shared, 5, &["shell"], false);
    let removal = remove_prompt(&shared, "p").unwrap();
    publishes(&mut shared, ME, 6, removal);
    writes(&mut shared, ME, 7, "p", "another one");
    assert!(tools(&shared).is_empty());
    let many = Vec::from_iter((0..33).map(|n| format!("tool{n}")));
    assert_eq!(tools_of(&many), Err(EditError::TooManyTools(32)));
}
