//! Decodes images, corrects their orientation and flattens them onto a contrasting background.

use crate::guarded;
use image::codecs::jpeg::JpegEncoder;
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageError, ImageReader, Limits, RgbImage, RgbaImage};
use std::io::Cursor;

/// A decoded image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Picture {
    /// The width in pixels.
    pub width: u32,
    /// The height in pixels.
    pub height: u32,
    /// RGB bytes in row-major order.
    pub pixels: Vec<u8>,
}

impl Picture {
    /// Returns a copy with both sides scaled down to `percent` of their length.
    #[must_use]
    pub fn scaled(&self, percent: u32) -> Option<Self> {
        let view = image::ImageBuffer::<image::Rgb<u8>, _>::from_raw(
            self.width,
            self.height,
            &self.pixels[..],
        )?;
        let [width, height] = [self.width, self.height].map(|side| (side * percent / 100).max(1));
        let pixels = image::imageops::thumbnail(&view, width, height).into_raw();
        Some(Self {
            width,
            height,
            pixels,
        })
    }
}

/// Decodes PNG, JPEG, WebP, HEIC, BMP or a GIF's first frame, detected by content.
pub fn read_picture(bytes: &[u8]) -> Result<Picture, crate::Error> {
    guarded("picture", || {
        let mut image = match bytes.get(4..12).and_then(|it| it.strip_prefix(b"ftyp")) {
            Some(b"avif" | b"avis") => return Err(UNKNOWN.to_owned()),
            Some(_) => heic(bytes)?,
            None => common(bytes)?,
        };
        if image.width().max(image.height()) > SIDE_MAX {
            image = image.thumbnail(SIDE_MAX, SIDE_MAX);
        }
        let image = flattened(image);
        Ok(Picture {
            width: image.width(),
            height: image.height(),
            pixels: image.into_raw(),
        })
    })
}

/// Converts an image to a browser-compatible JPEG of at most `side_max` pixels per side.
pub fn to_jpeg(bytes: &[u8], side_max: u32) -> Result<Vec<u8>, crate::Error> {
    let Picture {
        width,
        height,
        pixels,
    } = read_picture(bytes)?;
    let damaged = || crate::Error::Rejected(DAMAGED.to_owned());
    let mut image =
        DynamicImage::from(RgbImage::from_raw(width, height, pixels).ok_or_else(damaged)?);
    if width.max(height) > side_max {
        image = image.thumbnail(side_max, side_max);
    }
    let mut jpeg = Vec::new();
    let written = image.write_with_encoder(JpegEncoder::new_with_quality(&mut jpeg, JPEG_QUALITY));
    written.map_err(|_| damaged())?;
    Ok(jpeg)
}

fn common(bytes: &[u8]) -> Result<DynamicImage, String> {
    let why = |error| match error {
        ImageError::Unsupported(_) => UNKNOWN.to_owned(),
        ImageError::Limits(_) => TOO_LARGE.to_owned(),
        ImageError::Decoding(_)
        | ImageError::Encoding(_)
        | ImageError::Parameter(_)
        | ImageError::IoError(_) => DAMAGED.to_owned(),
    };
    let reader = ImageReader::new(Cursor::new(bytes)).with_guessed_format();
    let mut reader = reader.map_err(|_| DAMAGED)?;
    reader.limits(Limits::default());
    let mut decoder = reader.into_decoder().map_err(why)?;
    check_size(decoder.dimensions())?;
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    let mut image = DynamicImage::from_decoder(decoder).map_err(why)?;
    image.apply_orientation(orientation);
    Ok(image)
}

fn heic(bytes: &[u8]) -> Result<DynamicImage, String> {
    let why = |error| format!("the HEIC picture cannot be read ({error}). Send it as JPEG");
    let info = heic_rs::probe(bytes).map_err(why)?;
    check_size((info.width, info.height))?;
    let options = heic_rs::DecodeOptions::default()
        .with_layout(heic_rs::PixelLayout::Rgba8)
        .with_alpha(true)
        .with_max_pixels(Some(PIXELS_MAX));
    let image = heic_rs::decode(bytes, &options).map_err(why)?;
    let image = RgbaImage::from_raw(image.width, image.height, image.data);
    let mut image = DynamicImage::from(image.ok_or(DAMAGED)?);
    // If the container specifies a rotation, as on phones, the EXIF orientation duplicates it.
    if info.rotation == heic_rs::Rotation::None && info.mirror.is_none() {
        let file = heic_rs::context::Context::open(bytes).ok();
        let exif = file.and_then(|file| file.exif(info.primary_item).ok()?);
        let orientation = exif.and_then(Orientation::from_exif_chunk);
        image.apply_orientation(orientation.unwrap_or(Orientation::NoTransforms));
    }
    Ok(image)
}

fn check_size((width, height): (u32, u32)) -> Result<(), &'static str> {
    match u64::from(width) * u64::from(height) {
        0 => Err(DAMAGED),
        1..=PIXELS_MAX => Ok(()),
        _ => Err(TOO_LARGE),
    }
}

/// Removes alpha. Models do not support it, and transparent pixels have arbitrary colours.
fn flattened(image: DynamicImage) -> RgbImage {
    if !image.color().has_alpha() {
        return image.into_rgb8();
    }
    let image = image.into_rgba8();
    let background = u16::from(background(&image));
    let mut flat = RgbImage::new(image.width(), image.height());
    for (shown, pixel) in flat.pixels_mut().zip(image.pixels()) {
        let [red, green, blue, alpha] = pixel.0.map(u16::from);
        let mixed = |part: u16| ((part * alpha + background * (255 - alpha)) / 255) as u8;
        shown.0 = [red, green, blue].map(mixed);
    }
    flat
}

/// Picks white, unless light pixels border transparent ones. In that case, picks the first shade
/// that keeps them all visible, or else the one that hides the fewest.
fn background(image: &RgbaImage) -> u8 {
    let (mut all, mut hidden) = (0_u64, BACKGROUNDS.map(|shade| (0_u64, shade)));
    let pixels = image.as_raw().as_chunks::<4>().0;
    let width = image.width() as usize;
    for (at, [red, green, blue, alpha]) in pixels.iter().enumerate() {
        let around = [
            at.wrapping_sub(width),
            at.wrapping_sub(1),
            at,
            at + 1,
            at + width,
        ];
        if *alpha == 0
            || !around
                .iter()
                .any(|it| pixels.get(*it).is_some_and(|it| it[3] < 255))
        {
            continue;
        }
        let luma = (3 * u32::from(*red) + 6 * u32::from(*green) + u32::from(*blue)) / 10;
        let weight = u64::from(*alpha);
        all += weight;
        for (hidden, shade) in &mut hidden {
            *hidden += weight * u64::from(luma.abs_diff(u32::from(*shade)) < CONTRAST_MIN);
        }
    }
    let specks = (all / 50).min(SPECK_PIXELS * 255);
    let least = hidden
        .into_iter()
        .min_by_key(|(hidden, _)| specks.max(*hidden));
    least.map_or(255, |(_, shade)| shade)
}

const BACKGROUNDS: [u8; 5] = [255, 0, 128, 180, 75];
/// The number of pixels that may blend into the background: fewer than in a small letter.
const SPECK_PIXELS: u64 = 16;
/// Shapes with less luma contrast against the background are hard to read.
const CONTRAST_MIN: u32 = 64;
/// Covers a typical phone's 50-megapixel maximum with headroom. Needs 256 MB of memory.
const PIXELS_MAX: u64 = 64_000_000;
/// No model uses a higher resolution, and models downscale more slowly.
const SIDE_MAX: u32 = 4_096;
/// Keeps small print legible and a photo at about one megabyte.
const JPEG_QUALITY: u8 = 85;
const UNKNOWN: &str =
    "the picture is not PNG, JPEG, WebP, HEIC, GIF or BMP. Send it in one of these formats";
const TOO_LARGE: &str = "the picture has more than 64 megapixels. Send a smaller one";
const DAMAGED: &str = "the picture is damaged or incomplete";
