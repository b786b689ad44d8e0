//! Images in a split model. The owner's projector encodes an image, and each stage evaluates the
//! rows as embeddings, with the positions and attention that `mtmd` would use.

use crate::context::{inner, outcome};
use crate::llama::{BatchToken, Fault, Llama, narrow};
use crate::partner;
use bytes::Bytes;
use llama_cpp_2::mtmd::{MtmdContext, MtmdInputChunks};
use llama_cpp_sys_2 as sys;
use messages::List;
use messages::splitter::Pass;
use messages::wire::stage::Picture;
use std::ptr;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    pub(crate) slot: u16,
    pub(crate) position: u32,
    pub(crate) row_bytes: usize,
    /// Rows per batch.
    pub(crate) batch: usize,
}

/// Evaluates an image and its surrounding tokens in all stages, at `position`, the end of the
/// sequence.
pub(crate) fn look(
    llama: &mut Llama,
    (chunks, projector): (&MtmdInputChunks, &mut MtmdContext),
    slot: usize,
    mut position: usize,
) -> Result<(), Fault> {
    for (index, chunk) in (0..).map_while(|index| Some((index, chunks.get(index)?))) {
        if let Some(tokens) = chunk.text_tokens() {
            let places = (position..)
                .zip(tokens)
                .map(|(position, token)| BatchToken {
                    token: token.0,
                    slot,
                    position,
                    wanted: false,
                });
            let places = Vec::from_iter(places);
            (places.chunks(llama.batch_max)).try_for_each(|batch| llama.decode(batch))?;
        } else {
            let target = Target {
                slot: partner::slot(slot),
                position: narrow(position),
                row_bytes: llama.model.n_embd().unsigned_abs() as usize * 4,
                batch: llama.batch_max,
            };
            let batches = encode(projector, (chunks, index), target);
            let unread = |why| Fault::Failed(format!("a picture could not be read: {why}"));
            read(llama, target.slot, &batches.map_err(unread)?)?;
        }
        position += chunk.n_positions().unsigned_abs() as usize;
    }
    Ok(())
}

/// Evaluates an image's batches on any helpers, then in this stage.
pub(crate) fn read(llama: &mut Llama, slot: u16, batches: &[Pass]) -> Result<(), Fault> {
    let rows = match &mut llama.partner {
        Some(partner) => partner.read_picture(slot, batches.to_vec())?,
        None => batches.iter().map(|batch| batch.rows.clone()).collect(),
    };
    let pictures = batches.iter().filter_map(|batch| batch.picture.as_deref());
    (pictures.zip(rows)).try_for_each(|(picture, rows)| decode(llama, picture, &rows, false))
}

/// Encodes an image chunk with the projector and returns its batches.
fn encode(
    projector: &mut MtmdContext,
    (chunks, index): (&MtmdInputChunks, usize),
    target: Target,
) -> Result<Vec<Pass>, String> {
    let chunk = chunks.get(index).ok_or("it has no such part")?;
    projector
        .encode_chunk(&chunk)
        .map_err(|it| it.to_string())?;
    let (count, is_mrope) = (chunk.n_tokens(), projector.decode_use_mrope());
    let end = target.position + chunk.n_positions().unsigned_abs();
    // SAFETY: each wrapper's only field is its pointer. The projector's output has one row of the
    // model's width per token, and stays valid until the next encode.
    let (rows, places, is_causal) = unsafe {
        let context = *ptr::from_mut(projector).cast::<*mut sys::mtmd_context>();
        let chunks = inner(chunks);
        let chunk = sys::mtmd_input_chunks_get(chunks, index);
        let image = sys::mtmd_input_chunk_get_tokens_image(chunk);
        let rows = sys::mtmd_get_output_embd(context);
        if image.is_null() || rows.is_null() {
            return Err("its projector returned nothing".to_owned());
        }
        let place = |at: usize| {
            if !is_mrope {
                return [target.position + narrow(at); 4];
            }
            let it =
                sys::mtmd_image_tokens_get_decoder_pos(image, target.position.cast_signed(), at);
            [it.t, it.y, it.x, it.z]
        };
        (
            std::slice::from_raw_parts(rows.cast::<u8>(), count * target.row_bytes),
            Vec::from_iter((0..count).map(place)),
            !sys::mtmd_decode_use_non_causal(context, chunk),
        )
    };
    Ok(batches(rows, &places, (end, is_causal), target))
}

/// Splits an image's rows into batches. `end` is the position after the image.
pub(crate) fn batches(
    rows: &[u8],
    places: &[[u32; 4]],
    (end, is_causal): (u32, bool),
    target: Target,
) -> Vec<Pass> {
    let rows = rows.chunks(target.batch * target.row_bytes);
    let (mut position, mut left) = (target.position, places.len());
    let batches = places.chunks(target.batch).zip(rows).map(|(places, rows)| {
        left -= places.len();
        let reached = places.iter().map(|place| place[0] + 1).max();
        let end = reached.filter(|_| left > 0).unwrap_or(end);
        let picture = Picture {
            slot: target.slot,
            position: std::mem::replace(&mut position, end),
            end,
            is_causal,
            places: List::truncated(places.iter().copied()),
        };
        Pass {
            picture: Some(picture.into()),
            rows: rows.to_vec().into(),
            ..Pass::default()
        }
    });
    batches.collect()
}

/// Evaluates one batch of an image. With `wants_rows`, the last layer outputs every row.
pub(crate) fn decode(
    llama: &mut Llama,
    picture: &Picture,
    rows: &[u8],
    wants_rows: bool,
) -> Result<(), Fault> {
    llama.tap.iter().for_each(|tap| tap.feed(Bytes::new(), []));
    let (context, count, width) = (&llama.context, picture.places.len(), llama.model.n_embd());
    let numbers = rows.as_chunks().0.iter().map(|it| f32::from_le_bytes(*it));
    let mut numbers = Vec::from_iter(numbers);
    let fits = (1..=context.micro_batch() as usize).contains(&count);
    if !fits || numbers.len() != count * width.unsigned_abs() as usize {
        return Err(Fault::Failed("a picture has the wrong size".to_owned()));
    }
    let section = |at: usize| picture.places.iter().map(move |it| it[at].cast_signed());
    let mut positions = Vec::from_iter((0..4).flat_map(section));
    let mut slot = i32::from(picture.slot);
    let (mut ones, mut slots) = (vec![1; count], vec![&raw mut slot; count]);
    let mut wanted = vec![i8::from(wants_rows); count];
    let batch = sys::llama_batch {
        n_tokens: narrow(count).cast_signed(),
        token: ptr::null_mut(),
        embd: numbers.as_mut_ptr(),
        pos: positions.as_mut_ptr(),
        n_seq_id: ones.as_mut_ptr(),
        seq_id: slots.as_mut_ptr(),
        logits: wanted.as_mut_ptr(),
    };
    let raw = context.pointer();
    // SAFETY: each array has one entry per row and outlives the call. llama.cpp validates the
    // sequence and positions.
    let code = unsafe {
        sys::llama_set_causal_attn(raw.as_ptr(), picture.is_causal);
        let code = sys::llama_decode(raw.as_ptr(), batch);
        sys::llama_set_causal_attn(raw.as_ptr(), true);
        code
    };
    outcome(code, "a picture could not be read")
}
