//! Communities: networks for all users whom the operator of a relay names by their Nostr keys.

use super::client;
use super::status::snapshot_of;
use crate::file::read_text;
use crate::print::{self, Output};
use anyhow::{Context, Result, anyhow, bail};
use messages::{RelayAccess, Welcome};
use node::operations::{JoinByTicket, community_of};
use node::store::{Home, NodeSigner, create, load_or_create, read_key};
use node::{NOSTR_KEY_FILE, ask_to_enter, id_of};
use nostr::key::Keys;
use nostr::nips::nip19::ToBech32;
use nostr::nips::nip98::{HttpData, HttpMethod};
use nostr::types::Url;
use serde_json::json;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Bytes of a key as text, with blanks around it.
const SECRET_BYTES_MAX: u64 = 256;

/// `mesh-node network add`: has the running node join a community's network.
pub(super) fn add(home: &Path, address: &str) -> Result<Output> {
    let access = relay_of(address)?;
    snapshot_of(home)?;
    let signer = read_key(home)?.context("mesh-node is running, but its key is missing.")?;
    let keys = match read(home)? {
        Some(keys) => keys,
        None => {
            let keys = make(home)?;
            print::note(&format!(
                "Created a Nostr key for this computer: {}",
                npub(&keys)?
            ));
            keys
        }
    };
    let text = welcome(&access, &signer, &keys)?;
    let Some(welcome) = Welcome::parse(&text) else {
        let (relay, key) = (&*access.relay.url, npub(&keys)?);
        bail!("{relay}: {text}. Your key is {key}");
    };
    let network = client(home).get(JoinByTicket {
        ticket: text.clone(),
    })?;
    let name = &*welcome.name;
    let json = json!({ "network": network.to_string(), "name": name });
    let output = Output::new(json, [format!("joined {name}")]);
    Ok(output.note(format!(
        "Its models will be available in a moment. To let its members use this computer, run: \
         mesh-node network --network {network} set accepting available"
    )))
}

/// Asks the relay for this node's membership.
fn welcome(access: &RelayAccess, signer: &NodeSigner, keys: &Keys) -> Result<String> {
    let entrance = Url::parse(&access.relay.entrance(id_of(signer)))?;
    let asked = HttpData::new(entrance, HttpMethod::GET);
    let runtime = tokio::runtime::Runtime::new().context("mesh-node could not start")?;
    runtime.block_on(async {
        let who = asked.to_authorization(keys).await?;
        let answer = ask_to_enter(&access.relay, signer.secret(), who).await;
        Ok(answer?)
    })
}

fn relay_of(address: &str) -> Result<RelayAccess> {
    let address = address.trim_matches(|c: char| c.is_whitespace() || "'\"".contains(c));
    let access = community_of(address)
        .unwrap_or(address)
        .parse::<RelayAccess>();
    access.map_err(|why| anyhow!("{address}: {why}"))
}

/// `mesh-node identity nostr`: shows the key by which communities know this home's user, or takes
/// one that the user has.
pub(super) fn identity(home: &Path, import: Option<&Path>) -> Result<Output> {
    let keys = match (import, read(home)?) {
        (Some(_), Some(_)) => bail!(
            "This computer already has a Nostr key. To import another, first move {} somewhere \
             else.",
            home.join(NOSTR_KEY_FILE).display()
        ),
        (Some(file), None) => {
            let secret = if file == Path::new("-") {
                platform::text::text_of(io::stdin().take(SECRET_BYTES_MAX))
            } else {
                read_text(file)
            };
            let secret = secret.with_context(|| file.display().to_string())?;
            let secret = secret.trim();
            let keys = Keys::parse(secret.strip_prefix("nostr:").unwrap_or(secret));
            let keys = keys.map_err(|_| {
                anyhow!("This is not a secret Nostr key. Secret keys start with nsec1.")
            })?;
            write(home, &keys)?;
            keys
        }
        (None, Some(keys)) => keys,
        (None, None) => {
            print::note("This computer had no Nostr key, so one was created.");
            make(home)?
        }
    };
    let key = npub(&keys)?;
    Ok(Output::new(json!({ "key": key }), [key]))
}

fn npub(keys: &Keys) -> Result<String> {
    Ok(keys.public_key().to_bech32()?)
}

fn read(home: &Path) -> Result<Option<Keys>> {
    let path = home.join(NOSTR_KEY_FILE);
    match fs::read_to_string(&path) {
        Ok(found) => match Keys::parse(found.trim()) {
            Ok(keys) => Ok(Some(keys)),
            Err(_) => bail!("{} is damaged. Restore it from a backup.", path.display()),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).context(path.display().to_string()),
    }
}

fn make(home: &Path) -> Result<Keys> {
    let keys = Keys::generate();
    write(home, &keys)?;
    Ok(keys)
}

fn write(home: &Path, keys: &Keys) -> Result<()> {
    if read_key(home)?.is_none() {
        // This creates the home, and the folder of its keys.
        load_or_create(&Home::open(home)?)?;
    }
    let path = home.join(NOSTR_KEY_FILE);
    let secret = keys.secret_key().to_secret_hex() + "\n";
    create(&path, secret.as_bytes()).with_context(|| path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::Serves;

    #[test]
    fn a_communitys_address_is_read_as_people_have_it() {
        for address in [
            "wss://relay.example.org",
            " 'WSS://Relay.Example.org/' ",
            "https://relay.example.org:443",
            "relay.example.org",
        ] {
            let relay = relay_of(address).unwrap().relay;
            assert_eq!(&*relay.url, "https://relay.example.org/", "{address}");
            assert_eq!(relay.serves, Serves::Anybody, "an authority signed for it");
        }
        // Without the last part of an address, nothing identifies the relay.
        let why = relay_of("wss://203.0.113.7:8443/").unwrap_err().to_string();
        assert!(why.contains("after #"), "{why}");
    }
}
