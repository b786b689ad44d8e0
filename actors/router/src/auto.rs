//! Model selection for `auto` requests.

use crate::choose::bar;
use crate::table::Table;
use messages::router::{Auto, Query, Via, WhyNot};
use messages::{ModelAdvert, ModelId};

/// Keeps the conversation's current model while it can serve the request, and otherwise picks the
/// best one that can. If none can, picks the closest, so that its refusal explains why.
///
/// A conversation waits for a busy or slow provider, just as it would for an explicitly named
/// model.
pub(crate) fn best(table: &Table, query: &Query, auto: &Auto) -> Option<ModelId> {
    let earlier = table.conversations.reader(query.turn.before);
    let providers = table.providers.iter().filter(|(via, _)| auto.allows(**via));
    let offers = providers.flat_map(|(via, provider)| {
        let adverts = provider.report.models.iter();
        let chats = adverts.filter(|advert| advert.lineage.writes());
        chats.map(|advert| (*via, bar(query, *via, &provider.report, advert), advert))
    });
    let rank = |(via, barred, advert): &(Via, Option<WhyNot>, &ModelAdvert)| {
        // A local model with this name takes precedence, but a peer's does not.
        let is_named_so = matches!(via, Via::Local(..)) && *advert.name == *Auto::NAME;
        let room = advert.context.min(query.prompt.saturating_add(ANSWER_ROOM));
        // The prompt length is an estimate, so keep the model until the estimate exceeds its
        // context.
        let stays = earlier.is_some_and(|it| it.model == advert.model)
            && advert.context > query.prompt.max(query.context_above);
        let is_brief = matches!(barred, Some(WhyNot::Failed | WhyNot::Unanswered));
        let is_ready = (barred.is_none() || stays && is_brief) && !advert.compute.is_coming();
        let is_loaded = advert.compute.is_loaded();
        let quality = auto.quality(advert);
        (
            is_named_so,
            is_ready,
            stays,
            room,
            quality,
            is_loaded,
            advert.model,
        )
    };
    offers.max_by_key(rank).map(|(_, _, advert)| advert.model)
}

/// Context tokens to reserve for the answer: a few paragraphs.
const ANSWER_ROOM: u32 = 256;
