//! Running a model together with other computers.

use crate::error::Error;
use crate::node::Node;
use crate::operations;
use crate::outcome::{Done, Outcome, text};
use crate::running::is_unsaved;
use messages::group::{self, Group, Overview};
use messages::library::{self, Reply};
use messages::ports::control::Answer;
use messages::splitter::HELPERS_MAX;
use messages::{Address, DeviceId, Message, Name, Names, NetworkId, NodeId, splitter, stage_host};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// What a stage's process takes besides its layers.
const PROCESS_BYTES: u64 = 64 << 20;
/// How often the node is asked whether all members have answered: for twelve seconds, which is
/// longer than it waits for a silent one.
const SURVEY_LOOKS: u32 = 120;
const SURVEY_LOOK: Duration = Duration::from_millis(100);

operations! { node, asked;
    /// Read who runs models with this computer. `survey` also asks members for their memory.
    task "together" ReadTogether { #[serde(default)] survey: bool } -> Together, Owner
        => together(node, asked.survey);
    /// Split a model, given by name or repository, with computers that can then read its prompts.
    task "run_together" RunTogether {
        model: String, computers: Vec<String>, network: Option<String>
    } -> Agreed, Owner
        => run_together(node, &asked.model, &asked.computers, asked.network.as_deref());
    /// Stop splitting the model, and unload it.
    task "stop_together" StopTogether {} -> Done, Owner => stop_together(node);
    /// Read the same as `together`, once the connected members have said what they lend.
    json "survey" Survey {} -> Together, Owner => survey(node);
    /// Store who computes a model together. Returns whether that is still unsaved.
    binary "agree" Agree { group: Option<Group> } -> bool, Local
        => ask_splitter(node, group::Request::Agree(asked.group)).and_then(|it| is_unsaved(&it));
}

/// Who runs models together with this computer, and who could.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Together {
    /// Bytes that this computer has for a model.
    pub room: u64,
    /// Whether each connected member has been asked lately.
    pub complete: bool,
    /// What its user has agreed to.
    pub group: Option<Agreed>,
    /// The networks in which somebody lends memory, the preferred one first.
    pub pools: Vec<Pool>,
    /// What it computes for others.
    pub helping: Vec<Helping>,
}

/// A model with the computers that may compute it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Agreed {
    /// Its name, or its repository until it is downloaded.
    pub model: String,
    /// Their names.
    pub computers: Vec<String>,
    /// The name of the only network that can use it.
    pub network: String,
}

/// The computers that lend memory in one network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pool {
    /// The network.
    #[serde(with = "text")]
    #[schemars(with = "String")]
    pub network: NetworkId,
    /// Its name.
    pub name: String,
    /// The largest first.
    pub computers: Vec<Lender>,
    /// About the largest file that they and this computer have room for.
    pub holds: u64,
    /// This computer's oversized models that a plan has found room for.
    pub models: Vec<String>,
}

/// A computer that lends memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Lender {
    /// Its id.
    #[serde(with = "text")]
    #[schemars(with = "String")]
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// The bytes that it offers.
    pub room: u64,
}

/// A part of a member's model that this computer holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Helping {
    /// The name of the member's computer.
    pub owner: String,
    /// What it calls the model.
    pub model: String,
    /// The layers, as in `1 to 20`.
    pub layers: String,
    /// The memory that they take.
    pub bytes: u64,
}

impl Together {
    fn of(overview: Overview, names: &Names, running: Option<String>) -> Self {
        let pool = |pool: group::Pool| {
            let lender = |(node, room)| Lender {
                node,
                name: names.node(node),
                room,
            };
            let computers = Vec::from_iter(pool.lenders.into_iter().map(lender));
            Pool {
                network: pool.network,
                name: names.network(pool.network),
                holds: holds(overview.room, &computers),
                computers,
                models: pool.models,
            }
        };
        let helping = |loan: group::Loan| Helping {
            owner: names.node(loan.owner),
            model: loan.model,
            layers: loan.span.to_string(),
            bytes: loan.bytes,
        };
        Self {
            room: overview.room,
            complete: overview.is_complete,
            group: overview.group.map(|group| Agreed {
                model: running.unwrap_or(group.model),
                computers: group.nodes.iter().map(|node| names.node(*node)).collect(),
                network: names.network(group.network),
            }),
            pools: overview.pools.into_iter().map(pool).collect(),
            helping: overview.loans.into_iter().map(helping).collect(),
        }
    }

    /// The first pool with room for the model of this name and size.
    #[must_use]
    pub fn pool_for(&self, model: &str, bytes: u64) -> Option<&Pool> {
        let fits = |it: &&Pool| it.holds >= bytes || it.models.iter().any(|name| name == model);
        self.pools.iter().find(fits)
    }
}

/// An estimate without the model's header: a ninth of the memory stays for the caches.
fn holds(own: u64, computers: &[Lender]) -> u64 {
    let rooms = computers
        .iter()
        .take(HELPERS_MAX)
        .map(|it| it.room)
        .chain([own]);
    let rooms = rooms.map(|room| room.saturating_sub(PROCESS_BYTES));
    rooms.fold(0, u64::saturating_add) / 9 * 8
}

impl Lender {
    /// By its id, its name, or that of its person or computer alone.
    fn is_called(&self, text: &str) -> bool {
        let is_it = |name: &str| Name::new(name).folded() == Name::new(text.trim()).folded();
        text.parse() == Ok(self.node)
            || self.name.eq_ignore_ascii_case(text.trim())
            || !text.contains('/') && self.name.split('/').any(is_it)
    }
}

fn ask_splitter(node: &Node, request: group::Request) -> Result<Answer, Error> {
    if !node.has_actor(Address::Splitter)? {
        return Err(Error::refused(library::Error::NoEngine));
    }
    node.ask(|query| Message::Splitter(splitter::Input::Group(query, request.into())))
}

/// The state at this moment. With `survey` the node asks its members for a while.
pub(crate) fn together(node: &Node, survey: bool) -> Result<Outcome<Together>, Error> {
    let request = if survey {
        group::Request::Survey
    } else {
        group::Request::Show
    };
    let Answer::Group(mut overview) = ask_splitter(node, request)? else {
        return Err(Error::OtherAnswer);
    };
    // A stage host that restarts has no loans, and must not keep a user from stopping.
    if let Ok(Answer::Loans(loans)) =
        node.ask(|it| Message::StageHost(stage_host::Input::Loans(it)))
    {
        overview.loans = loans;
    }
    let snapshot = node.snapshot()?.snapshot;
    let running = snapshot
        .files(DeviceId::GROUP)
        .first()
        .map(|it| it.name.to_string());
    Ok(Outcome::new(Together::of(
        *overview,
        &snapshot.names(),
        running,
    )))
}

/// The same, once the connected members have said what they lend.
pub(crate) fn survey(node: &Node) -> Result<Outcome<Together>, Error> {
    for _ in 0..SURVEY_LOOKS {
        let together = together(node, true)?;
        if together.value.complete {
            return Ok(together);
        }
        std::thread::sleep(SURVEY_LOOK);
    }
    together(node, true)
}

/// Agrees that these computers compute a model, and so read its prompts. This takes the place
/// of an earlier group.
pub(crate) fn run_together(
    node: &Node,
    model: &str,
    computers: &[String],
    network: Option<&str>,
) -> Result<Outcome<Agreed>, Error> {
    let (name, is_here) = name_for_group(node, model)?;
    if is_split_by_flag(node, &name)? {
        return Err(Error::SplitByFlag(name));
    }
    let now = node.get(Survey {})?;
    let network = network.map(|text| node.network_id(text)).transpose()?;
    let (pool, chosen) = choose(&now, &name, computers, network)?;
    if now.group.as_ref().is_some_and(|it| it.model != name) {
        unload_group(node, &now);
    }
    let group = Group {
        tenures: messages::Tenures::default(),
        model: name.clone(),
        network: pool.network,
        nodes: chosen.iter().map(|it| it.node).collect(),
        holds: holds(now.room, &chosen),
    };
    let mut is_stored = !node.get(Agree { group: Some(group) })?;
    if is_here {
        is_stored &= !node.load(model, true)?.is_unsaved;
    }
    let agreed = Agreed {
        model: name,
        computers: chosen.into_iter().map(|it| it.name).collect(),
        network: pool.name.clone(),
    };
    Ok(Outcome::new(agreed).unsaved(!is_stored))
}

/// Whether `with` names the helpers of this model.
pub fn is_split_by_flag(node: &Node, name: &str) -> Result<bool, Error> {
    let snapshot = node.snapshot()?.snapshot;
    let splits = snapshot.devices().filter(|(id, _)| *id > DeviceId::GROUP);
    let mut files = splits.flat_map(|(id, _)| snapshot.files(id));
    Ok(files.any(|file| *file.name == *name))
}

/// Withdraws the consent, and unloads the model.
pub(crate) fn stop_together(node: &Node) -> Result<Outcome<Done>, Error> {
    unload_group(node, &together(node, false)?.value);
    Ok(Outcome::done().unsaved(node.get(Agree { group: None })?))
}

/// Without its group the model would be loaded whole.
fn unload_group(node: &Node, now: &Together) {
    if let Some(group) = &now.group {
        // Its download may never have ended.
        let _ = node.set_loaded(&group.model, false);
    }
}

/// The name under which the engines know a model, or else a repository's; and whether it is on
/// this disk.
fn name_for_group(node: &Node, model: &str) -> Result<(String, bool), Error> {
    let (name, id) = match node.ask_library(library::Request::Find(model.to_owned()))? {
        Some(Ok(Reply::Found { name, id })) => (name, id),
        Some(Err(error @ library::Error::Ambiguous { .. })) => return Err(error.into()),
        Some(_) | None => {
            let Some(file) = node.reference_for_node(model)? else {
                let repo = hub::HubName::parse(model, "").map(|it| (it.repo, false));
                return repo.ok_or_else(|| Error::NoModel(model.to_owned()));
            };
            let file = models::resolve(&file, &node.home);
            let file = file.map_err(|why| library::Error::Unreadable(why.to_string()))?;
            (file.name.clone(), file.id())
        }
    };
    let known = node.known_models().unwrap_or_default();
    let name = known
        .iter()
        .find(|it| it.id == id)
        .map_or(name, |it| it.name.clone());
    match known.iter().any(|it| it.name == name && it.id != id) {
        true => Err(Error::SharedName(name)),
        false => Ok((name, true)),
    }
}

/// The pool in which all these names stand for lenders, and those lenders.
fn choose<'a>(
    now: &'a Together,
    model: &str,
    computers: &[String],
    network: Option<NetworkId>,
) -> Result<(&'a Pool, Vec<Lender>), Error> {
    let pools = now
        .pools
        .iter()
        .filter(|it| network.is_none_or(|id| id == it.network));
    let has = |pool: &Pool, text: &String| pool.computers.iter().any(|it| it.is_called(text));
    let mut fitting = Vec::from_iter(pools.filter(|it| computers.iter().all(|text| has(it, text))));
    fitting.sort_by_key(|pool| !pool.models.iter().any(|name| name == model));
    let pool = fitting.first().filter(|_| !computers.is_empty());
    let pool = pool.ok_or_else(|| Error::NoLender(computers.to_vec()))?;
    // Whoever may invite can write any name, so one that fits two computers proves nothing.
    for text in computers {
        let meant = Vec::from_iter(pool.computers.iter().filter(|it| it.is_called(text)));
        if meant.len() > 1 {
            let fitting = meant.iter().map(|it| it.name.clone()).collect();
            return Err(Error::AmbiguousLender {
                text: text.clone(),
                fitting,
            });
        }
    }
    let is_chosen = |it: &&Lender| computers.iter().any(|text| it.is_called(text));
    Ok((
        pool,
        pool.computers.iter().filter(is_chosen).cloned().collect(),
    ))
}
