//! The defaults of a request. They follow the name that the client has used, whichever provider of
//! the same weights answers.

use crate::table::Table;
use messages::preset::Preset;
use messages::router::{Query, Via};
use messages::{JobLevel, ModelAdvert, ModelId};

/// The preset for a query that goes to this provider of this model.
///
/// This node's own adverts decide first, even that there is none, and then the provider's. Other
/// members count only for a name that neither has, and if the client allows any computer.
pub(crate) fn of(table: &Table, query: &Query, chosen: Via, model: ModelId) -> Preset {
    let adverts = |is_meant: fn(Via, Via) -> bool| {
        let all = table
            .providers
            .iter()
            .filter(move |(via, _)| is_meant(**via, chosen));
        // Earlier releases announce no presets.
        let all = all.filter(|(_, it)| it.report.level >= JobLevel::Controls);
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

/// Whether a query has an advert's name, alone or before `@` and digits.
fn is_named(advert: &ModelAdvert, query: &Query) -> bool {
    let rest = query.model.strip_prefix(&*advert.name);
    query.auto.is_none() && rest.is_some_and(|it| it.is_empty() || it.starts_with('@'))
}
