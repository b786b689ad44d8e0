//! Finds the errors of a configuration before anything is started: `config check` and `serve`
//! report the same.

use crate::cli::Serve;
use crate::file::place;
use anyhow::{Result, anyhow, bail, ensure};
use node::{ApiKey, BUILTIN, Config, Engine, gguf, locate};
use std::fs::File;
use std::io::BufReader;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;

#[cfg(test)]
pub(crate) mod tests;

/// The one model of the scripted engine.
const SCRIPTED: &str = "scripted";

/// Checks that this computer has the addresses on which the node is to listen.
pub(crate) fn check_addresses(config: &Config) -> Result<()> {
    let tcp = [config.api, config.console];
    for address in config.listen.iter().chain(&tcp).map(SocketAddr::ip) {
        let is_here = address.is_unspecified() || UdpSocket::bind((address, 0)).is_ok();
        ensure!(is_here, "this computer does not have the address {address}");
    }
    Ok(())
}

/// Checks that the node can start with this configuration: models, engine and addresses fit each
/// other. Returns the errors of single models, without which it starts. If no model of the command
/// line can be served, the user has mistyped, and gets an error at once. Errors name the flag, or
/// the file and its key, and what to do.
pub(crate) fn check(config: &Config, flags: &Serve) -> Result<Vec<anyhow::Error>> {
    let home = &config.home;
    if let Some(key) = &config.api_key {
        let at = place(home, flags.api_key_file.is_some(), "api_key_file");
        ApiKey::new(key).map_err(|why| anyhow!("{at}: {why}"))?;
    }
    for (key, addr, is_flag) in [
        ("api", config.api, flags.api.is_some()),
        ("console", config.console, flags.console.is_some()),
    ] {
        ensure!(
            addr.port() != 0 || is_flag,
            "{}: port 0 picks another port at each start, so clients could not find mesh-node. \
             Choose a fixed port.",
            place(home, is_flag, key)
        );
        ensure!(
            addr.ip().is_loopback() || config.api_key.is_some(),
            "{}: other computers can reach {addr}, so an API key is required. Set `{}`, or use a \
             loopback address such as 127.0.0.1:{}.",
            place(home, is_flag, key),
            if is_flag {
                "--api-key-file"
            } else {
                "api_key_file"
            },
            addr.port()
        );
    }
    let never = check_callers(config)?;
    let is_flag = !flags.models.is_empty();
    let at = place(home, is_flag, if is_flag { "model" } else { "models" });
    let another = |engine: &str| {
        if is_flag || flags.engine.is_some() {
            format!("--engine {engine}")
        } else {
            format!("engine = \"{engine}\"")
        }
    };
    let mut faults = Vec::new();
    for model in &config.models {
        match (config.engine, model == SCRIPTED) {
            (Engine::Scripted { .. }, true) => {}
            (Engine::Scripted { .. }, false) => bail!(
                "{at} {model}: the scripted engine serves only `{SCRIPTED}`: set {}",
                another("llama")
            ),
            (Engine::Llama, true) => bail!("{at} {model}: this model needs {}", another(SCRIPTED)),
            (Engine::Llama, false) => {
                let without = "this mesh-node was built without llama.cpp: build it with `cargo \
                               build --release -p mesh-node`, or serve `scripted` with";
                let fault = match check_file(model, home) {
                    Ok(()) if cfg!(feature = "llama") => continue,
                    Ok(()) => anyhow!("{without} {}", another(SCRIPTED)),
                    Err(fault) => fault,
                };
                faults.push(anyhow!("{at} {model}: {fault}"));
            }
        }
    }
    let serves_none = !cfg!(feature = "llama") || (is_flag && faults.len() == config.models.len());
    if faults.is_empty() || !serves_none {
        faults.extend(never);
        Ok(faults)
    } else {
        Err(faults.remove(0))
    }
}

/// Hosts and origins that no request would ever name are mistakes. Returns a mistake with which a
/// node starts all the same.
pub(crate) fn check_callers(config: &Config) -> Result<Option<anyhow::Error>> {
    let is_of_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_host = |name: &String| !name.is_empty() && name.bytes().all(is_of_host);
    if let Some(wrong) = config.hosts.iter().find(|name| !is_host(name)) {
        let at = place(&config.home, false, "hosts");
        bail!("{at}: `{wrong}` is not a host name. Leave out the scheme and the port.");
    }
    let mut never_sent = None;
    let sites = config.origins.iter();
    for site in sites.filter(|site| !["*", "null"].contains(&site.as_str())) {
        let fault = anyhow!(
            "{}: `{site}` is not an origin. Use an address without a path, such as \
             http://localhost:3000. Enter names in other alphabets as browsers send them (xn--…). \
             `*` on its own allows every site.",
            place(&config.home, false, "origins")
        );
        match site.split_once("://") {
            Some((_, place)) if !place.is_empty() && !place.contains('/') => {
                if !is_place(place) {
                    never_sent.get_or_insert(fault);
                }
            }
            Some(_) | None => return Err(fault),
        }
    }
    Ok(never_sent)
}

/// Whether a browser may send this as a host, with its port if it has one. Programs make up names
/// such as `app://.`.
fn is_place(text: &str) -> bool {
    let port = match text.rsplit_once(':') {
        Some((_, port)) if !text.ends_with(']') => Some(port),
        Some(_) | None => None,
    };
    let is_port = |text: &str| {
        text.parse::<u16>()
            .is_ok_and(|port| port.to_string() == text)
    };
    text.bytes()
        .all(|byte| byte.is_ascii_graphic() && !b"*?#@".contains(&byte))
        && port.is_none_or(is_port)
}

/// Whether a reference leads to a file whose header makes sense. Reading all of it is left to the
/// start: files are large.
fn check_file(model: &str, home: &Path) -> Result<()> {
    if model == BUILTIN {
        return Ok(());
    }
    let path = locate(model, home).map_err(|why| anyhow!(why))?;
    let fault = |why: &dyn std::fmt::Display| anyhow!("{}: {why}", path.display());
    let file = File::open(&path).map_err(|error| fault(&error))?;
    let length = file.metadata().map_err(|error| fault(&error))?.len();
    gguf::read_header(BufReader::new(file), length).map_err(|error| fault(&error))?;
    Ok(())
}
