"""Records the demo as an animated SVG: record.py PROGRAMS FILE.

Each line appears when it was printed, except that long pauses are shortened. A viewer without
animation shows the whole text.
"""

import subprocess
import sys
import textwrap
import time
from html import escape
from pathlib import Path

COLUMNS, CHARACTER, LINE, MARGIN = 100, 7.9, 16, 14
PAUSE_MAX_SECS = 0.8
COLOURS = {"==": "#79c0ff", "$ ": "#9ba7b4", "    ": "#9ba7b4", "[": "#7ee787"}


def record(programs: str) -> list[tuple[float, str, str]]:
    """The time, the colour and the text of each row."""
    rows: list[tuple[float, str, str]] = [(0, COLOURS["$ "], "$ make demo")]
    command, last = [str(Path(__file__).with_name("demo.sh")), programs], time.monotonic()
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as demo:
        for printed in demo.stdout or []:
            line, now = printed.decode().replace(programs, "target/debug"), time.monotonic()
            at, last = rows[-1][0] + min(now - last, PAUSE_MAX_SECS), now
            colour = next((it for key, it in COLOURS.items() if line.startswith(key)), "#e6edf3")
            rows += [(at, colour, row) for row in textwrap.wrap(line, COLUMNS) or [""]]
    if demo.returncode:
        sys.exit("The demo failed, so nothing was recorded.")
    return rows


def draw(rows: list[tuple[float, str, str]]) -> str:
    width, height = round(COLUMNS * CHARACTER) + 2 * MARGIN, len(rows) * LINE + 2 * MARGIN
    texts = "".join(
        f'<text x="{MARGIN}" y="{MARGIN + number * LINE - 4}" fill="{colour}" '
        f'style="animation-duration:{at:.2f}s">{escape(text)}</text>\n'
        for number, (at, colour, text) in enumerate(rows, 1)
        if text
    )
    return f"""<svg xmlns="http://www.w3.org/2000/svg"
  width="{width}" height="{height}" viewBox="0 0 {width} {height}">
<style>
text {{ font: 13px ui-monospace, Menlo, Consolas, monospace; white-space: pre }}
@media (prefers-reduced-motion: no-preference) {{ text {{ animation-name: wait }} }}
@keyframes wait {{ from, to {{ opacity: 0.15 }} }}
</style>
<rect width="100%" height="100%" rx="6" fill="#0d1117"/>
{texts}</svg>
"""


if __name__ == "__main__":
    Path(sys.argv[2]).write_text(draw(record(sys.argv[1])))
