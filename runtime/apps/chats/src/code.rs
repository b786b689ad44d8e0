//! The code that links two computers: one shows it, and the other is given it.
//!
//! Its first part is the beginning of the first computer's id, which proves that one. Its second
//! part is a secret that goes only there, which proves the other.

use crate::{Error, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time enough to walk to the other computer.
const CODE_LASTS: Duration = Duration::from_secs(600);
/// Wrong secrets that one computer may try, and all together. There are 2^30 secrets.
const TRIES_EACH: u8 = 3;
const TRYING_MAX: usize = 256;
/// 50 bits of an id. Finding a key that matches takes centuries of processor time.
const ID_LETTERS: usize = 10;
const SECRET_LETTERS: usize = 6;
/// The letters of ids.
const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

/// A code that this computer shows. It ends with the incarnation.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Code {
    secret: String,
    until: Duration,
    tries: BTreeMap<NodeId, u8>,
    /// That computer may repeat it, in case the reply was lost.
    used_by: Option<NodeId>,
}

impl Code {
    pub(crate) fn new(random: u64, now: Duration) -> Self {
        let letter = |byte: &u8| char::from(ALPHABET[usize::from(byte % 32)]);
        Self {
            secret: random.to_le_bytes()[..SECRET_LETTERS]
                .iter()
                .map(letter)
                .collect(),
            until: now + CODE_LASTS,
            tries: BTreeMap::new(),
            used_by: None,
        }
    }

    pub(crate) fn text(&self, me: NodeId) -> String {
        let letters = Vec::from_iter(format!("{}{}", me.short(), self.secret).chars());
        Vec::from_iter(letters.chunks(4).map(String::from_iter)).join("-")
    }

    pub(crate) fn redeem(&mut self, peer: NodeId, secret: &str, now: Duration) -> bool {
        if self.tries.len() >= TRYING_MAX && !self.tries.contains_key(&peer) {
            return false;
        }
        let tries = self.tries.entry(peer).or_default();
        let is_open = now < self.until && self.used_by.is_none_or(|it| it == peer);
        let is_right = is_open && *tries < TRIES_EACH && secret == self.secret;
        *tries = tries.saturating_add((!is_right).into());
        if is_right {
            self.used_by = Some(peer);
        }
        is_right
    }

    /// The beginning of an id, and the secret. Case, spaces, dashes, and digits that look like
    /// letters do not matter.
    pub(crate) fn parse(text: &str) -> Result<(String, String), Error> {
        let letter = |typed: char| match typed.to_ascii_lowercase() {
            '0' => 'o',
            '1' => 'l',
            '8' => 'b',
            other => other,
        };
        let mut id = String::from_iter(text.chars().filter(|it| it.is_alphanumeric()).map(letter));
        if id.len() != ID_LETTERS + SECRET_LETTERS || !id.bytes().all(|it| ALPHABET.contains(&it)) {
            return Err(Error::InvalidCode);
        }
        let secret = id.split_off(ID_LETTERS);
        Ok((id, secret))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 3] = [NodeId([1; 32]), NodeId([2; 32]), NodeId([3; 32])];

    #[test]
    fn a_code_works_for_one_computer_for_ten_minutes_however_it_is_typed() {
        let ([a, b, c], now) = (NODES, Duration::ZERO);
        let mut code = Code::new(0x0e0b_0103_0405, now);
        let typed = code
            .text(a)
            .to_uppercase()
            .replace('-', " \u{2013} ")
            .replace('O', "0");
        let (id, secret) = Code::parse(&format!("\u{feff}{typed}\n")).unwrap();
        assert_eq!(id, a.short());
        for text in ["", "4821-9037", "éééé-éééé", &typed[1..]] {
            assert_eq!(Code::parse(text), Err(Error::InvalidCode));
        }
        assert!((0..TRIES_EACH).all(|_| !code.redeem(c, "aaaaaa", now)));
        assert!(!code.redeem(c, &secret, now), "it has had its tries");
        assert!(code.redeem(b, &secret, now) && code.redeem(b, &secret, now));
        assert!(!code.redeem(a, &secret, now) && !code.redeem(b, &secret, CODE_LASTS));
    }
}
