//! Whom a limit for a name gives an account of their own.

use messages::lending::Invitees;
use messages::{List, MemberFact, Name};

/// The members' invitees of this name. Anybody who may invite can choose it, so if it could mean
/// somebody else, the error is a warning for the user.
pub(crate) fn invitees_named<'a>(
    members: impl Iterator<Item = &'a MemberFact>,
    name: &Name,
) -> Result<Option<Invitees>, String> {
    let named = Vec::from_iter(members.filter(|it| it.person.folded() == *name));
    let Some(first) = named.iter().find(|it| it.account.folded() != *name) else {
        return Ok(None);
    };
    let mut all = Vec::new();
    for it in &named {
        if !all.contains(&it.basis) {
            all.push(it.basis);
        }
    }
    let is_one = named.iter().all(|it| it.account == first.account);
    let all = List::try_from(all).ok().filter(|_| is_one);
    all.map(Some).ok_or_else(|| {
        let host = messages::lending::Account::Person(first.account.clone()).name();
        format!(
            "Several people are called {name}. One that a member invited may still count against \
             the limit of {host}. An invitation from an owner gives them their own."
        )
    })
}
