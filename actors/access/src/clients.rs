//! Logs browsers, phones and guests in and out.

use messages::access::{Clients, LINK_TIME, PHONES_MAX, Phone, Request, after};
use messages::{Now, Wall};

/// Maximum unused login links. The oldest is evicted first.
pub(crate) const LINKS_MAX: usize = 8;
/// Maximum logins of each duration. The oldest is logged out first.
pub(crate) const BROWSERS_MAX: usize = 64;

/// Removes expired links, codes and phones.
pub(crate) fn expire(clients: &mut Clients, now: Now) {
    let has_ended = |until: Wall| until <= now.wall;
    clients.links.retain(|(_, until)| now.mono < *until);
    clients.code.take_if(|(it, _)| has_ended(it.until));
    clients.visitors.guests.take_if(|it| has_ended(it.until));
    clients.visitors.phones.retain(|it| !has_ended(it.ends()));
}

/// Applies a request. Returns `None` if it is rejected.
pub(crate) fn apply(clients: &mut Clients, now: Now, request: Request) -> Option<()> {
    expire(clients, now);
    let Clients {
        visitors,
        code: shown,
        links,
        browsers,
    } = clients;
    match request {
        Request::Read => {}
        Request::NewLink(link) => push(links, (link, now.mono + LINK_TIME), LINKS_MAX),
        Request::LogIn { link, key, stays } => {
            remove(links, |(it, _)| *it == link)?;
            let is_stored = remove(&mut visitors.browsers, |it| *it == key).is_some();
            browsers.retain(|it| *it != key);
            match stays || is_stored {
                true => push(&mut visitors.browsers, key, BROWSERS_MAX),
                false => push(browsers, key, BROWSERS_MAX),
            }
        }
        Request::LogOut(id) => {
            let mut lists = [browsers, &mut visitors.browsers].into_iter();
            lists.find_map(|all| remove(all, |it| it.short() == id))?;
        }
        Request::Guests(Some((link, port))) => {
            (visitors.guests, visitors.guest_port) = (Some(link), port)
        }
        Request::Guests(None) => drop(visitors.guests.take()?),
        Request::NewCode(..) if visitors.phones.len() >= PHONES_MAX => return None,
        Request::NewCode(link, port, manages) => {
            (*shown, visitors.phone_port) = (Some((link, manages)), port)
        }
        Request::AddPhone {
            code,
            earlier,
            key,
            name,
        } => {
            let (link, manages) = shown.take_if(|(it, _)| it.digest == code)?;
            visitors.phones.retain(|it| Some(it.digest) != earlier);
            visitors.phones_made += 1;
            visitors.phones.push(Phone {
                id: visitors.phones_made,
                name,
                digest: key,
                used: now.wall,
                manages_until: after(now.wall, manages),
                networks: link.networks,
            });
        }
        Request::Manage(id, time) => {
            visitors
                .phones
                .iter_mut()
                .find(|it| it.id == id)?
                .manages_until = after(now.wall, time)
        }
        Request::RemovePhone(Some(id)) => remove(&mut visitors.phones, |it| it.id == id)?,
        Request::RemovePhone(None) => (visitors.phones, *shown) = (Vec::new(), None),
    }
    Some(())
}

fn push<T>(all: &mut Vec<T>, new: T, most: usize) {
    all.push(new);
    all.drain(..all.len().saturating_sub(most));
}

fn remove<T>(all: &mut Vec<T>, is_it: impl Fn(&T) -> bool) -> Option<()> {
    all.iter().position(is_it).map(|at| drop(all.remove(at)))
}
