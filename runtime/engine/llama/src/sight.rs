//! Pictures in a prompt, by llama.cpp's `mtmd` and a model's projector (its `mmproj` file).
//!
//! A picture takes as many places among a prompt's tokens as the model has cells for it. They hold
//! negative numbers that are made of its digest, so prompts are compared, cached and resumed with
//! their pictures as they are without. A picture is read in one computation, or not at all.

use super::llama::{Fault, Llama};
use super::native;
use llama_cpp_2::model::LlamaModel;
use llama_cpp_2::mtmd::{
    MtmdBitmap, MtmdContext, MtmdInputChunks, MtmdInputText, mtmd_default_marker,
};
use media::Picture;
use messages::{Attachment, Digest};
use platform::Locked;
use std::collections::VecDeque;
use std::sync::Mutex;

/// The projector of one model. All threads may use it.
#[derive(Debug)]
pub(super) struct Sight {
    projector: Mutex<MtmdContext>,
    /// Whether a processor reads the pictures, which then have few tokens.
    is_on_processor: bool,
    /// The sizes of the last pictures, or why they have none, so that none is decoded again.
    sizes: Mutex<VecDeque<(Digest, Result<Size, String>)>>,
    /// The picture that was measured last, which most often is the next to be read.
    prepared: Mutex<Option<(Digest, MtmdInputChunks)>>,
}

/// What a picture takes of a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) tokens: usize,
    /// Fewer than its tokens, where a model gives those of a row or a column one position.
    pub(super) positions: usize,
}

/// A picture in a prompt.
#[derive(Clone, Debug)]
pub(super) struct Shown {
    /// The index of its first token.
    pub(super) at: usize,
    pub(super) size: Size,
    pub(super) file: Attachment,
    /// Names the picture of one tenant: the time of an answer tells nobody what another has sent.
    key: Digest,
}

/// The pictures of a prompt, in its order.
#[derive(Clone, Debug, Default)]
pub(super) struct Pictures(Vec<Shown>);

impl Sight {
    pub(super) fn read(
        path: &str,
        model: &LlamaModel,
        gpus: &[String],
        (threads, batch): (u32, u32),
    ) -> Result<Self, String> {
        let read = |most| native::projector(path, model, gpus.first(), threads, most);
        let mut projector = read(None)?;
        if !projector.support_vision() {
            return Err("it supports only audio".to_owned());
        }
        // Each token of such a picture attends to all others, so all must be in one batch.
        if projector.decode_use_non_causal() {
            drop(projector);
            projector = read(Some(batch))?;
        }
        Ok(Self {
            projector: Mutex::new(projector),
            is_on_processor: gpus.is_empty(),
            sizes: Mutex::default(),
            prepared: Mutex::default(),
        })
    }

    /// Appends a picture to a prompt.
    pub(super) fn show(
        &self,
        file: &Attachment,
        tenant: Digest,
        (tokens, pictures): (&mut Vec<i32>, &mut Pictures),
    ) -> Result<(), String> {
        let key = Digest::of("mesh-node picture", &[&tenant.0, &file.digest().0]);
        let known = self.sizes.locked().iter().find(|it| it.0 == key).cloned();
        let (_, size) = known.unwrap_or_else(|| {
            let measured = (key, self.measure(file, key));
            let mut sizes = self.sizes.locked();
            sizes.truncate(SIZES_MAX - 1);
            sizes.push_front(measured.clone());
            measured
        });
        pictures.add(file, key, size?, tokens);
        Ok(())
    }

    fn measure(&self, file: &Attachment, key: Digest) -> Result<Size, String> {
        let chunks = self.prepare(file)?;
        let size = Size {
            tokens: chunks.total_tokens(),
            positions: usize::try_from(chunks.total_positions()).unwrap_or(0),
        };
        if !(1..=size.tokens).contains(&size.positions) {
            return Err(UNFIT.to_owned());
        }
        *self.prepared.locked() = Some((key, chunks));
        Ok(size)
    }

    /// Decodes a picture, and cuts and scales it as the model was trained.
    fn prepare(&self, file: &Attachment) -> Result<MtmdInputChunks, String> {
        let picture = media::read_picture(file.bytes())?;
        if self.is_on_processor {
            within_token_limit(
                picture,
                |it| self.tokenize(it),
                MtmdInputChunks::total_tokens,
            )
        } else {
            self.tokenize(&picture)
        }
    }

    fn tokenize(&self, picture: &Picture) -> Result<MtmdInputChunks, String> {
        let bitmap = MtmdBitmap::from_image_data(picture.width, picture.height, &picture.pixels);
        let text = MtmdInputText {
            text: mtmd_default_marker().to_owned(),
            add_special: false,
            parse_special: true,
        };
        let bitmap = bitmap.map_err(|_| UNFIT)?;
        let chunks = self.projector.locked().tokenize(text, &[&bitmap]);
        Ok(chunks.map_err(|_| UNFIT)?)
    }

    /// Reads a picture into a sequence that ends before this position.
    pub(super) fn look(
        &self,
        picture: &Shown,
        llama: &mut Llama,
        (slot, position): (usize, usize),
    ) -> Result<(), Fault> {
        let prepared = self.prepared.locked().take_if(|it| it.0 == picture.key);
        let chunks = match prepared {
            Some((_, chunks)) => chunks,
            None => self.prepare(&picture.file).map_err(Fault::Failed)?,
        };
        llama.look(&chunks, &mut self.projector.locked(), slot, position)
    }
}

/// Tokenizes a picture, and scales it down until it has about [`PROCESSOR_TOKENS`]. llama.cpp's own
/// limit would also raise the lower limits of some models, and does not reach those that cut tiles.
/// If scaling saves no token, as with models that have a fixed number, the picture stays as it is.
fn within_token_limit<T>(
    mut picture: Picture,
    tokenize: impl Fn(&Picture) -> Result<T, String>,
    count: impl Fn(&T) -> usize,
) -> Result<T, String> {
    let mut best = tokenize(&picture)?;
    for _ in 0..SCALINGS_MAX {
        let tokens = count(&best);
        if tokens <= PROCESSOR_TOKENS + PROCESSOR_TOKENS / 8 {
            break;
        }
        let percent = (PROCESSOR_TOKENS * 10_000 / tokens).isqrt().clamp(10, 90);
        picture = picture.scaled(percent as u32).ok_or(UNFIT)?;
        let smaller = tokenize(&picture)?;
        if count(&smaller) < tokens {
            best = smaller;
        }
    }
    Ok(best)
}

impl Pictures {
    pub(super) fn add(
        &mut self,
        file: &Attachment,
        key: Digest,
        size: Size,
        tokens: &mut Vec<i32>,
    ) {
        let (at, file) = (tokens.len(), file.clone());
        let digest = file.digest().0;
        let words = digest.as_chunks().0.iter().cycle().take(size.tokens);
        tokens.extend(words.map(|word| i32::from_le_bytes(*word) | i32::MIN));
        self.0.push(Shown {
            at,
            size,
            file,
            key,
        });
    }

    /// The first picture that begins at this token, or later.
    pub(super) fn next(&self, from: usize) -> Option<&Shown> {
        self.0.iter().find(|picture| picture.at >= from)
    }

    /// The greatest number of tokens up to this one that cuts no picture.
    pub(super) fn whole(&self, count: usize) -> usize {
        let mut all = self.0.iter();
        let cut = all.find(|it| (it.at..it.at + it.size.tokens).contains(&count));
        cut.map_or(count, |picture| picture.at)
    }

    /// The position of the token with this index, which is in no picture or begins one.
    pub(super) fn position(&self, index: usize) -> usize {
        let before = self.0.iter().take_while(|picture| picture.at < index);
        let saved = before.map(|it| it.size.tokens - it.size.positions);
        index.saturating_sub(saved.sum())
    }
}

/// The pictures of sixteen chats that have as many as they may.
const SIZES_MAX: usize = 1_024;
/// No other answer of an engine advances while it reads a picture, and the time for one grows
/// faster than its tokens. An eighth more is allowed: models round up to whole rows and tiles.
const PROCESSOR_TOKENS: usize = 1_024;
/// A model has a limit of its own, so the first scalings of a large picture may save nothing.
const SCALINGS_MAX: usize = 8;
const UNFIT: &str = "the model cannot take a picture of this size or shape";

#[cfg(test)]
mod tests {
    use super::*;
    use messages::MediaKind;

    #[test]
    fn on_a_processor_a_picture_is_scaled_until_it_has_about_a_thousand_tokens() {
        // Returns the tokens, and the side of the picture that they are made of.
        let read = |side: u32, tokens: fn(usize) -> usize| {
            let picture = Picture {
                width: side,
                height: side,
                pixels: vec![0; 3 * (side * side) as usize],
            };
            let tokenize = |it: &Picture| Ok((tokens(it.width as usize), it.width));
            within_token_limit(picture, tokenize, |it| it.0).unwrap()
        };
        let by_area = |side: usize| (side / 8).pow(2).min(4_096);
        assert_eq!(read(1_024, by_area), (1_024, 256));
        assert_eq!(read(200, by_area), (625, 200));
        let by_tiles = |side: usize| 256 * (1 + side.div_ceil(112).pow(2).min(12));
        assert!(read(1_024, by_tiles).0 <= 1_152);
        assert_eq!(read(500, |_| 2_000), (2_000, 500), "a fixed number");
    }

    #[test]
    fn a_picture_has_tokens_of_its_own_is_never_cut_and_may_take_fewer_positions() {
        let (mut pictures, mut tokens) = (Pictures::default(), vec![1, 2]);
        for bytes in ["one", "two"] {
            let file = Attachment::new(MediaKind::Picture, bytes.into());
            let (size, key) = (
                Size {
                    tokens: 9,
                    positions: 3,
                },
                file.digest(),
            );
            pictures.add(&file, key, size, &mut tokens);
            tokens.push(3);
        }
        assert!(tokens[2..11].iter().all(|token| *token < 0) && tokens[2] != tokens[12]);
        let whole = [2, 3, 10, 11, 12, 20, 21].map(|count| pictures.whole(count));
        assert_eq!(whole, [2, 2, 2, 11, 12, 12, 21]);
        let positions = [2, 11, 12, 21].map(|index| pictures.position(index));
        assert_eq!(positions, [2, 5, 6, 9]);
        let next = [0, 2, 11, 21].map(|from| pictures.next(from).map(|it| it.at));
        assert_eq!(next, [Some(2), Some(2), Some(12), None]);
    }
}
