//! Tests with intact and corrupted files from third-party encoders (`samples/make.sh`).

mod documents;
mod pdfs;
mod sound;

use super::*;
use bytes::Bytes;
use image::{ImageFormat, Rgba, RgbaImage};
use std::io::Cursor;

const PICTURES: &str = "upright.png upright.webp upright.gif turned.jpg turned.heic phone.heic";
const TONES: &str =
    "tone.wav tone.mp3 tone.m4a safari.mp4 chromium.webm tone.opus tone.ogg tone.flac";
const DOCUMENTS: &str = "letter.docx letter.pdf";
const MORE_DOCUMENTS: &str =
    "more/margins.doc more/margins.rtf more/margins.xls more/margins.xlsx more/standard-fonts.pdf";

fn sample(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/samples/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn png(image: &RgbaImage) -> Vec<u8> {
    let mut file = Cursor::new(Vec::new());
    image.write_to(&mut file, ImageFormat::Png).unwrap();
    file.into_inner()
}

fn samples(file: Vec<u8>) -> Result<(f64, Vec<f32>), String> {
    let (mut recording, mut all) = (Recording::open(&Bytes::from(file))?, Vec::new());
    recording.read(&mut all, 10 * RATE as usize)?;
    Ok((recording.seconds(), all))
}

#[test]
fn applies_image_orientation() {
    for name in PICTURES.split(' ') {
        let picture = read_picture(&sample(name)).unwrap();
        assert_eq!((picture.width, picture.height), (64, 128), "{name}");
        let at = |row: usize| [0, 1, 2].map(|it| picture.pixels[(row * 64 + 32) * 3 + it] / 200);
        assert_eq!([at(20), at(100)], [[1, 0, 0], [0, 0, 1]], "{name}");
    }
}

#[test]
fn flattens_alpha_to_white_and_caps_image_size() {
    let clear = read_picture(&png(&RgbaImage::from_pixel(1, 1, Rgba([0, 0, 0, 0]))));
    assert_eq!(clear.unwrap().pixels, [255; 3]);
    let long = read_picture(&png(&RgbaImage::new(8_192, 2))).unwrap();
    assert_eq!((long.width, long.height), (4_096, 1));
}

#[test]
fn shapes_on_transparent_background_stay_visible() {
    let [white, yellow, black] = [[255, 255, 255], [255, 240, 120], [0, 0, 0]];
    for colours in [
        [white, white],
        [yellow, yellow],
        [black, black],
        [white, black],
    ] {
        let image = RgbaImage::from_fn(64, 64, |x, y| {
            let [red, green, blue] = colours[usize::from(x >= 32)];
            Rgba([red, green, blue, if y % 16 < 8 { 0 } else { 255 }])
        });
        let pixels = read_picture(&png(&image)).unwrap().pixels;
        let green = |x: usize, y: usize| pixels[(y * 64 + x) * 3 + 1];
        for x in [8, 56] {
            assert!(green(x, 4).abs_diff(green(x, 12)) > 100, "{colours:?}");
        }
    }
}

#[test]
fn rejects_oversized_and_unsupported_images() {
    let mut gif = sample("upright.gif");
    gif[6..10].copy_from_slice(&[0x10, 0x27, 0x10, 0x27]);
    assert!(
        read_picture(&gif)
            .unwrap_err()
            .to_string()
            .contains("64 megapixels")
    );
    assert!(
        read_picture(b"<svg/>")
            .unwrap_err()
            .to_string()
            .contains("not PNG")
    );
}

#[test]
fn audio_formats_preserve_pitch_and_duration() {
    for name in TONES.split(' ') {
        let (seconds, all) = samples(sample(name)).unwrap();
        for seconds in [seconds, all.len() as f64 / f64::from(RATE)] {
            assert!((0.95..1.15).contains(&seconds), "{name}: {seconds}");
        }
        let half = &all[4_000..12_000];
        let rises = half.windows(2).filter(|it| it[0] < 0.0 && it[1] >= 0.0);
        assert!((218..=222).contains(&rises.count()), "{name}");
    }
}

#[test]
fn decodes_audio_lazily() {
    let mut recording = Recording::open(&sample("tone.m4a").into()).unwrap();
    let mut some = Vec::new();
    assert_eq!(recording.read(&mut some, 2_000), Ok(true));
    assert!((2_000..3_000).contains(&some.len()), "{}", some.len());
    assert_eq!(recording.read(&mut some, 20_000), Ok(false));
}

#[test]
fn extracts_document_text_and_reports_omissions() {
    for name in DOCUMENTS.split(' ') {
        let document = read_document(&sample(name), 1_000).unwrap();
        assert!(document.text.contains("under the blue pot"), "{document:?}");
        let lost = Some("the scanned page 2").filter(|_| name.ends_with(".pdf"));
        assert_eq!(document.left_out, lost.as_slice(), "{name}");
    }
    let cut = read_document("äöüß".as_bytes(), 3).unwrap();
    assert_eq!(cut.text, "ä");
    assert_eq!(cut.left_out, ["the last 63 % of its text"]);
    let refused = read_document(&sample("upright.png"), 9)
        .unwrap_err()
        .to_string();
    assert!(refused.contains("not a PDF"), "{refused}");
}

#[test]
fn normalises_text_encodings_and_line_endings() {
    let wide = "\u{feff}Grüße\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes);
    let marked = "\u{feff}Grüße\n".into();
    for file in [wide.collect(), marked, b"Gr\xfc\xdfe\r\n".to_vec()] {
        assert_eq!(read_document(&file, 99).unwrap().text, "Grüße\n");
    }
}

#[test]
fn corrupt_files_decode_or_fail_cleanly() {
    let (mut random, mut refused) = (0x9e37_79b9_7f4a_7c15_u64, 0);
    let mut below = |end: usize| {
        random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (random >> 33) as usize % end
    };
    for name in [PICTURES, TONES, DOCUMENTS, MORE_DOCUMENTS]
        .join(" ")
        .split(' ')
    {
        for round in 0..20 {
            let mut file = sample(name);
            let at = below(file.len().min(if round % 2 == 0 { 600 } else { 1 << 20 }));
            file[at] = below(256) as u8;
            file.truncate(if round % 5 == 0 { at } else { file.len() });
            let is_refused = if PICTURES.contains(name) {
                read_picture(&file).is_err()
            } else if TONES.contains(name) {
                samples(file).is_err()
            } else {
                read_document(&file, 1_000).is_err()
            };
            refused += usize::from(is_refused);
        }
    }
    assert!((40..350).contains(&refused), "{refused} of 420");
}
