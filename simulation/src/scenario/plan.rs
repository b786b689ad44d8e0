//! Expands a file into validated plans, one per combination of the varying values.

use super::Scenario;
use super::check::some;
use super::error::ScenarioError;
use super::file::expectation::Expectation;
use super::file::fault::PathPart;
use super::file::{
    AccessPart, AskPart, ClockPart, ExpectPart, FaultPart, File, NatKind, NatPart, Trigger,
};
use super::values::{Span, each_of, ensure, points};
use crate::builder::{SplitPlan, section};
use crate::drivers::nostr::NostrRelay;
use crate::network::Rates;
use crate::{Clock, Costs, Latency, MeshBuilder, Nat, PathModel, Tail};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::ops::Range;
use toml::Spanned;
use toml::de::{DeArray, DeTable, DeValue, Deserializer};

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) file: File,
    pub(crate) asks: Vec<Planned<AskPart>>,
    pub(crate) faults: Vec<Planned<FaultPart>>,
    pub(crate) expects: Vec<Expected>,
}

/// A request, fault or expectation, with its line number and trigger.
#[derive(Clone, Debug)]
pub(crate) struct Planned<P, T = Trigger> {
    pub(crate) line: usize,
    pub(crate) trigger: T,
    pub(crate) part: P,
}

/// An expectation. Without a trigger, it is checked at the end or after every event.
pub(crate) type Expected = Planned<ExpectPart, Option<Trigger>>;

/// The `[each]` table, which is parsed before the rest of the file.
#[derive(Deserialize)]
struct Head {
    #[serde(default)]
    each: BTreeMap<String, Spanned<toml::Value>>,
}

type Each = Vec<(String, Vec<String>)>;

pub(crate) fn scenario(source: &str) -> Result<Scenario, ScenarioError> {
    let each = each(source)?;
    let sizes = each.iter().map(|(_, values)| values.len());
    let many =
        points(sizes).map_err(|why| ScenarioError::at(source, find(source, "[each]"), why))?;
    let combination = |point| {
        let text = substitute(source, &each, point);
        every_name_stands_for_something(&text)?;
        plan(&text, read(&text)?)
    };
    let plans = (0..many).map(combination).collect::<Result<Vec<_>, _>>()?;
    let seeds = &plans[0].file.seeds;
    let reached = seeds.get_ref().0.iter().map(|seed| seed % many as u64);
    let reached = reached.collect::<BTreeSet<_>>().len();
    if reached < many {
        let why = format!(
            "these seeds reach {reached} of {many} combinations of [each]: 0..{many} reaches all"
        );
        let text = substitute(source, &each, 0);
        return Err(ScenarioError::at(&text, seeds.span(), why));
    }
    Ok(Scenario { plans })
}

fn every_name_stands_for_something(text: &str) -> Result<(), ScenarioError> {
    let Some(start) = text.find("\"$") else {
        return Ok(());
    };
    let name = text[start + 2..].split('"').next().unwrap_or("");
    let why = format!("`${name}` stands for nothing: give its values under [each]");
    Err(ScenarioError::at(text, start..start, why))
}

fn read<T: DeserializeOwned>(text: &str) -> Result<T, ScenarioError> {
    let table = DeTable::parse(text).and_then(|mut table| {
        one_entry_each(table.get_mut(), "ask", "node");
        one_entry_each(table.get_mut(), "fault", "do");
        one_entry_each(table.get_mut(), "expect", "that");
        T::deserialize(Deserializer::from(table))
    });
    table.map_err(|error| ScenarioError::of_toml(text, &error))
}

/// Expands each entry whose `key` is a list into one entry per item.
fn one_entry_each(file: &mut DeTable<'_>, entries: &str, key: &str) {
    let Some(DeValue::Array(entries)) = file.get_mut(entries).map(Spanned::get_mut) else {
        return;
    };
    let mut all = DeArray::new();
    for entry in replace(entries, DeArray::new()) {
        let table = entry.get_ref().as_table();
        let items = table.and_then(|table| table.get(key)?.get_ref().as_array());
        let items = items.filter(|items| !items.is_empty());
        let (Some(table), Some(items)) = (table, items) else {
            all.push(entry);
            continue;
        };
        for item in items {
            let mut table = table.clone();
            if let Some(value) = table.get_mut(key) {
                value.clone_from(item);
            }
            all.push(Spanned::new(item.span(), DeValue::Table(table)));
        }
    }
    *entries = all;
}

/// The varying values, sorted by name.
fn each(source: &str) -> Result<Each, ScenarioError> {
    let mut each = Vec::new();
    for (name, value) in read::<Head>(source)?.each {
        let span = value.span();
        let values = each_of(value.get_ref());
        let values = values.map_err(|why| ScenarioError::at(source, span.clone(), why))?;
        if !source.contains(&format!("\"${name}\"")) {
            let why = format!("nothing varies with it: write \"${name}\" where it shall stand");
            return Err(ScenarioError::at(source, span, why));
        }
        each.push((name, values));
    }
    Ok(each)
}

/// Substitutes one combination into the source, preserving line numbers.
fn substitute(source: &str, each: &Each, mut point: usize) -> String {
    let mut text = source.to_owned();
    for (name, values) in each {
        let value = &values[point % values.len()];
        point /= values.len();
        text = text.replace(&format!("\"${name}\""), value);
    }
    text
}

fn plan(text: &str, file: File) -> Result<Plan, ScenarioError> {
    file.check(text)?;
    let mut expects = planned(text, &file.expect, |_, part| {
        file.network(part.network)?;
        file.expectation(&part.that)?;
        file.recovery(part)?;
        let is_timed = part.at.is_some() || part.after.is_some();
        let moment = is_timed.then(|| file.moment(part.at, None, part.after));
        moment.transpose()
    })?;
    // Recovery ends the run, so it goes after other expectations with the same trigger.
    expects.sort_by_key(|expected| matches!(expected.part.that, Expectation::Recovers(_)));
    Ok(Plan {
        expects,
        asks: planned(text, &file.ask, |_, part| {
            file.ask(part)?;
            file.moment(part.at, part.when.as_ref(), part.after)
        })?,
        faults: planned(text, &file.fault, |index, part| {
            let moment = file.moment(part.at, part.when.as_ref(), part.after)?;
            ensure(index > 0 || part.after.is_none(), || {
                "no fault comes before it: give it at or when".to_owned()
            })?;
            some("times", part.times)?;
            file.network(part.network)?;
            file.fault(&part.what)?;
            Ok(moment)
        })?,
        file,
    })
}

/// Validates each entry and resolves its trigger.
fn planned<P: Clone, T>(
    text: &str,
    parts: &[Spanned<P>],
    check: impl Fn(usize, &P) -> Result<T, String>,
) -> Result<Vec<Planned<P, T>>, ScenarioError> {
    let one = |(index, part): (usize, &Spanned<P>)| {
        let at = |why| ScenarioError::at(text, part.span(), why);
        Ok(Planned {
            line: at(String::new()).line,
            trigger: check(index, part.get_ref()).map_err(at)?,
            part: part.get_ref().clone(),
        })
    };
    parts.iter().enumerate().map(one).collect()
}

fn find(source: &str, what: &str) -> Range<usize> {
    let start = source.find(what).unwrap_or(0);
    start..start
}

impl Plan {
    /// A plan with this file's mesh and an empty timeline.
    pub(crate) const fn new(file: File) -> Self {
        Self {
            file,
            asks: Vec::new(),
            faults: Vec::new(),
            expects: Vec::new(),
        }
    }

    /// The triggers of all faults, followed by those of all requests.
    pub(crate) fn triggers(&self) -> impl Iterator<Item = &Trigger> {
        let faults = self.faults.iter().map(|fault| &fault.trigger);
        faults.chain(self.asks.iter().map(|ask| &ask.trigger))
    }

    /// Configures the mesh that the file describes.
    pub(crate) fn builder(&self, mut builder: MeshBuilder) -> MeshBuilder {
        let part = &self.file.mesh;
        builder = builder
            .nodes(part.nodes)
            .engines(&part.engines)
            .absent(&part.absent);
        builder.slots = part
            .slots
            .map_or(builder.slots, |it| it.clamp(1, builder.slots));
        builder.second.clone_from(&part.second);
        builder.networks.clone_from(&part.networks);
        for split in &part.split {
            let (with, by_name) = (split.with.clone(), split.by_name);
            let layers = split.layers.unwrap_or(8).clamp(2, 512);
            builder.splits.insert(
                split.node,
                SplitPlan {
                    with,
                    by_name,
                    layers,
                },
            );
        }
        builder.prefill = part
            .prefill
            .iter()
            .map(|it| (it.node, it.token.0))
            .collect();
        (builder.steward, builder.placer) = (part.steward, part.placer);
        builder.lan = part.lan || part.stun;
        builder.scheduled.clone_from(&part.scheduled);
        builder.add_apps(&part.apps);
        builder.add_turns(&part.turns);
        builder.add_updaters(&part.updaters);
        builder.shuffled = part.shuffled;
        builder.one_ticket = part.one_ticket;
        builder.step = part.step.map_or(builder.step, |span| span.0);
        let controllers = part.controllers.iter();
        builder.controllers = controllers
            .map(|it| (it.node, it.lets_in.clone()))
            .collect();
        let expires = part.expires.iter();
        builder.expires = expires.map(|it| (it.node, it.after.0)).collect();
        builder.clocks = part.clock.iter().map(|it| (it.node, it.clock())).collect();
        if let Some(degree) = part.degree {
            builder = builder.degree(degree);
        }
        if part.costs {
            builder.costs = Costs::drawn(&mut section(builder.seed, "each cost"));
        }
        for slow in &part.slow {
            builder.costs = builder.costs.slow(slow.actor, slow.takes.0);
        }
        let relay = |away: Span, is_community| NostrRelay {
            delay: away.0.0,
            is_gone: false,
            is_community,
        };
        let community = part.community.map(|away| relay(away, true));
        builder.nostr = community.or_else(|| part.nostr.map(|away| relay(away, false)));
        self.lay_paths(&mut builder.net);
        builder
    }

    fn lay_paths(&self, net: &mut crate::network::NetworkConfig) {
        let part = &self.file.mesh;
        let path = PathPart {
            latency: part.latency,
            jitter: part.jitter,
            tail: part.tail,
            loss: part.loss,
            duplicates: part.duplicates,
            reordered: part.reordered,
            bytes_per_sec: part.bytes_per_sec,
        };
        net.path = path.model(net.path.latency);
        let rates = |it: &AccessPart| {
            let (up, down) = (it.up, it.down);
            (it.node, Rates { up, down })
        };
        net.access = part.access.iter().map(rates).collect();
        net.reflection = part.reflection;
        net.stun = part.stun;
        let jitter = part.relay_jitter.0;
        let relay = |away: Span| PathModel::new(Latency::new(away.0, jitter));
        net.relay = part.relay.map(relay);
        let boxed = |part: &NatPart| Some((part.before.clone(), part.nat().ok()??));
        net.boxes = part.nat.iter().filter_map(boxed).collect();
    }
}

impl PathPart {
    /// Builds the path model, taking omitted delays from `usual`.
    pub(super) fn model(&self, usual: Latency) -> PathModel {
        let base = self.latency.map_or(usual.base, |span| span.0);
        let jitter = self.jitter.map_or(usual.jitter, |span| span.0);
        let tail = self.tail.map_or(usual.tail, |tail| Tail {
            permille: tail.permille,
            extra: tail.extra.0,
        });
        PathModel {
            latency: Latency { base, jitter, tail },
            loss_permille: self.loss,
            duplicate_permille: self.duplicates,
            reorder_permille: self.reordered,
            bytes_per_sec: self.bytes_per_sec,
        }
    }
}

impl ClockPart {
    fn clock(&self) -> Clock {
        Clock {
            offset_us: self.ahead.signed() - self.behind.signed(),
            drift_ppm: self.drift_ppm,
        }
    }
}

impl NatPart {
    /// The NAT, or `None` if the nodes are public.
    ///
    /// # Errors
    /// If the keys conflict or are incomplete. The message lists the valid combinations.
    pub(crate) fn nat(&self) -> Result<Option<Nat>, String> {
        let nat = match (self.is, self.mapping, self.filtering) {
            (Some(kind), None, None) => kind.nat(),
            (None, Some(mapping), Some(filtering)) => Some(Nat {
                mapping,
                filtering,
                ..Nat::SYMMETRIC
            }),
            (Some(_), _, _) => {
                let why = "`is` says how the box maps and filters: leave out mapping and filtering";
                return Err(why.to_owned());
            }
            (None, _, _) => {
                let why =
                    "a box has a name, as `is = \"symmetric\"`, or both mapping and filtering";
                return Err(why.to_owned());
            }
        };
        Ok(nat.map(|nat| Nat {
            expiry: self.expiry.map_or(nat.expiry, |span| span.0),
            hairpin: self.hairpin,
            ..nat
        }))
    }
}

impl NatKind {
    const fn nat(self) -> Option<Nat> {
        Some(match self {
            Self::Open => return None,
            Self::FullCone => Nat::FULL_CONE,
            Self::Restricted => Nat::RESTRICTED,
            Self::PortRestricted => Nat::PORT_RESTRICTED,
            Self::Symmetric => Nat::SYMMETRIC,
            Self::UdpBlocked => Nat::UDP_BLOCKED,
        })
    }
}
