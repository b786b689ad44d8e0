//! Demuxes a file's audio packets.

use super::{chain, unreadable};
use bytes::Bytes;
use std::io::Cursor;
use symphonia::core::codecs::audio::AudioCodecParameters;
use symphonia::core::codecs::audio::well_known::{CODEC_ID_MP3, CODEC_ID_OPUS};
use symphonia::core::errors::Error;
use symphonia::core::formats::probe::Hint;
use symphonia::core::formats::{FormatOptions, FormatReader, Track, TrackType};
use symphonia::core::io::{MediaSourceStream, MediaSourceStreamOptions};
use symphonia::core::meta::MetadataOptions;
use symphonia::core::packet::Packet;
use symphonia::core::units::Duration;

pub(super) struct Packets {
    file: Bytes,
    reader: Box<dyn FormatReader>,
    track: Track,
    parameters: AudioCodecParameters,
}

impl Packets {
    pub(super) fn open(file: &Bytes) -> Result<Self, String> {
        // Probing an unsupported format would mistake some of its data for MP3 frames.
        if let Some(why) = unreadable::by_header(file) {
            return Err(why);
        }
        let source = Box::new(Cursor::new(chain::with_true_length(file)));
        let source = MediaSourceStream::new(source, MediaSourceStreamOptions::default());
        let (format, metadata) = (FormatOptions::default(), MetadataOptions::default());
        let reader = symphonia::default::get_probe().probe(&Hint::new(), source, format, metadata);
        let refusal =
            |otherwise: &str| unreadable::by_tag(file).unwrap_or_else(|| otherwise.to_owned());
        let reader = reader.map_err(|_| refusal(UNKNOWN))?;
        let track = reader.default_track(TrackType::Audio).cloned();
        let track = track.ok_or_else(|| refusal(NO_SOUND))?;
        let parameters = track.codec_params.as_ref().and_then(|it| it.audio());
        Ok(Self {
            file: file.clone(),
            parameters: parameters.cloned().unwrap_or_default(),
            reader,
            track,
        })
    }

    pub(super) const fn parameters(&self) -> &AudioCodecParameters {
        &self.parameters
    }

    /// The error message for an unsupported codec.
    pub(super) fn unreadable(&self) -> String {
        unreadable::by_codec(&self.parameters, &self.file)
    }

    pub(super) fn next(&mut self) -> Result<Option<Packet>, &'static str> {
        loop {
            match self.reader.next_packet() {
                Ok(Some(packet)) if packet.track_id != self.track.id => {}
                Ok(Some(mut packet)) if self.parameters.codec == CODEC_ID_MP3 => {
                    // The declared length is an estimate, or covers only the first concatenated
                    // file. Everything after it would be trimmed as padding.
                    packet.trim_end = Duration::ZERO;
                    return Ok(Some(packet));
                }
                Ok(packet) => return Ok(packet),
                // Browsers, and recorders that lose power, leave files unterminated.
                Err(Error::IoError(_)) => return Ok(None),
                Err(_) => return Err(DAMAGED),
            }
        }
    }

    /// Scans all packets without decoding, since browser recordings have no duration field.
    pub(super) fn seconds(mut self) -> Result<f64, String> {
        let (mut ticks, mut last, mut seconds) = (0_u64, 0, 0.0);
        let (first, codec) = (self.track.start_ts.get(), self.parameters.codec);
        while let Some(packet) = self.next()? {
            if codec == CODEC_ID_OPUS {
                seconds += opus_pure::packet::samples_48k(&packet.data).unwrap_or(0) as f64 / 48e3;
            } else if codec == CODEC_ID_MP3 {
                seconds += mp3_seconds(&packet.data).unwrap_or(0.0);
            } else {
                ticks = ticks.saturating_add(packet.dur.get());
                last = last.max(packet.pts.get().saturating_sub(first));
            }
        }
        let base = self.track.time_base;
        let tick = base.map_or(0.0, |it| {
            f64::from(it.numer.get()) / f64::from(it.denom.get())
        });
        Ok(seconds + (ticks as f64).max(last as f64) * tick)
    }
}

/// Reads a frame's duration from its own header, since the rate may change mid-file.
fn mp3_seconds(frame: &[u8]) -> Option<f64> {
    let rate = [44_100.0, 48_000.0, 32_000.0].get(usize::from(frame.get(2)? >> 2 & 3))?;
    // MPEG 2 has half the samples at half the rate; MPEG 2.5 at a quarter of the rate.
    let is_quarter = frame.get(1)? >> 3 & 3 == 0;
    Some(if is_quarter { 2_304.0 } else { 1_152.0 } / rate)
}

const UNKNOWN: &str = "the file is not WAV, MP3, M4A, MP4, WebM, Ogg or FLAC, or it is incomplete";
pub(super) const NO_SOUND: &str = "the file has no sound";
const DAMAGED: &str = "the recording is damaged";
