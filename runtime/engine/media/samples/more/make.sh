#!/usr/bin/env bash
# Makes the files of this folder with other people's programs: Debian's ffmpeg, sox, libsox-fmt-all
# and LibreOffice, and python-docx, python-pptx, openpyxl and reportlab from PyPI.
set -euo pipefail
cd "$(dirname "$0")"

tone() { # tone SECONDS RATE CHANNELS OPTION...: 880 Hz
  ffmpeg -v error -y -f lavfi -i "sine=880:d=$1:r=$2" -ac "$3" -bitexact "${@:4}"
}
tone 1 44100 1 -q:a 9 high.mp3
tone 1 16000 1 -b:a 16k high.aac
tone 1 44100 2 -b:a 24k stereo.aac
tone 1 8000 1 -c:a pcm_s8 high.aiff
tone 1 8000 1 -c:a pcm_alaw high.caf
opposite=(-af 'pan=stereo|c0=c0|c1=-1*c0')
tone 1 48000 2 "${opposite[@]}" -c:a libopus -b:a 32k opposite.opus
tone 1 22050 2 "${opposite[@]}" -b:a 32k opposite.mp3

# Codecs that are not read.
tone 0.2 8000 1 -c:a libgsm_ms gsm.wav
tone 0.2 48000 6 -b:a 48k surround.m4a
tone 0.2 48000 1 -b:a 32k -c:a ac3 film.mka
tone 0.2 8000 1 -b:a 24k song.wma
sox -n -r 8000 -c 1 -t amr-nb call.amr synth 0.2 sine 880
ffmpeg -v error -y -i call.amr -c copy -bitexact call.3gp

python3 documents.py
convert() { soffice --headless --convert-to "$1" "$2" >/dev/null; }
# LibreOffice's own Word file is a fifth of the size.
convert odt margins.docx
for kind in docx doc rtf; do convert "$kind" margins.odt; done
convert xls margins.xlsx
convert ods margins.xlsx
convert odp margins.pptx
convert pptx margins.odp
convert odt numbers.docx
for kind in docx doc rtf; do convert "$kind" numbers.odt; done
convert ods numbers.xlsx
convert odp numbers.pptx
convert pptx numbers.odp
