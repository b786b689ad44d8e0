//! The header of a model file, and all that is computed from its numbers.

#[path = "../../../runtime/engine/models/src/gguf/forge.rs"]
#[expect(
    dead_code,
    clippy::unwrap_used,
    reason = "shared with the tests of `models`"
)]
mod forge;

use forge::Forge;
use messages::wire::stage::Span;
use models::gguf::{CacheType, Layout, Sequences, read_header, read_part, sample};
use std::io::Cursor;

/// The seeds' headers are shorter. Zeros stand for their weights.
const HEADER_BYTES: usize = 10_000;
const FILE_BYTES: usize = 128 << 10;

pub(crate) fn run(bytes: &[u8]) -> bool {
    let mut file = bytes.to_vec();
    file.resize(FILE_BYTES.max(bytes.len()), 0);
    let _ = read_part(bytes, bytes.len() as u64);
    let Ok(header) = read_header(&file[..], file.len() as u64) else {
        return false;
    };
    let _ = (header.embeds(), header.has_mtp_head());
    let (cache, sequences) = (header.cache.with(CacheType::Q8_0, 2), Sequences::unified(4));
    let _ = cache.cells(
        cache.bytes(header.context_length.into(), sequences),
        sequences,
    );
    if let Ok(layout) = Layout::read(&mut [Cursor::new(&file)]) {
        let _ = (
            layout.costs(),
            layout.architecture(),
            sample(layout.sample()),
        );
        if let Ok(stage) = layout.stage(Span::between(0, 1)) {
            let _ = (layout.table(stage.len()), layout.last(1));
        }
    }
    true
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let kinds: [fn(&mut Forge); 3] = [|_| {}, Forge::slide, Forge::recur];
    let seed = |change: fn(&mut Forge)| {
        let mut forge = Forge::tiny(1);
        change(&mut forge);
        forge.bytes()[..HEADER_BYTES].to_vec()
    };
    kinds.map(seed).into()
}
