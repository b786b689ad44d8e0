//! Identifies unsupported audio codecs, so that the error tells the user what to change.

use super::chain::chunks;
use memchr::memmem::find;
use symphonia::core::codecs::audio::AudioCodecParameters;
use symphonia::core::codecs::audio::well_known as codec;

/// The error for a file whose header indicates an unsupported codec.
pub(super) fn by_header(file: &[u8]) -> Option<String> {
    let headers: [(&[u8], &str); 6] = [
        (b"#!AMR", "AMR"),
        (b"#!SILK", "SILK"),
        (b"\x02#!SILK", "SILK"),
        (b"\x30\x26\xb2\x75", "WMA"),
        (b"\x0b\x77", "AC-3"),
        (b"wvpk", "WavPack"),
    ];
    let header = headers
        .into_iter()
        .find(|(magic, _)| file.starts_with(magic));
    let name = header.map(|(_, name)| name).or_else(|| in_wav(file))?;
    Some(refusal(name))
}

fn in_wav(file: &[u8]) -> Option<&'static str> {
    let format = chunks(file).find(|chunk| chunk.name == *b"fmt ")?;
    Some(
        match u16::from_le_bytes(*file.get(format.body..)?.first_chunk()?) {
            0x22 => "TrueSpeech",
            0x31 | 0x32 => "GSM",
            0x40 | 0x45 | 0x64 => "G.726",
            0x50 => "MP2",
            0x55 => "MP3 inside WAV",
            0x57 | 0x58 => "AMR",
            0x65 | 0x28f => "G.722",
            0x160..=0x163 => "WMA",
            0x2000 => "AC-3",
            _ => return None,
        },
    )
}

/// The error for a file that failed to open, if its container names an unsupported codec.
pub(super) fn by_tag(file: &[u8]) -> Option<String> {
    let tags: [(&[u8], &str); 6] = [
        (b"samr\0\0\0", "AMR"),
        (b"sawb\0\0\0", "AMR"),
        (b"Speex   ", "Speex"),
        (b"ilbc\0\0\0", "iLBC"),
        (b"agsm\0\0\0", "GSM"),
        (b"GSM \0\0", "GSM"),
    ];
    let tag = tags.into_iter().find(|(tag, _)| find(file, tag).is_some());
    tag.map(|(_, name)| refusal(name))
}

/// The error for a stream that has no decoder.
pub(super) fn by_codec(parameters: &AudioCodecParameters, file: &[u8]) -> String {
    if parameters.codec == codec::CODEC_ID_AAC {
        return refusal(&kind_of_aac(parameters));
    }
    let known = [
        (codec::CODEC_ID_AC3, "AC-3"),
        (codec::CODEC_ID_EAC3, "E-AC-3"),
        (codec::CODEC_ID_DCA, "DTS"),
        (codec::CODEC_ID_MP1, "MP1"),
        (codec::CODEC_ID_MP2, "MP2"),
        (codec::CODEC_ID_OPUS, "Opus with more than eight channels"),
        (codec::CODEC_ID_SPEEX, "Speex"),
        (codec::CODEC_ID_TRUEHD, "TrueHD"),
        (codec::CODEC_ID_WAVPACK, "WavPack"),
        (codec::CODEC_ID_WMA, "WMA"),
    ];
    let known = known.into_iter().find(|(id, _)| *id == parameters.codec);
    let named = known
        .map(|(_, name)| refusal(name))
        .or_else(|| by_tag(file));
    named.unwrap_or_else(|| refusal("an unknown codec"))
}

/// Names the AAC profile from the first five bits of its configuration.
fn kind_of_aac(parameters: &AudioCodecParameters) -> String {
    let object_type = parameters
        .extra_data
        .as_ref()
        .and_then(|it| Some(it.first()? >> 3));
    match (
        object_type,
        parameters.channels.as_ref().map_or(0, |it| it.count()),
    ) {
        (Some(5), _) => "HE-AAC".to_owned(),
        (Some(29), _) => "HE-AAC v2".to_owned(),
        (Some(23), _) => "AAC-LD".to_owned(),
        (Some(31), _) => "AAC-ELD or xHE-AAC".to_owned(),
        (_, 6) => "AAC in 5.1".to_owned(),
        (_, channels @ 3..) => format!("AAC with {channels} channels"),
        _ => "a profile of AAC other than LC".to_owned(),
    }
}

fn refusal(codec: &str) -> String {
    format!("the recording is encoded as {codec}, which cannot be read. Convert it to MP3 or WAV")
}
