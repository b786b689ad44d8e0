#!/usr/bin/env bash
# Makes the files of this folder with other people's encoders: Debian's ffmpeg, imagemagick,
# libheif-examples and libimage-exiftool-perl, and python-docx, fpdf2 and pillow-heif from PyPI.
set -euo pipefail
cd "$(dirname "$0")"

# A second of 440 Hz.
tone() { ffmpeg -v error -y -f lavfi -i "sine=440:d=1:r=$1" -ac "$2" -bitexact "${@:3}"; }
tone 8000 1 -c:a pcm_u8 tone.wav
tone 22050 2 -b:a 32k tone.mp3
tone 44100 2 -b:a 32k tone.m4a
tone 48000 1 -b:a 32k -movflags frag_keyframe+empty_moov safari.mp4
tone 48000 2 -c:a libopus -b:a 24k -live 1 chromium.webm
tone 48000 1 -c:a libopus -b:a 16k tone.opus
tone 32000 1 -c:a libvorbis tone.ogg
tone 16000 1 tone.flac

# Upright, each is red above blue, 64 wide and 128 high.
convert -size 64x64 xc:red xc:blue -append -strip upright.png
convert upright.png upright.webp
convert upright.png \( upright.png -negate \) upright.gif
convert upright.png -rotate -90 turned.jpg
exiftool -q -overwrite_original -n -Orientation=6 turned.jpg
heif-enc turned.jpg -o turned.heic

python3 - <<'PYTHON'
from docx import Document
from fpdf import FPDF
from PIL import Image
from pillow_heif import encode

# As phones do, it says in the container how it is turned, and in its EXIF again.
photo = Image.open("turned.jpg")
encode("RGB", photo.size, photo.tobytes(), "phone.heic", exif=photo.info["exif"])

letter = Document()
letter.add_paragraph("The key is under the blue pot.")
letter.save("letter.docx")
pdf = FPDF()
pdf.set_font("helvetica")
pdf.add_page()
pdf.multi_cell(0, 8, "The key is under the blue pot. " * 20)
pdf.add_page()
pdf.image("turned.jpg", 0, 0, 210, 297)
pdf.output("letter.pdf")
PYTHON
