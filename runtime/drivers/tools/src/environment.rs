//! The variables and the programs that a tool's processes get.

use crate::child::Processes;
use std::collections::BTreeMap;
use std::env::{join_paths, split_paths};
use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::OnceCell;
use tokio::time::timeout;

/// What MCP's own clients pass on to a server, and what a command needs for its language and its
/// temporary files.
const BASIC: &str = if cfg!(windows) {
    "APPDATA COMSPEC HOMEDRIVE HOMEPATH LOCALAPPDATA PATH PATHEXT PROCESSOR_ARCHITECTURE \
     PROGRAMDATA PROGRAMFILES SYSTEMDRIVE SYSTEMROOT TEMP TMP USERNAME USERPROFILE WINDIR"
} else {
    "HOME LANG LC_ALL LC_CTYPE LOGNAME PATH SHELL TERM TMPDIR TZ USER"
};
/// What a download needs behind a company's proxy.
const NETWORK: &str =
    "ALL_PROXY HTTP_PROXY HTTPS_PROXY NO_PROXY NODE_EXTRA_CA_CERTS SSL_CERT_DIR SSL_CERT_FILE";
/// Version managers take a second or two to set a shell up.
const LOGIN_WAIT: Duration = Duration::from_secs(10);
/// Of all that a shell prints when it starts.
const LOGIN_BYTES_MAX: u64 = 1 << 20;

/// The variables of the node's process. Without them, a server's settings cannot name any, and a
/// tool gets only its own.
#[derive(Clone, Default)]
pub struct Variables(Arc<(Environment, OnceCell<Environment>)>);

/// Variables by name. On Windows the names are in upper case.
#[derive(Clone, Default)]
pub(crate) struct Environment(pub(crate) BTreeMap<String, OsString>);

impl FromIterator<(OsString, OsString)> for Variables {
    fn from_iter<T: IntoIterator<Item = (OsString, OsString)>>(variables: T) -> Self {
        let mut all = Environment::default();
        for (name, value) in variables {
            all.set(&name.to_string_lossy(), value);
        }
        Self(Arc::new((all, OnceCell::new())))
    }
}

impl fmt::Debug for Variables {
    /// Any of them can hold a key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Variables")
    }
}

impl Variables {
    /// With the user's own `PATH`, which is asked for once.
    pub(crate) async fn whole(&self) -> &Environment {
        let (given, whole) = &*self.0;
        whole.get_or_init(|| given.clone().with_login_path()).await
    }
}

impl Environment {
    fn key(name: &str) -> String {
        if cfg!(windows) {
            name.to_uppercase()
        } else {
            name.to_owned()
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&OsString> {
        self.0.get(&Self::key(name))
    }

    pub(crate) fn set(&mut self, name: &str, value: impl Into<OsString>) {
        self.0.insert(Self::key(name), value.into());
    }

    pub(crate) fn user_folder(&self) -> Option<&Path> {
        self.get(if cfg!(windows) { "USERPROFILE" } else { "HOME" })
            .map(Path::new)
    }

    /// Without what may be a secret.
    pub(crate) fn basic(&self) -> Self {
        let mut basic = self.clone();
        basic.0.retain(|name, value| {
            let is_of_network = NETWORK.split(' ').any(|it| it.eq_ignore_ascii_case(name));
            // The address of a proxy may hold a password.
            is_of_network && !value.as_encoded_bytes().contains(&b'@')
                || BASIC.split(' ').any(|it| it == name)
        });
        basic
    }

    /// A service gets only the system's `PATH`: the user's is set by the files of their shell. A
    /// node that was started in a terminal has it already.
    pub(crate) async fn with_login_path(mut self) -> Self {
        let shell = self
            .get("SHELL")
            .filter(|_| cfg!(unix) && self.get("TERM").is_none());
        if let Some(shell) = shell
            && let Ok(Some(path)) = timeout(LOGIN_WAIT, self.ask(shell)).await
        {
            let own = Vec::from_iter(self.get("PATH").into_iter().flat_map(split_paths));
            let more = split_paths(&path).filter(|it| it.is_absolute() && !own.contains(it));
            if let Ok(path) = join_paths(own.iter().cloned().chain(more)) {
                self.set("PATH", path);
            }
        }
        self
    }

    async fn ask(&self, shell: &OsString) -> Option<String> {
        const MARK: &str = "mesh-node-path=";
        let mut command = Command::new(shell);
        // Only `sh` reads this, so that it works for `fish` too.
        let line = format!("/bin/sh -c 'echo; echo {MARK}\"$PATH\"'");
        command
            .args(["-i", "-l", "-c", &line])
            .env_clear()
            .envs(&self.0);
        let mut shell = Processes::spawn(command, Duration::ZERO).ok()?;
        drop(shell.first.stdin().take());
        let output = shell.first.stdout().take()?.take(LOGIN_BYTES_MAX);
        let mut lines = BufReader::new(output).split(b'\n');
        loop {
            let line = lines.next_segment().await.ok()??;
            if let Some(path) = line.strip_prefix(MARK.as_bytes()) {
                return String::from_utf8(path.to_vec()).ok();
            }
        }
    }

    /// Replaces `${NAME}`, `${NAME:-DEFAULT}` and VS Code's `${env:NAME}`. `$${` is a plain `${`.
    /// Returns the first name without a value too. That stays as it is written.
    pub(crate) fn expand<'a>(&self, mut rest: &'a str) -> (String, Option<&'a str>) {
        let (mut all, mut unset) = (String::new(), None);
        while let Some((before, after)) = rest.split_once("${") {
            let Some((inner, behind)) = after.split_once('}').filter(|_| !before.ends_with('$'))
            else {
                all.extend([before.strip_suffix('$').unwrap_or(before), "${"]);
                rest = after;
                continue;
            };
            let (name, default) = inner
                .split_once(":-")
                .map_or((inner, None), |it| (it.0, Some(it.1)));
            let value = match name {
                "userHome" => self.user_folder().map(Path::as_os_str),
                _ => self
                    .get(name.trim_start_matches("env:"))
                    .map(OsString::as_os_str),
            };
            let value = value.filter(|it| default.is_none() || !it.is_empty());
            all += before;
            match value.map(|it| it.to_string_lossy()).as_deref().or(default) {
                Some(value) => all += value,
                None => {
                    all.extend(["${", inner, "}"]);
                    unset.get_or_insert(name);
                }
            }
            rest = behind;
        }
        (all + rest, unset)
    }

    /// The file for a program's name. On Windows, `npx` is `npx.cmd`. The standard library quotes
    /// the arguments for such a file, but does not look for it.
    pub(crate) fn find(&self, program: &str, folder: &Path) -> PathBuf {
        let endings = self
            .get("PATHEXT")
            .map(|it| it.to_string_lossy())
            .unwrap_or_default();
        let endings = endings.split(';').filter(|it| !it.is_empty());
        let folders = match Path::new(program).components().count() {
            1 => Vec::from_iter(self.get("PATH").into_iter().flat_map(split_paths)),
            _ => vec![folder.to_owned()],
        };
        let mut files = folders.iter().flat_map(|folder| {
            (endings.clone()).map(move |ending| folder.join(format!("{program}{ending}")))
        });
        files
            .find(|it| it.is_file())
            .unwrap_or_else(|| program.into())
    }
}
