//! Exports conversations to other computers and imports theirs.

use super::{Sequences, outline_of};
use crate::job::Running;
use crate::llama::{Llama, State, narrow};
use crate::state_cache::{Conversation, Location};
use bytes::Bytes;
use messages::ports::cache::{Export, Wanted};
use messages::wire::cache::{Need, Offer};

impl Sequences {
    /// Describes the cache that a job could import, or `None` if it cannot import one.
    pub(crate) fn wanted(&self, llama: &Llama, job: &Running) -> Option<Wanted> {
        // Two projectors for the same model round differently.
        let is_exact = self.exact.is_none() || job.pictures.next(0).is_none();
        let format = self.format.as_ref().filter(|_| is_exact)?;
        let whole = |count| job.pictures.whole(count);
        let wanted = self.wanted_by(job, &whole);
        let in_memory = self.in_memory(llama, job);
        let known = self
            .swap
            .find(&wanted, in_memory)
            .map_or(in_memory, |saved| {
                wanted.usable(&saved.outline, saved.checkpoints.iter().map(|it| it.0))
            });
        Some(Wanted {
            need: Need {
                format: format.digest,
                known: narrow(known),
            },
            tokens: narrow(job.tokens.len()),
            bytes_max: format.bytes_max(),
        })
    }

    /// Snapshots the conversation named in a permit. Its job keeps running.
    pub(crate) fn snapshot(
        &self,
        llama: &mut Llama,
        jobs: &[&mut Running],
        export: &Export,
    ) -> Option<(Offer, Vec<Bytes>)> {
        let (format, wanted) = (self.format.as_ref()?, export.need.format);
        let conversion = match format.digest == wanted {
            true => None,
            false => Some(format.conversion(wanted)?),
        };
        let outlines = self.cache.all.iter().map(|it| {
            let job = jobs
                .iter()
                .find(|job| job.slot.is_some() && job.slot == it.slot());
            let running = job
                .zip(it.slot())
                .map(|(job, slot)| outline_of(llama, job, slot));
            (running.unwrap_or_else(|| it.outline.clone()), it)
        });
        let named = outlines.filter(|(outline, _)| outline.is_asked_for(export));
        let (outline, source) = named.max_by_key(|(outline, _)| outline.tokens.len())?;
        if conversion
            .as_ref()
            .is_some_and(|it| !it.is_quick(outline.tokens.len()))
        {
            return None;
        }
        let state = match &source.location {
            Location::Running(slot) | Location::Idle(slot) => llama.save(*slot)?,
            Location::Memory(state) => State::of_bytes(state.as_bytes()?.clone()),
        };
        let mut conversation = Conversation {
            outline,
            checkpoints: source.checkpoints.clone(),
            location: Location::Memory(state),
            used: 0,
        };
        if let Some(conversion) = &conversion {
            conversation = format.convert(conversation, conversion)?;
        }
        let (saved, parts) = self.swap.describe(conversation)?;
        let (head, tokens) = (saved.head(), narrow(saved.outline.tokens.len()));
        let bytes = saved.bytes + head.len() as u64;
        Some((Offer { tokens, bytes }, [vec![head], parts].concat()))
    }

    /// Parses a received cache. Returns `None` if it is corrupt or the job has already caught up
    /// with it.
    pub(crate) fn receive(&self, job: &mut Running, bytes: Vec<u8>) -> Option<Conversation> {
        let has_pictures = job.pictures.next(0).is_some();
        let Some(mut it) = self.format.as_ref()?.read(bytes, has_pictures) else {
            crate::sandbox::log("a cache from another computer is damaged; reading the prompt");
            return None;
        };
        // Whatever the source claims, the cache serves only this job's tenant.
        (it.outline.tenant, it.outline.request) = (job.tenant, Some(job.request));
        let (known, theirs) = (job.tokens.len().saturating_sub(1), &it.outline.tokens);
        let newer = theirs.strip_prefix(&job.tokens[..known]);
        // The source has advanced since the follower's job was sent. A recurrent state cannot be
        // rewound, and the next job will include those tokens anyway.
        if job.follow.is_some() && newer.is_some_and(|it| it.iter().all(|token| *token >= 0)) {
            job.tokens = [theirs, &[0][..]].concat();
        }
        let whole = |count| job.pictures.whole(count);
        let checkpoints = it.checkpoints.iter().map(|it| it.tokens);
        let usable = self.wanted_by(job, &whole).usable(&it.outline, checkpoints);
        (usable > job.read).then_some(it)
    }

    /// Replaces a job's partial prefill with a received conversation that covers it.
    pub(crate) fn adopt(&mut self, llama: &mut Llama, job: &mut Running, mut it: Conversation) {
        if let Some(slot) = job.slot.take() {
            self.cache.all.retain(|it| it.slot() != Some(slot));
            llama.keep(slot, 0);
        }
        (job.read, job.served, job.is_held_for_copy) = (0, 0, false);
        it.used = self.cache.clock;
        self.cache.all.push(it);
        self.has_changed = true;
    }
}
