//! Which model answers a request for `auto`.

use crate::choose::bar;
use crate::table::Table;
use messages::router::{Auto, Query, Via, WhyNot};
use messages::{ModelAdvert, ModelId};

/// The model that has answered the conversation so far, while it takes the request, and else the
/// best one that does. If none does, it is the nearest miss, whose refusal tells the client why.
///
/// A conversation waits for a provider that is busy or slow, as it would for a model that it named.
pub(crate) fn best(table: &Table, query: &Query, auto: &Auto) -> Option<ModelId> {
    let earlier = table.conversations.reader(query.turn.before);
    let providers = table.providers.iter().filter(|(via, _)| auto.allows(**via));
    let offers = providers.flat_map(|(via, provider)| {
        let adverts = provider.report.models.iter();
        let chats = adverts.filter(|advert| advert.lineage.writes());
        chats.map(|advert| (*via, bar(query, *via, &provider.report, advert), advert))
    });
    let rank = |(via, barred, advert): &(Via, Option<WhyNot>, &ModelAdvert)| {
        // The name belongs to the user's own model, but no member can claim it.
        let is_named_so = matches!(via, Via::Local(..)) && *advert.name == *Auto::NAME;
        let room = advert.context.min(query.prompt.saturating_add(ANSWER_ROOM));
        // The prompt's length is a guess, so a conversation stays until that guess does not fit.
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

/// The tokens that a model's context should have left for an answer: some paragraphs.
const ANSWER_ROOM: u32 = 256;
