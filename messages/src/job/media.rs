//! Job attachments: the images in a chat, or audio to transcribe.
//!
//! Attachment bytes are not serialised in messages. They follow the job on its stream and on the
//! engine's pipe. A chat refers to each image by a marker in the message text, so images keep their
//! positions when text is truncated, compared or rendered.

use crate::bounded::{Label, List};
use crate::limits::{ATTACHMENTS_MAX, LANGUAGE_BYTES_MAX, MEDIA_BYTES_MAX};
use crate::{Digest, Prompt, Text};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A kind of non-text input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MediaKind {
    /// Images in a chat.
    Picture,
    /// Recorded speech.
    Sound,
    /// Audio for speaker diarisation.
    Speakers,
}

impl MediaKind {
    #[must_use]
    pub const fn is_sound(self) -> bool {
        matches!(self, Self::Sound | Self::Speakers)
    }
}

/// One attached file, as provided by the sender.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    kind: MediaKind,
    digest: Digest,
    length: u32,
    #[serde(skip)]
    bytes: Bytes,
}

/// A job's non-text input.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Media {
    /// The images, or one recording.
    pub files: List<Attachment, ATTACHMENTS_MAX>,
    /// The recording's ISO 639 language code, or empty to detect it automatically.
    pub language: Label<LANGUAGE_BYTES_MAX>,
    /// Whether to translate the speech into English.
    pub translates: bool,
}

/// A segment of a message's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passage<'a> {
    Words(&'a str),
    /// The position of an image.
    Picture(&'a Attachment),
}

/// The bytes that follow a job do not match its attachments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data does not match the request's files")]
pub struct OtherBytes;

impl Attachment {
    /// The placeholder for an image that is not passed to the model.
    pub const UNSEEN: &'static str = "[a picture that you cannot see]";

    #[must_use]
    pub fn new(kind: MediaKind, bytes: Bytes) -> Self {
        Self {
            kind,
            digest: Digest::of("mesh-node attachment v1", &[&bytes]),
            length: u32::try_from(bytes.len()).unwrap_or(u32::MAX),
            bytes,
        }
    }

    #[must_use]
    pub const fn digest(&self) -> Digest {
        self.digest
    }

    /// The contents. Empty between decoding the job and [`Media::fill`].
    #[must_use]
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The marker that represents this attachment in a message.
    #[must_use]
    pub fn mark(&self) -> String {
        format!("{MARK_OPEN}{}]", HEXLOWER.encode(self.key()))
    }

    fn key(&self) -> &[u8] {
        &self.digest.0[..KEY_BYTES]
    }
}

impl fmt::Debug for Attachment {
    /// Omits the bytes, which are large and private.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({} bytes)", self.kind, self.length)
    }
}

impl Media {
    /// Media with these files and default options.
    pub fn of(files: impl IntoIterator<Item = Attachment>) -> Self {
        Self {
            files: List::truncated(files),
            ..Self::default()
        }
    }

    /// The input kind that the model must support, or `None` for text only.
    #[must_use]
    pub fn kind(&self) -> Option<MediaKind> {
        self.files.first().map(|file| file.kind)
    }

    /// The total size of the files in bytes.
    #[must_use]
    pub fn length(&self) -> usize {
        let lengths = self.files.iter().map(|file| file.length as usize);
        lengths.fold(0, usize::saturating_add)
    }

    /// Whether the media are images or a single recording, within [`MEDIA_BYTES_MAX`].
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let are_pictures = self.files.iter().all(|it| it.kind == MediaKind::Picture);
        (are_pictures || self.files.len() == 1) && self.length() <= MEDIA_BYTES_MAX
    }

    /// The contents of each file, in order.
    pub fn contents(&self) -> impl Iterator<Item = &Bytes> {
        self.files.iter().map(Attachment::bytes)
    }

    /// Splits the bytes that followed the job among the files, verifying each digest.
    pub fn fill(&mut self, mut all: Bytes) -> Result<(), OtherBytes> {
        if all.len() != self.length() {
            return Err(OtherBytes);
        }
        let filled = self.files.iter().map(|named| {
            let file = Attachment::new(named.kind, all.split_to(named.length as usize));
            (file.digest == named.digest).then_some(file)
        });
        let filled: Option<Vec<Attachment>> = filled.collect();
        self.files = List::truncated(filled.ok_or(OtherBytes)?);
        Ok(())
    }

    /// Splits text at the markers of these images. Unknown markers are treated as text.
    #[must_use]
    pub fn passages<'a>(&'a self, text: &'a str) -> Vec<Passage<'a>> {
        let (mut passages, mut from) = (Vec::new(), 0);
        for (at, _) in text.match_indices(MARK_OPEN) {
            let end = at + MARK_OPEN.len() + 2 * KEY_BYTES + 1;
            if let Some(picture) = text.get(at..end).and_then(|mark| self.marked(mark)) {
                passages.extend([Passage::Words(&text[from..at]), Passage::Picture(picture)]);
                from = end;
            }
        }
        passages.push(Passage::Words(&text[from..]));
        passages.retain(|passage| *passage != Passage::Words(""));
        passages
    }

    /// Whether the text contains the marker of one of these images.
    #[must_use]
    pub fn is_in(&self, text: &Text) -> bool {
        let text = String::from_utf8_lossy(&text.0);
        let mut passages = self.passages(&text).into_iter();
        passages.any(|passage| matches!(passage, Passage::Picture(_)))
    }

    /// Replaces these images in a chat with placeholder text.
    #[must_use]
    pub fn unseen_in(&self, prompt: &Prompt) -> Prompt {
        let Prompt::Chat(messages) = prompt else {
            return prompt.clone();
        };
        let mut messages = messages.to_vec();
        for message in &mut messages {
            let text = String::from_utf8_lossy(&message.content.0);
            let words = self.passages(&text).into_iter().map(|it| match it {
                Passage::Words(words) => words,
                Passage::Picture(_) => Attachment::UNSEEN,
            });
            message.content = Text::from(words.collect::<String>());
        }
        Prompt::Chat(List::truncated(messages))
    }

    fn marked(&self, mark: &str) -> Option<&Attachment> {
        let digits = mark.strip_prefix(MARK_OPEN)?.strip_suffix(']')?;
        let key = HEXLOWER.decode(digits.as_bytes()).ok()?;
        let mut files = self.files.iter();
        files.find(|file| file.kind == MediaKind::Picture && file.key() == key)
    }
}

const MARK_OPEN: &str = "[picture:";
/// A digest prefix long enough to resist marker collisions.
const KEY_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ChatMessage, Role};

    fn picture(bytes: &'static str) -> Attachment {
        Attachment::new(MediaKind::Picture, bytes.into())
    }

    #[test]
    fn splits_text_only_at_own_image_markers() {
        let (own, other) = (picture("own"), picture("other"));
        let media = Media::of([own.clone()]);
        let words = format!("ä[picture:{}[picture:äöü", other.mark());
        let text = format!("{0}{words}{0}{0}.", own.mark());
        let (seen, said) = (Passage::Picture(&own), Passage::Words);
        let expected = [seen, said(&words), seen, seen, said(".")];
        assert_eq!(media.passages(&text), expected);
        assert!(media.is_in(&text.clone().into()) && !media.is_in(&words.clone().into()));
        let chat = |content: String| {
            let (role, content) = (Role::User, content.into());
            Prompt::Chat(List::truncated([ChatMessage { role, content }]))
        };
        let unseen = format!("{0}{words}{0}{0}.", Attachment::UNSEEN);
        assert_eq!(media.unseen_in(&chat(text)), chat(unseen));
    }

    #[test]
    fn fill_accepts_only_matching_bytes() {
        let sent = Media::of([picture("one"), picture("three")]);
        let encoded = postcard::to_stdvec(&sent).unwrap();
        let mut read: Media = crate::read_whole(&encoded).unwrap();
        assert_eq!(read.contents().map(Bytes::len).sum::<usize>(), 0);
        for other in ["onethre", "onethree.", "threeone"] {
            assert_eq!(read.fill(other.into()), Err(OtherBytes), "{other}");
        }
        assert_eq!(read.fill("onethree".into()), Ok(()));
        assert_eq!(read, sent);
    }

    #[test]
    fn rejects_mixed_media_and_excess_total_size() {
        let sound = Attachment::new(MediaKind::Sound, "said".into());
        assert!(Media::of([sound.clone()]).is_valid());
        assert!(!Media::of([picture("seen"), sound]).is_valid());
        let of = |length: usize| Attachment {
            length: length as u32,
            ..picture("")
        };
        assert!(Media::of([of(MEDIA_BYTES_MAX - 1), of(1)]).is_valid());
        assert!(!Media::of([of(MEDIA_BYTES_MAX), of(1)]).is_valid());
    }
}
