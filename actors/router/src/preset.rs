//! Request defaults. They depend on the model name that the client used, not on which provider
//! serves the weights.

use crate::table::Table;
use messages::preset::Preset;
use messages::router::{Query, Via};
use messages::{ModelAdvert, ModelId};

/// The preset for a query routed to the given provider and model.
///
/// Local adverts take precedence, even without a preset, then the chosen provider's. Other members
/// count only if neither has the name and the client allows any computer.
pub(crate) fn of(table: &Table, query: &Query, chosen: Via, model: ModelId) -> Preset {
    let adverts = |is_meant: fn(Via, Via) -> bool| {
        let all = table
            .providers
            .iter()
            .filter(move |(via, _)| is_meant(**via, chosen));
        all.flat_map(|(_, it)| it.report.models.iter())
    };
    let own = adverts(|via, _| matches!(via, Via::Local(..)));
    let others = adverts(|_, _| true).chain(table.elsewhere());
    let is_open = query.is_open() && query.auto.is_none();
    let others = others.filter(|it| is_open && it.details.preset.get().is_some());
    let all = own
        .chain(adverts(|via, chosen| via == chosen))
        .chain(others);
    let all = Vec::from_iter(all.filter(|it| it.model == model));
    let preset = |it: &ModelAdvert| it.details.preset.get().cloned().unwrap_or_default();
    let of_file = all.first().map(|it| preset(it).unnamed());
    let named = all.iter().find(|it| is_named(it, query));
    named.map(|it| preset(it)).or(of_file).unwrap_or_default()
}

/// Whether the query uses the advert's name, with or without an `@` suffix.
fn is_named(advert: &ModelAdvert, query: &Query) -> bool {
    let rest = query.model.strip_prefix(&*advert.name);
    query.auto.is_none() && rest.is_some_and(|it| it.is_empty() || it.starts_with('@'))
}
