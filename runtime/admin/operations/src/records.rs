//! A network's shared records, and the settings that are stored with them.

use crate::running::done;
use crate::{Caller, Error, Node, operations};
use bytes::Bytes;
use management::{auto_networks, networks_with, shares_files};
use messages::gossip_store::{AdminRequest, CHANGED, Fact, Setting, Shared, Trusted};
use messages::ports::control::Answer;
use messages::shared_prefill::SharedPrefill;
use messages::{Kind, NetworkId, Signature, SignedRecord};
use prompts::EditError;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How often an edit is tried where the records change meanwhile.
const TRIES: u32 = 8;
/// The first wait before another try: a write to a disk that is not slow. Each wait is twice the
/// one before.
const WRITE_WAIT: Duration = Duration::from_millis(50);

// Without a network, each applies to the node's own.
operations! { node, asked;
    /// Read a network's settings, and its records of one kind.
    binary "records" ReadRecords { network: Option<NetworkId>, kind: Kind } -> Shared, Viewer
        => read(node, asked.network, asked.kind);
    /// Publish a record. Returns false if another change came first.
    binary "publish" Publish { network: Option<NetworkId>, fact: Fact } -> bool, Owner
        => publish(node, asked.network, asked.fact);
    /// Change settings of a network, all or none.
    binary "store" Store { network: Option<NetworkId>, settings: Vec<Setting> } -> (),
        match &asked.settings[..] { [Setting::Accepting(_)] => Operator, _ => Owner }
        => store(node, asked.network, asked.settings);
    /// Read the settings that only the router and the file server apply.
    binary "choices" ReadChoices { network: Option<NetworkId> } -> Choices, Owner
        => choices(node, asked.network);
}

/// What a user has chosen for one network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choices {
    /// Whether members may copy this computer's models.
    pub share_files: bool,
    /// Whether requests for the model `auto` may go there.
    pub auto: bool,
    /// Whether an idle member keeps up with long conversations.
    pub standby: bool,
    /// Who helps to read long prompts.
    pub shared_prefill: SharedPrefill,
}

fn read(node: &Node, network: Option<NetworkId>, kind: Kind) -> Result<Shared, Error> {
    let Answer::Shared(shared) = node.ask_records(network, AdminRequest::Read(kind))? else {
        return Err(Error::OtherAnswer);
    };
    Ok(match node.caller {
        Caller::Peer(_) => without_values(*shared),
        Caller::Local | Caller::Phone => *shared,
    })
}

/// A console compares the versions of records. Their values are for members that share, and a
/// signature would tell whether a guess is right.
fn without_values(mut shared: Shared) -> Shared {
    for signed in &mut shared.records {
        let mut record = signed.record.clone();
        record.value = record.value.map(|_| Bytes::new());
        *signed = SignedRecord::new(record, Signature::from_bytes(&[0; 64]));
    }
    shared.settings.trusted = Trusted::All;
    shared
}

fn publish(node: &Node, network: Option<NetworkId>, fact: Fact) -> Result<bool, Error> {
    let answer = node.ask_records(network, AdminRequest::Publish(vec![fact]))?;
    if answer == Answer::Changed {
        return Ok(false);
    }
    done(answer).map(|()| true)
}

/// Publishes a record that depends on no other.
pub(crate) fn publish_once(node: &Node, network: NetworkId, fact: Fact) -> Result<(), Error> {
    let is_published = publish(node, Some(network), fact)?;
    is_published
        .then_some(())
        .ok_or_else(|| Error::refused(CHANGED))
}

pub(crate) fn store(
    node: &Node,
    network: Option<NetworkId>,
    settings: Vec<Setting>,
) -> Result<(), Error> {
    let names = Vec::from_iter(settings.iter().map(in_words)).join(", ");
    done(node.ask_records(network, AdminRequest::Set(settings))?)?;
    if !names.is_empty() {
        node.log(format_args!("sets {names}"));
    }
    Ok(())
}

fn in_words(setting: &Setting) -> String {
    if let Setting::Accepting(accepting) = setting {
        return format!("accepting {}", accepting.name());
    }
    setting.name().to_owned()
}

fn choices(node: &Node, network: Option<NetworkId>) -> Result<Choices, Error> {
    let (parts, own, network) = (node.parts()?, node.or_own(None)?, node.or_own(network)?);
    let database = &parts.networks.config.database;
    let has = |it| Ok::<_, Error>(networks_with(database, own, &it)?.contains(&network));
    let prefills = |who| has(Setting::SharedPrefill(who));
    Ok(Choices {
        share_files: shares_files(database, network).map_err(Error::refused)?,
        auto: auto_networks(database, own)?.contains(&network),
        standby: has(Setting::Standby(true))?,
        shared_prefill: match (prefills(SharedPrefill::On)?, prefills(SharedPrefill::Off)?) {
            (true, _) => SharedPrefill::On,
            (false, true) => SharedPrefill::Off,
            (false, false) => SharedPrefill::Own,
        },
    })
}

/// Publishes an edit of the current records of a kind. Tries again where they change meanwhile.
pub fn edit_records(
    node: &Node,
    network: Option<NetworkId>,
    kind: Kind,
    edit: impl Fn(&Shared) -> Result<Option<Fact>, EditError>,
) -> Result<(), Error> {
    retry(|| match edit(&node.get(ReadRecords { network, kind })?)? {
        Some(fact) => node.get(Publish { network, fact }),
        None => Ok(true),
    })
}

fn retry(mut is_published: impl FnMut() -> Result<bool, Error>) -> Result<(), Error> {
    for tries in 0..TRIES {
        if tries > 0 {
            // The other change can be read once it is durable.
            std::thread::sleep(WRITE_WAIT * (1 << (tries - 1)));
        }
        if is_published()? {
            return Ok(());
        }
    }
    Err(Error::refused(CHANGED))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Operation, Right};
    use messages::gossip_store::{PromptPolicy, Settings};
    use messages::{Accepting, Label, NodeId, Record, RecordClass, Stamp};

    #[test]
    fn edit_is_made_again_after_somebody_elses_change() {
        let mut answers = [false, true, false].into_iter();
        retry(|| Ok(answers.next().unwrap())).unwrap();
        assert_eq!(answers.len(), 1);
    }

    #[test]
    fn operator_changes_no_setting_but_accepting() {
        let right = |settings| {
            Store {
                network: None,
                settings,
            }
            .right()
        };
        let busy = Setting::Accepting(Accepting::Busy);
        assert_eq!(right(vec![busy.clone()]), Right::Operator);
        assert_eq!(right(vec![busy, Setting::AutoGossip(true)]), Right::Owner);
        assert_eq!(right(Vec::new()), Right::Owner);
    }

    #[test]
    fn viewer_reads_versions_of_records_and_not_their_values() {
        let record = |value: Option<&'static [u8]>| {
            let record = Record {
                network: NetworkId([2; 32]),
                class: RecordClass::OptIn,
                kind: Kind::PROMPT,
                author: NodeId([1; 32]),
                id: Label::truncated("tutor"),
                stamp: Stamp(7),
                value: value.map(Bytes::from_static),
            };
            SignedRecord::new(record, Signature::from_bytes(&[0; 64]))
        };
        let seen = without_values(Shared {
            me: NodeId([1; 32]),
            network: NetworkId([2; 32]),
            settings: Settings {
                accepting: Accepting::Available,
                auto_gossip: true,
                trusted: Trusted::All,
                prompts: PromptPolicy::Newest,
            },
            horizon: Stamp(9),
            records: vec![record(Some(b"private")), record(None)],
            left_out: 0,
        });
        assert_eq!(seen.records, [record(Some(b"")), record(None)]);
    }
}
