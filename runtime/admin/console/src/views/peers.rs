//! Networks, and whom this node reaches there and how.

use super::{Column, Row, Subject, Tone, column, size, span, sparse};
use crate::model::Model;
use messages::observer::{NetworkFact, PeerFact, RelayFact, Unreached};
use messages::ports::transport::PathKind;
use messages::{Accepting, Address, NetworkId, NodeId};

pub(super) const COLUMNS: &[Column] = &[
    column("node", 12),
    column("state", 11),
    column("path", 7),
    column("trip", 7),
    column("jobs", 4),
    column("traffic", 7),
    column("tokens/s", 8),
    column("accepting", 9),
    column("models", 0),
];

/// The place of the column `accepting`.
const ACCEPTING: usize = 7;

pub(super) fn rows(model: &Model) -> Vec<Row> {
    let snapshot = &model.snapshot;
    let mut rows = Vec::new();
    for (network, of) in snapshot.networks() {
        rows.push(network_row(network, of, model));
        for (_, peer, fact) in snapshot.peers().filter(|(at, _, _)| *at == network) {
            rows.push(peer_row((network, peer), fact, snapshot.relay(), model));
        }
        rows.extend(
            of.unreached
                .iter()
                .map(|it| unreached_row(network, it, model)),
        );
    }
    rows
}

fn network_row(network: NetworkId, of: &NetworkFact, model: &Model) -> Row {
    let accepting = of.accepting.map_or("unknown", Accepting::name);
    let refused = of.refused.as_deref();
    let about = match refused {
        Some(why) => why.to_owned(),
        None if of.members == 1 => "1 member".to_owned(),
        None => format!("{} members, {} connected", of.members, of.active),
    };
    let mut details = vec![
        format!("network    {network}"),
        format!("label      {}", &*of.label),
        format!("owner      {}", of.owner),
        format!("members    {}, {} of them connected", of.members, of.active),
        format!("accepting  {accepting}: whether members may use this computer"),
    ];
    details.extend(refused.map(|why| format!("refused    {why}")));
    details.extend(of.addrs.iter().map(|addr| format!("listens    {addr}")));
    // It stands in the second column too, because its own has no room on a narrow terminal.
    let mut cells = sparse(COLUMNS, [&model.names.network(network), accepting], &about);
    cells[ACCEPTING] = accepting.to_owned();
    Row {
        key: network.to_string(),
        cells,
        tone: match refused {
            Some(_) => Tone::Fault,
            None => Tone::Quiet,
        },
        subject: match of.accepting {
            Some(accepting) => Subject::Network(network, accepting),
            None => Subject::None,
        },
        details,
    }
}

fn peer_row(
    (network, peer): (NetworkId, NodeId),
    fact: &PeerFact,
    relay: Option<&RelayFact>,
    model: &Model,
) -> Row {
    let speed = model.speed(Some(peer));
    let carried = |name| {
        let bytes = model.fact(Address::Session(network, peer), name)?;
        bytes.parse::<u64>().ok()
    };
    let traffic = carried("bytes sent").zip(carried("bytes received"));
    let is_active = fact.is_active();
    let serves_nobody = fact.accepting == Accepting::Busy && !fact.models.is_empty();
    let (state, tone) = match (is_active, fact.fresh, fact.path.kind) {
        (true, true, _) if serves_nobody => ("busy", Tone::Slow),
        (true, true, PathKind::Direct) => ("active", Tone::Plain),
        (true, true, PathKind::Relayed | PathKind::None) => ("active", Tone::Slow),
        (true, false, _) => ("silent", Tone::Fault),
        (false, ..) => (&*fact.phase, Tone::Slow),
    };
    let path = match fact.path.kind {
        PathKind::Direct => "direct",
        PathKind::Relayed => "relayed",
        PathKind::None => "none",
    };
    let models: Vec<&str> = fact.models.iter().map(|model| &**model).collect();
    let capabilities = &fact.capabilities;
    let mut details = vec![
        format!("node       {peer}"),
        format!("name       {}", model.names.node(peer)),
        format!("network    {network}"),
        format!("state      {state}"),
        format!("path       {path}, round trip {}", span(fact.path.rtt)),
    ];
    details.extend(fact.path.addr.map(|addr| format!("address    {addr}")));
    if fact.path.kind == PathKind::Relayed {
        details.push(format!("why        {}", RelayFact::why_relayed(relay)));
    }
    details.extend(traffic.map(|(sent, received)| {
        let (sent, received) = (size(sent), size(received));
        format!("traffic    {sent} sent, {received} received on this connection")
    }));
    details.push(format!("version    {}", &*capabilities.app_version));
    details.push(format!("jobs       {} both ways", fact.streams));
    details.push(format!("accepting  {}", fact.accepting.name()));
    let hardware = capabilities.hardware.iter();
    details.extend(hardware.map(|line| format!("hardware   {}", &**line)));
    details.extend(models.iter().map(|model| format!("model      {model}")));
    Row {
        key: format!("{network}/{peer}"),
        cells: vec![
            format!("  {}", model.names.node(peer)),
            state.to_owned(),
            path.to_owned(),
            match fact.path.kind {
                PathKind::None => String::new(),
                PathKind::Direct | PathKind::Relayed => span(fact.path.rtt),
            },
            fact.streams.to_string(),
            traffic.map_or_else(String::new, |(sent, received)| size(sent + received)),
            speed.map_or_else(String::new, |speed| format!("{speed:.0}")),
            fact.accepting.name().to_owned(),
            models.join(", "),
        ],
        tone,
        subject: Subject::Peer(network, peer),
        details,
    }
}

fn unreached_row(network: NetworkId, Unreached { peer, why }: &Unreached, model: &Model) -> Row {
    let node = format!("  {}", model.names.node(*peer));
    Row {
        key: format!("{network}/{peer}/unreached"),
        cells: sparse(COLUMNS, [&node, "not reached", "none"], &why.to_string()),
        tone: Tone::Fault,
        subject: Subject::None,
        details: vec![format!("node       {peer}"), format!("why        {why}")],
    }
}
