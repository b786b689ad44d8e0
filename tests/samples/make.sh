#!/usr/bin/env bash
# Makes the files of this folder, with Debian's espeak-ng, ffmpeg and imagemagick.
set -euo pipefail
cd "$(dirname "$0")"

espeak-ng -v en-us -s 115 --stdout "Good morning. This is the first sentence of the story. \
The family lives in a small house near the river. Every day the children walk to school together. \
Their mother works at the hospital in the city. In the evening they all cook dinner in the \
kitchen. On Sunday the weather was warm and the sky was blue. They took the train to the \
mountains. The father carried water and bread for everyone. After three hours they came to the \
top. They could see the ocean from there. Then it began to rain and they ran back down. \
At home the dog was waiting at the door. Everybody was tired and very happy. \
Next year they want to travel to another country. Thank you for listening. This is the end." |
  ffmpeg -v error -y -i - -c:a libopus -b:a 16k -bitexact minute.opus

for text in "Good morning." "Thank you for listening."; do
  espeak-ng -v en-us -s 115 --stdout "$text" |
    ffmpeg -v error -i - -af apad=whole_dur=3 -b:a 32k -bitexact -f mp3 -
done >joined.mp3

for word in STOP OPEN; do
  convert -size 512x384 xc:white -font DejaVu-Sans-Bold -pointsize 130 -gravity center \
    -annotate 0 "$word" -strip -colors 8 "${word,,}.png"
done
