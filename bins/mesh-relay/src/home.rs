//! The relay's folder: its secret, its certificate and the networks that it serves.

use crate::gate::Networks;
use crate::members::Members;
use anyhow::{Context, Result, anyhow, bail};
use node::store::{random_bytes, replace};
use nostr::key::Keys;
use nostr::nips::nip19::ToBech32;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

#[cfg(test)]
pub(crate) mod tests;

/// The first byte of the file of networks.
const NETWORKS_VERSION: u8 = 1;

#[derive(Debug)]
pub(crate) struct Home {
    pub(crate) path: PathBuf,
    /// Locked as long as the relay runs: two relays would undo each other's changes.
    _lock: File,
}

#[derive(Debug)]
pub(crate) struct Certificate {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
}

impl Home {
    /// Opens the folder, or creates it for this user alone.
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let mut folder = fs::DirBuilder::new();
        folder.recursive(true).mode(0o700);
        folder
            .create(path)
            .with_context(|| format!("the relay's folder {}", path.display()))?;
        let lock = File::create(path.join("lock")).context("the relay's folder")?;
        if lock.try_lock().is_err() {
            bail!("another mesh-relay runs with the folder {}", path.display());
        }
        Ok(Self {
            path: path.to_owned(),
            _lock: lock,
        })
    }

    /// The secret with which owners bring their networks. It is created once.
    pub(crate) fn secret(&self) -> Result<[u8; 16]> {
        let path = self.path.join("secret");
        let Some(found) = content_of(&path)? else {
            let mut secret = [0; 16];
            secret.copy_from_slice(&random_bytes().context("no randomness")?[..16]);
            self.put("secret", &secret)?;
            return Ok(secret);
        };
        let secret = <[u8; 16]>::try_from(found);
        secret.map_err(|_| {
            anyhow!(
                "{} is damaged: restore it from a backup, or delete it, and give the new address \
                 to the owners of all networks",
                path.display()
            )
        })
    }

    /// The key of a new community's owner, and its file; nothing once the community has members.
    pub(crate) fn owner_key(&self) -> Result<Option<(Keys, PathBuf)>> {
        const NAME: &str = "owner.nsec";
        if Members::of(&self.path).version().is_some() {
            return Ok(None);
        }
        // The list of members may be lost, and come back from a copy.
        if let Some(found) = content_of(&self.path.join(NAME))? {
            let keys = Keys::parse(String::from_utf8_lossy(&found).trim());
            let keys =
                keys.with_context(|| format!("{NAME} is damaged: restore it from a backup"))?;
            return Ok(Some((keys, self.path.join(NAME))));
        }
        let keys = Keys::generate();
        // Programs of Nostr take this form.
        let secret = keys.secret_key().to_bech32()? + "\n";
        self.put(NAME, secret.as_bytes())?;
        Ok(Some((keys, self.path.join(NAME))))
    }

    /// The certificate by which members identify the relay. It is created once.
    pub(crate) fn certificate(&self) -> Result<Certificate> {
        let (chain, key) = (self.path.join("certificate.pem"), self.path.join("key.pem"));
        if !chain.exists() {
            let names = vec!["mesh-relay".to_owned()];
            let made = rcgen::generate_simple_self_signed(names).context("a certificate")?;
            self.put("key.pem", made.signing_key.serialize_pem().as_bytes())?;
            self.put("certificate.pem", made.cert.pem().as_bytes())?;
        }
        Certificate::read(&chain, &key)
    }

    /// The networks that owners have brought.
    pub(crate) fn networks(&self) -> Result<Networks> {
        let path = self.path.join("networks");
        let Some(found) = content_of(&path)? else {
            return Ok(Networks::default());
        };
        match found.split_first() {
            Some((&NETWORKS_VERSION, body)) => {
                if let Ok((networks, [])) = postcard::take_from_bytes(body) {
                    return Ok(networks);
                }
            }
            Some((version, _)) if *version > NETWORKS_VERSION => bail!(
                "{} was written by a newer mesh-relay: update this program",
                path.display()
            ),
            Some(_) | None => {}
        }
        bail!(
            "{} is damaged: restore it from a backup. Without this file, revoked tickets would be \
             valid again",
            path.display()
        )
    }

    /// Writes the networks: they are durable when it returns.
    pub(crate) fn write(&self, networks: &Networks) -> Result<()> {
        let body = postcard::to_stdvec(networks)?;
        self.put("networks", &[&[NETWORKS_VERSION], &body[..]].concat())
    }

    /// Replaces a file as a whole; only this user can read it.
    fn put(&self, name: &str, content: &[u8]) -> Result<()> {
        let path = self.path.join(name);
        // A replaced file keeps its mode, which a user or a backup may have widened.
        let _ = fs::set_permissions(&path, fs::Permissions::from_mode(0o600));
        replace(&path, content).with_context(|| format!("{} cannot be written", path.display()))
    }
}

pub(crate) fn content_of(path: &Path) -> Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some).context(path.display().to_string()),
    }
}

pub(crate) fn chain_of(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let certificates = CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .map_err(|why| anyhow!("{}: {why}", path.display()))?;
    if certificates.is_empty() {
        bail!("{} holds no certificate", path.display());
    }
    Ok(certificates)
}

impl Certificate {
    /// A certificate with those that signed it, and its key, in PEM.
    pub(crate) fn read(chain: &Path, key: &Path) -> Result<Self> {
        let chain = chain_of(chain)?;
        let at = key.display();
        let key = PrivateKeyDer::from_pem_file(key).map_err(|why| anyhow!("{at}: {why}"))?;
        Ok(Self { chain, key })
    }
}
