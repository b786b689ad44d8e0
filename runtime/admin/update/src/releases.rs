//! The server of releases. Nothing that it sends is used before it has been verified.

use crate::{Error, Version};
use data_encoding::HEXLOWER;
use minisign_verify::{PublicKey, Signature};
use reqwest::blocking::{Client, Response};
use reqwest::redirect::Policy;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::Path;
use std::time::Duration;

const MANIFEST: &str = "manifest.json";
const FORMAT: u32 = 1;
/// A manifest needs about 150 bytes for each file.
const MANIFEST_BYTES_MAX: u64 = 64 << 10;
/// GitHub redirects twice.
const REDIRECTS_MAX: usize = 5;
/// A server that is silent for this long is given up.
const SILENCE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Deserialize)]
pub(crate) struct Manifest {
    format: u32,
    pub(crate) version: Version,
    pub(crate) next_key: String,
    files: BTreeMap<String, Entry>,
}

#[derive(Debug, Deserialize)]
struct Entry {
    size: u64,
    sha256: String,
}

/// A manifest as downloaded.
pub(crate) struct Signed {
    pub(crate) manifest: Vec<u8>,
    pub(crate) signature: Vec<u8>,
}

impl Signed {
    fn fetch(client: &Client, url: &str) -> Result<Self, Error> {
        let read = |url: &str| {
            let mut bytes = Vec::new();
            // A truncated file fails the signature check.
            let mut body = get(client, url)?.take(MANIFEST_BYTES_MAX);
            let read = body.read_to_end(&mut bytes);
            read.map(|_| bytes).map_err(|why| failed(url, &why))
        };
        Ok(Self {
            manifest: read(url)?,
            signature: read(&format!("{url}.minisig"))?,
        })
    }

    pub(crate) fn verify(&self, key: &str) -> Result<Manifest, Error> {
        let signature = Signature::decode(&String::from_utf8_lossy(&self.signature));
        signature
            .and_then(|it| PublicKey::from_base64(key)?.verify(&self.manifest, &it, false))
            .map_err(|_| Error::Signature)?;
        let manifest = serde_json::from_slice::<Manifest>(&self.manifest).ok();
        let known = manifest.filter(|it| it.format == FORMAT);
        known.ok_or(Error::Format)
    }
}

/// A release whose manifest has been verified.
#[derive(Debug)]
pub struct Release {
    client: Client,
    url: String,
    manifest: Manifest,
}

impl Release {
    /// The latest release. It must be signed with `key`, or with the successor that the manifest of
    /// the installed version names.
    pub(crate) fn latest(url: &str, key: &str, installed: &Version) -> Result<Self, Error> {
        let client = Client::builder()
            .user_agent("mesh-node")
            .timeout(SILENCE_MAX)
            .https_only(url.starts_with("https:"))
            .redirect(Policy::limited(REDIRECTS_MAX))
            .build()
            .map_err(|why| failed(url, &why))?;
        let latest = Signed::fetch(&client, &format!("{url}/latest/download/{MANIFEST}"))?;
        let manifest = match latest.verify(key) {
            Err(Error::Signature) => {
                let own = Signed::fetch(&client, &url_of(url, installed, MANIFEST));
                let own = own.and_then(|it| it.verify(key)).ok();
                // An earlier manifest could name a successor that has been withdrawn since.
                let own = own.filter(|it| it.version == *installed);
                latest.verify(&own.ok_or(Error::Signature)?.next_key)?
            }
            verified => verified?,
        };
        Ok(Self {
            client,
            url: url.to_owned(),
            manifest,
        })
    }

    /// The release's version.
    #[must_use]
    pub const fn version(&self) -> &Version {
        &self.manifest.version
    }

    pub(crate) fn size(&self, name: &str) -> Result<u64, Error> {
        Ok(self.entry(name)?.size)
    }

    pub(crate) fn hash(&self, name: &str) -> Result<&str, Error> {
        Ok(&self.entry(name)?.sha256)
    }

    fn entry(&self, name: &str) -> Result<&Entry, Error> {
        let entry = self.manifest.files.get(name);
        entry.ok_or_else(|| Error::Unpublished(name.to_owned()))
    }

    /// Saves one of the release's files, and fails unless it matches the manifest.
    pub(crate) fn download(
        &self,
        name: &str,
        path: &Path,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let (entry, url) = (self.entry(name)?, url_of(&self.url, self.version(), name));
        // One extra byte reveals a longer file, and an endless one cannot fill the disk.
        let mut body = get(&self.client, &url)?.take(entry.size.saturating_add(1));
        let mut file = std::fs::File::create(path).map_err(Error::io(path))?;
        let (mut hash, mut buffer) = (Sha256::new(), vec![0; 64 << 10]);
        while let count @ 1.. = body.read(&mut buffer).map_err(|why| failed(&url, &why))? {
            if is_cancelled() {
                return Err(Error::Cancelled);
            }
            hash.update(&buffer[..count]);
            file.write_all(&buffer[..count]).map_err(Error::io(path))?;
        }
        match HEXLOWER.encode(&hash.finalize()) == entry.sha256 {
            true => Ok(()),
            false => Err(Error::Changed(name.to_owned())),
        }
    }
}

pub(crate) fn url_of(releases: &str, version: &Version, name: &str) -> String {
    format!("{releases}/download/v{version}/{name}")
}

fn get(client: &Client, url: &str) -> Result<Response, Error> {
    let response = client.get(url).send().and_then(Response::error_for_status);
    response.map_err(|why| failed(url, &why.without_url()))
}

/// Reports the innermost cause, because the outer ones only say that a request failed.
fn failed(url: &str, error: &dyn std::error::Error) -> Error {
    match error.source() {
        Some(cause) => failed(url, cause),
        None => Error::Download {
            url: url.to_owned(),
            why: error.to_string(),
        },
    }
}
