//! The devices of this node with what they run, and the models of the mesh with who serves them.

use super::{Column, Row, Subject, Tone, column, sparse};
use crate::model::Model;
use messages::observer::{DeviceFact, ModelFact, ModelState};
use messages::{Address, DeviceId, ModelAdvert};

pub(super) const COLUMNS: &[Column] = &[
    column("model or device", 28),
    column("state", 9),
    column("running", 7),
    column("waiting", 7),
    column("memory", 7),
    column("about", 0),
];

pub(super) fn rows(model: &Model) -> Vec<Row> {
    let snapshot = &model.snapshot;
    let mut rows = Vec::new();
    for (device, of) in snapshot.devices() {
        rows.push(device_row(device, of, model));
        let files = snapshot.files(device).iter();
        rows.extend(files.map(|file| file_row(device, file)));
    }
    let mut adverts = snapshot.models().peekable();
    if adverts.peek().is_some() {
        rows.push(Row::heading("mesh", vec!["mesh".to_owned()]));
    }
    rows.extend(adverts.map(|advert| advert_row(advert, model)));
    rows
}

fn device_row(device: DeviceId, of: &DeviceFact, model: &Model) -> Row {
    let speed = model.speed(None);
    let speed = speed.map_or_else(String::new, |speed| format!("{speed:.0} tokens/s, "));
    let served = format!("{speed}{} finished, {} at once", of.finished, of.load.slots);
    let memory = model.fact(Address::Engine(device), "memory");
    let why = of.why_not.as_deref().unwrap_or_default();
    let (state, tone, about) = match of.ready {
        true => ("ready", Tone::Quiet, served),
        false => ("not ready", Tone::Fault, why.to_owned()),
    };
    let mut details = vec![
        format!("device    {}", device.0),
        format!("state     {state}"),
        format!("running   {} of {} at once", of.load.active, of.load.slots),
        format!(
            "waiting   {} of {} at most",
            of.load.queued, of.load.queue_max
        ),
        format!("finished  {}", of.finished),
    ];
    details.extend(memory.map(|memory| format!("memory    {memory}, not counting GPU memory")));
    details.extend(why.lines().map(|line| format!("about     {line}")));
    Row {
        key: format!("device/{}", device.0),
        cells: vec![
            format!("device {}", device.0),
            state.to_owned(),
            of.load.active.to_string(),
            of.load.queued.to_string(),
            memory.unwrap_or_default().to_owned(),
            about,
        ],
        tone,
        details,
        ..Row::default()
    }
}

fn file_row(device: DeviceId, file: &ModelFact) -> Row {
    let (state, tone) = match file.state {
        ModelState::Loading => ("loading", Tone::Slow),
        ModelState::Loaded => ("loaded", Tone::Plain),
        ModelState::Failed => ("failed", Tone::Fault),
        ModelState::Unloaded => ("unloaded", Tone::Slow),
    };
    Row {
        key: format!("device/{}/{}", device.0, &*file.name),
        cells: sparse(COLUMNS, [&format!("  {}", &*file.name), state], &file.text),
        tone,
        subject: Subject::Model(
            file.name.to_string(),
            matches!(file.state, ModelState::Loading | ModelState::Loaded),
        ),
        details: vec![
            format!("model  {}", &*file.name),
            format!("state  {state}"),
            format!("about  {}", &*file.text),
        ],
    }
}

fn advert_row(advert: &ModelAdvert, model: &Model) -> Row {
    let serves = |of: &DeviceFact| of.models.iter().any(|own| own.model == advert.model);
    let own = model.snapshot.devices().any(|(_, of)| serves(of));
    let peers = model.snapshot.peers();
    let peers = peers.filter(|(_, _, of)| of.models.contains(&advert.name));
    let mut providers: Vec<String> = own
        .then(|| "this computer".to_owned())
        .into_iter()
        .collect();
    for (_, peer, _) in peers {
        // It may be in two networks.
        if !providers.contains(&model.names.node(peer)) {
            providers.push(model.names.node(peer));
        }
    }
    let served = match providers.len() {
        0 => "by a computer that is not connected yet: a request connects to it".to_owned(),
        _ => format!("by {}", providers.join(", ")),
    };
    let name = format!("  {}", &*advert.name);
    Row {
        key: format!("mesh/{}", advert.model),
        cells: sparse(COLUMNS, [&name, "served"], &served),
        details: vec![
            format!("model    {}", &*advert.name),
            format!("digest   {}", advert.model),
            format!("context  {} tokens", advert.context),
            format!("served   {served}"),
        ],
        ..Row::default()
    }
}
