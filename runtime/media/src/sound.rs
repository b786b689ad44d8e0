//! A recording's samples, as speech models take them: one channel at 16 kHz. It is decoded a packet
//! at a time, so an hour takes no more memory than a minute.

use crate::guarded;
use bytes::Bytes;
use opus_pure::OpusDecoder;
use rubato::audioadapter_buffers::direct::InterleavedSlice;
use rubato::{
    Async, FixedAsync, Resampler, SincInterpolationParameters, SincInterpolationType,
    WindowFunction,
};
use std::fmt;
use std::io::Cursor;
use symphonia::core::codecs::audio::well_known::CODEC_ID_OPUS;
use symphonia::core::codecs::audio::{AudioCodecParameters, AudioDecoder, AudioDecoderOptions};
use symphonia::core::errors::Error;
use symphonia::core::formats::probe::Hint;
use symphonia::core::formats::{FormatOptions, FormatReader, Track, TrackType};
use symphonia::core::io::{MediaSourceStream, MediaSourceStreamOptions};
use symphonia::core::meta::MetadataOptions;
use symphonia::core::packet::Packet;

/// Samples of a second.
pub const RATE: u32 = 16_000;

/// A recording that is being read.
pub struct Recording {
    packets: Packets,
    codec: Codec,
    /// Made for the rate of the first packet, unless that is [`RATE`].
    resampler: Option<Resampling>,
    seconds: f64,
}

/// The packets of a file's sound.
struct Packets {
    reader: Box<dyn FormatReader>,
    track: Track,
}

enum Codec {
    Opus(Box<OpusDecoder>),
    Other(Box<dyn AudioDecoder>),
}

struct Resampling {
    rate: u32,
    filter: Async<f32>,
    /// Less than a chunk.
    waiting: Vec<f32>,
}

impl Recording {
    /// Opens WAV, MP3, M4A, MP4, WebM, Ogg, FLAC, AIFF or CAF, whatever its sender calls it.
    ///
    /// # Errors
    /// A sentence for the sender.
    pub fn open(bytes: &Bytes) -> Result<Self, String> {
        guarded("recording", || {
            let packets = Packets::open(bytes)?;
            let codec = Codec::new(packets.parameters()?)?;
            Ok(Self {
                seconds: Packets::open(bytes)?.seconds(matches!(codec, Codec::Opus(_)))?,
                resampler: None,
                packets,
                codec,
            })
        })
    }

    /// Its length, as its packets state it.
    #[must_use]
    pub const fn seconds(&self) -> f64 {
        self.seconds
    }

    /// Appends samples until there are at least so many. Returns false once there are no more.
    ///
    /// # Errors
    /// A sentence for the sender.
    pub fn read(&mut self, samples: &mut Vec<f32>, wanted: usize) -> Result<bool, String> {
        guarded("recording", || {
            while samples.len() < wanted {
                let Some(packet) = self.packets.next()? else {
                    self.resampler.take().map_or(Ok(()), |it| it.end(samples))?;
                    return Ok(false);
                };
                if let Some((rate, more)) = self.codec.decode(&packet)? {
                    self.resample(rate, &more, samples)?;
                }
            }
            Ok(true)
        })
    }

    fn resample(&mut self, rate: u32, more: &[f32], samples: &mut Vec<f32>) -> Result<(), String> {
        if let Some(other) = self.resampler.take_if(|it| it.rate != rate) {
            other.end(samples)?;
        }
        match &mut self.resampler {
            Some(resampler) => resampler.push(more, samples)?,
            None if rate == RATE => samples.extend(more),
            None => {
                let resampler = self.resampler.insert(Resampling::new(rate)?);
                resampler.push(more, samples)?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recording({} s)", self.seconds)
    }
}

impl Packets {
    fn open(bytes: &Bytes) -> Result<Self, String> {
        let file = Box::new(Cursor::new(bytes.clone()));
        let file = MediaSourceStream::new(file, MediaSourceStreamOptions::default());
        let (format, metadata) = (FormatOptions::default(), MetadataOptions::default());
        let reader = symphonia::default::get_probe().probe(&Hint::new(), file, format, metadata);
        let reader = reader.map_err(|_| UNKNOWN)?;
        let track = reader.default_track(TrackType::Audio);
        let track = track.ok_or(NO_SOUND)?.clone();
        Ok(Self { reader, track })
    }

    fn parameters(&self) -> Result<&AudioCodecParameters, &'static str> {
        let parameters = self.track.codec_params.as_ref();
        parameters.and_then(|it| it.audio()).ok_or(OTHER_CODEC)
    }

    fn next(&mut self) -> Result<Option<Packet>, &'static str> {
        loop {
            match self.reader.next_packet() {
                Ok(Some(packet)) if packet.track_id != self.track.id => {}
                Ok(packet) => return Ok(packet),
                // Browsers, and recorders that were switched off, end a file without a word.
                Err(Error::IoError(_)) => return Ok(None),
                Err(Error::ResetRequired) => return Err(JOINED),
                Err(_) => return Err(DAMAGED),
            }
        }
    }

    /// Reads all packets without decoding them: browsers write no length into a recording.
    fn seconds(mut self, is_opus: bool) -> Result<f64, &'static str> {
        let (mut count, mut ticks, mut last, mut samples) = (0_u64, 0_u64, 0, 0);
        let first = self.track.start_ts.get();
        while let Some(packet) = self.next()? {
            count += 1;
            ticks = ticks.saturating_add(packet.dur.get());
            last = last.max(packet.pts.get().saturating_sub(first));
            if is_opus {
                samples += opus_pure::packet::samples_48k(&packet.data).unwrap_or(0);
            }
        }
        let base = self.track.time_base;
        let tick = base.map_or(0.0, |it| {
            f64::from(it.numer.get()) / f64::from(it.denom.get())
        });
        match count {
            0 => Err(NO_SOUND),
            _ if is_opus => Ok(samples as f64 / 48_000.0),
            _ => Ok((ticks as f64).max(last as f64) * tick),
        }
    }
}

impl Codec {
    fn new(parameters: &AudioCodecParameters) -> Result<Self, &'static str> {
        let codec = if parameters.codec == CODEC_ID_OPUS {
            let channels = parameters.channels.as_ref().map_or(1, |it| it.count());
            // Opus mixes two channels, and changes the rate, by itself.
            let decoder = OpusDecoder::new(RATE.cast_signed(), 1).ok();
            let decoder = decoder.filter(|_| channels <= 2);
            decoder.map(|it| Self::Opus(Box::new(it)))
        } else {
            let (codecs, options) = (
                symphonia::default::get_codecs(),
                AudioDecoderOptions::default(),
            );
            let decoder = codecs.make_audio_decoder(parameters, &options);
            decoder.ok().map(Self::Other)
        };
        codec.ok_or(OTHER_CODEC)
    }

    /// A packet's rate and its samples in one channel. A damaged packet is skipped, as players do.
    fn decode(&mut self, packet: &Packet) -> Result<Option<(u32, Vec<f32>)>, &'static str> {
        match self {
            Self::Opus(decoder) => {
                let mut samples = vec![0.0; OPUS_SAMPLES_MAX];
                let count = decoder.decode(&packet.data, OPUS_SAMPLES_MAX, &mut samples);
                Ok(count.ok().map(|count| (RATE, samples[..count].to_vec())))
            }
            Self::Other(decoder) => {
                let decoded = match decoder.decode(packet) {
                    Ok(decoded) => decoded,
                    Err(Error::DecodeError(_) | Error::IoError(_)) => return Ok(None),
                    Err(_) => return Err(OTHER_CODEC),
                };
                let mut all: Vec<f32> = Vec::new();
                decoded.copy_to_vec_interleaved(&mut all);
                let mixed = all.chunks(decoded.num_planes().max(1)).map(mixed);
                Ok(Some((decoded.spec().rate(), mixed.collect())))
            }
        }
    }
}

/// A file of floating-point numbers may hold any.
fn mixed(channels: &[f32]) -> f32 {
    let mean = channels.iter().sum::<f32>() / channels.len() as f32;
    if mean.is_nan() {
        0.0
    } else {
        mean.clamp(-1.0, 1.0)
    }
}

impl Resampling {
    fn new(rate: u32) -> Result<Self, String> {
        if !RATES.contains(&rate) {
            return Err(format!(
                "the recording has {rate} samples a second: send 8,000 to 192,000"
            ));
        }
        let parameters = SincInterpolationParameters {
            interpolation: SincInterpolationType::Linear,
            ..SincInterpolationParameters::new(64, WindowFunction::Hann2)
        };
        let ratio = f64::from(RATE) / f64::from(rate);
        let filter = Async::new_sinc(ratio, 1.0, &parameters, CHUNK, 1, FixedAsync::Input);
        Ok(Self {
            rate,
            filter: filter.map_err(|error| error.to_string())?,
            waiting: Vec::new(),
        })
    }

    fn push(&mut self, more: &[f32], samples: &mut Vec<f32>) -> Result<(), String> {
        self.waiting.extend(more);
        for chunk in self.waiting.chunks_exact(CHUNK) {
            let chunk = InterleavedSlice::new(chunk, 1, CHUNK).map_err(|it| it.to_string())?;
            let resampled = self.filter.process(&chunk, None);
            samples.extend(resampled.map_err(|it| it.to_string())?.take_data());
        }
        self.waiting.drain(..self.waiting.len() / CHUNK * CHUNK);
        Ok(())
    }

    /// Fills the last chunk with silence.
    fn end(mut self, samples: &mut Vec<f32>) -> Result<(), String> {
        self.push(&vec![0.0; CHUNK - self.waiting.len()], samples)
    }
}

/// Samples that are resampled at once.
const CHUNK: usize = 512;
/// From a telephone to a studio.
const RATES: std::ops::RangeInclusive<u32> = 8_000..=192_000;
/// A packet of Opus has at most 120 ms.
const OPUS_SAMPLES_MAX: usize = RATE as usize * 120 / 1_000;
const UNKNOWN: &str = "the file is not WAV, MP3, M4A, MP4, WebM, Ogg or FLAC, or it is incomplete";
const OTHER_CODEC: &str = "the recording's codec is not known here: send it as MP3, WAV or Opus";
const NO_SOUND: &str = "the file has no sound";
const JOINED: &str = "the file has several recordings in a row: send each alone";
const DAMAGED: &str = "the recording is damaged";
