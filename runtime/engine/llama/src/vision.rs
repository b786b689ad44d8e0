//! Image input, using llama.cpp's `mtmd` and the model's projector (its `mmproj` file).
//!
//! An image occupies one placeholder token per cache cell. The placeholders are negative numbers
//! derived from its digest, so prompts with images are compared, cached and resumed like any other.
//! An image is evaluated in one computation or not at all.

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

/// A model's vision projector. Usable from any thread.
#[derive(Debug)]
pub(super) struct Vision {
    projector: Mutex<MtmdContext>,
    /// Whether images are encoded on the CPU, which limits their token count.
    is_on_processor: bool,
    /// Caches the sizes or errors of recent images, to avoid decoding them again.
    sizes: Mutex<VecDeque<(Digest, Result<Size, String>)>>,
    /// The most recently measured image, which is usually the next to be evaluated.
    prepared: Mutex<Option<(Digest, MtmdInputChunks)>>,
}

/// The space that an image occupies in a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) tokens: usize,
    /// Fewer than `tokens` if the model shares a position across a row or column.
    pub(super) positions: usize,
}

#[derive(Clone, Debug)]
pub(super) struct PromptPicture {
    /// The index of its first token.
    pub(super) at: usize,
    pub(super) size: Size,
    pub(super) file: Attachment,
    /// The cache key. It includes the tenant, so timing cannot reveal another tenant's images.
    key: Digest,
}

/// A prompt's images, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct Pictures(Vec<PromptPicture>);

impl Vision {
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
        // With non-causal attention, all of an image's tokens must be in one batch.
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

    /// Appends an image to a prompt.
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

    /// Decodes an image, then crops and scales it as in the model's training.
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

    /// Evaluates an image at `position`, the end of the sequence.
    pub(super) fn look(
        &self,
        picture: &PromptPicture,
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

/// Tokenises an image, downscaling it to about [`PROCESSOR_TOKENS`]. llama.cpp's own limit would
/// also raise some models' minimums, and does not apply to models that tile. The image is left
/// unscaled if scaling saves no tokens, as with fixed-size models.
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
        self.0.push(PromptPicture {
            at,
            size,
            file,
            key,
        });
    }

    /// The first image that starts at or after this token.
    pub(super) fn next(&self, from: usize) -> Option<&PromptPicture> {
        self.0.iter().find(|picture| picture.at >= from)
    }

    /// Rounds a token count down so that it does not split an image.
    pub(super) fn whole(&self, count: usize) -> usize {
        let mut all = self.0.iter();
        let cut = all.find(|it| (it.at..it.at + it.size.tokens).contains(&count));
        cut.map_or(count, |picture| picture.at)
    }

    /// The position of the token at `index`, which must not be in the middle of an image.
    pub(super) fn position(&self, index: usize) -> usize {
        let before = self.0.iter().take_while(|picture| picture.at < index);
        let saved = before.map(|it| it.size.tokens - it.size.positions);
        index.saturating_sub(saved.sum())
    }
}

/// Enough for sixteen chats with the maximum number of images.
const SIZES_MAX: usize = 1_024;
/// The token limit per image on a CPU. An image stalls all other answers, and its cost is
/// superlinear. An eighth more is allowed, since models round up to whole rows and tiles.
const PROCESSOR_TOKENS: usize = 1_024;
/// Models have their own limit, so the first few downscales of a large image may save nothing.
const SCALINGS_MAX: usize = 8;
const UNFIT: &str = "the model cannot take a picture of this size or shape";

#[cfg(test)]
mod tests {
    use super::*;
    use messages::MediaKind;

    #[test]
    fn downscales_images_to_cpu_token_limit() {
        // Returns the token count and the side length of the image used.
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
    fn tracks_image_tokens_boundaries_and_positions() {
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
