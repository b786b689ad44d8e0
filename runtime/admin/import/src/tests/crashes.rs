//! The power is cut after every single operation, and the import goes on to the same end.

use super::power::{Cut, Power};
use super::{plan_of, terms};
use crate::ImportError;
use crate::disk::Disk;
use crate::plan::{Plan, Step};
use crate::steps::{Became, run};
use driver_store::{IMPORTING, KEY_FILE, NodeSigner};
use kernel::Signer;

/// Random cuts at each point, besides the plain ones.
const CHANCES: u64 = 3;

fn cuts(point: usize) -> impl Iterator<Item = Cut> {
    let seeds = (0..CHANCES).map(move |n| Cut::Chance(point as u64 * CHANCES + n));
    [Cut::Nothing, Cut::Everything, Cut::Torn]
        .into_iter()
        .chain(seeds)
}

/// Runs an import whose power may be cut. Returns whether it finished.
fn ends(disk: &mut Power, plan: &Plan) -> bool {
    match run(disk, plan, &terms()) {
        Ok(_) => true,
        Err(ImportError::Home(error)) if error.to_string().contains("the power is cut") => false,
        Err(error) => panic!("{error}"),
    }
}

/// Checks that after a cut the home has no key, or the right one. A home without a key that holds
/// anything of the import says so, and no key is made there.
fn check_key(disk: &Power, signer: &NodeSigner) {
    let (files, rows) = disk.tree();
    let journal = format!("{IMPORTING}.new");
    match disk.key().unwrap() {
        Some(key) => assert_eq!(key.node(), signer.node()),
        None if rows.is_empty() && files.keys().all(|name| *name == journal) => {}
        None => assert!(files.contains_key(IMPORTING), "{files:?}"),
    }
}

/// Checks that a home is as expected, and names the file that is not.
fn check_same(disk: &Power, expected: &Power, when: &str) {
    let ((files, rows), (wanted, wanted_rows)) = (disk.tree(), expected.tree());
    for name in files.keys().chain(wanted.keys()) {
        assert_eq!(files.get(name), wanted.get(name), "{when}: {name}");
    }
    assert!(rows == wanted_rows, "{when}: the database");
}

/// Cuts the power of imports into this home everywhere, and that of the next run once more.
fn crash_everywhere(home: &Power, plan: &Plan, signer: &NodeSigner) {
    let mut whole = home.clone();
    assert!(ends(&mut whole, plan));
    let operations = whole.count;
    assert!(operations > 50, "only {operations} operations");
    // Everything that a finished import has done is durable.
    let expected = whole.cut(Cut::Nothing);
    check_same(&expected, &whole, "at the end");
    for point in 0..operations {
        let mut first = home.clone();
        first.left = Some(point);
        assert!(!ends(&mut first, plan));
        // The import is killed without a power cut: files are there that look durable and are not.
        let mut killed = first.clone();
        (killed.left, killed.count) = (None, 0);
        assert!(ends(&mut killed, plan));
        let when = format!("killed at {point}");
        check_same(&killed.cut(Cut::Nothing), &expected, &when);
        for cut in cuts(point) {
            let mut second = first.cut(cut);
            check_key(&second, signer);
            let again = second.clone();
            assert!(ends(&mut second, plan), "{cut:?} at {point}");
            let when = format!("{cut:?} at {point}");
            check_same(&second.cut(Cut::Nothing), &expected, &when);
            let mut third = again;
            third.left = Some(point * 7 % second.count.max(1));
            if !ends(&mut third, plan) {
                let mut third = third.cut(cut);
                assert!(ends(&mut third, plan));
                check_same(&third, &expected, &format!("{when}, and again"));
            }
        }
    }
}

fn foreign(plan: &Plan) -> NodeSigner {
    NodeSigner::of(&plan.identity().expect("an identity").secret())
}

#[test]
fn an_import_goes_on_after_a_power_cut_at_any_operation() {
    let plan = plan_of("myownllm");
    crash_everywhere(&Power::default(), &plan, &foreign(&plan));
}

/// A home with a key of its own, in which something is in the way of each item.
fn crowded(plan: &Plan) -> (Power, NodeSigner) {
    let own = NodeSigner::of(&[7; 32]);
    let mut home = Power::default();
    home.put(KEY_FILE, own.to_file().as_bytes()).unwrap();
    home.put("config.toml", b"api = \"127.0.0.1:1\"\n").unwrap();
    let mut other = plan_of("myownllm");
    for item in &mut other.items {
        match &mut item.step {
            Step::Prompt(_, prompt) => prompt.user = "Mine.".try_into().unwrap(),
            Step::Permit(_, permission) => {
                permission.always_accept = Vec::new().try_into().unwrap()
            }
            Step::Keep(_, bytes) => bytes.push(b' '),
            Step::Leave | Step::Config(_) | Step::Set(_) | Step::Identity(_) => {}
        }
    }
    other.digest.0[0] ^= 1;
    assert_eq!(other.items.len(), plan.items.len());
    assert!(ends(&mut home, &other));
    home.count = 0;
    (home, own)
}

#[test]
fn of_collisions_both_stay_whenever_the_power_is_cut() {
    let plan = plan_of("myownllm");
    let (home, own) = crowded(&plan);
    crash_everywhere(&home, &plan, &own);
}

#[test]
fn of_collisions_both_stay_and_the_home_keeps_its_own_choices() {
    let plan = plan_of("myownllm");
    let (mut home, own) = crowded(&plan);
    let before = home.tree().0;
    let outcomes = run(&mut home, &plan, &terms()).unwrap();
    let became = |what: &str| {
        let found = outcomes.iter().find(|outcome| outcome.item.what == what);
        found.unwrap_or_else(|| panic!("no {what}")).became.clone()
    };
    for (what, expected) in [
        ("prompt Tutor", Became::New("the prompt prm-1-2".into())),
        (
            "roster of office",
            Became::New("imported/rosters/office-2.json".into()),
        ),
        (
            "address and key of the API",
            Became::Known("imported/config.toml".into()),
        ),
    ] {
        assert_eq!(became(what), expected);
    }
    let shell = became("permission of shell");
    assert!(matches!(shell, Became::Left(why) if why.contains("different value")));
    assert!(matches!(became("accepting"), Became::Known(_)));
    assert_eq!(home.key().unwrap().map(|key| key.node()), Some(own.node()));
    let after = home.tree().0;
    let kept = |(name, text): (&String, &String)| after.get(name) == Some(text);
    assert!(before.iter().all(kept), "nothing that was here is changed");
    let mut files = after.iter();
    let identity = files.find(|(name, _)| name.starts_with("imported/identity-"));
    let (_, text) = identity.expect("the foreign identity is kept");
    assert!(text.ends_with(&foreign(&plan).to_file()), "{text}");
}
