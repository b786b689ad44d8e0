"""Two homes with only a relay of Nostr and a STUN server, in network namespaces.

For each pair of routers, a node joins by an invitation's link. Routers that keep their ports must
let it in within 5 s. For the others, `doctor` must say that they need a relay.
"""

# natlab.py has no annotations.
# mypy: allow-untyped-calls

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from itertools import combinations_with_replacement
from pathlib import Path

import natlab
from natlab import INTERNET, KINDS, Lab

NOSTR, STUN = f"{INTERNET}.10", f"{INTERNET}.12"
# `invite` offers its code there, and a node without a router has the internet as its local network.
MDNS = "224.0.0.251"
JOIN_MAX = 5.0
# Longer than the first dial and its repetition take.
PATIENCE = 20.0
KEEPING = [name for name, boxes in KINDS.items() if not {"symmetric", "udp_blocked"} & set(boxes)]
PAIRS = [
    *combinations_with_replacement(KEEPING, 2),
    ("port-dependent filter", "symmetric"),
    ("symmetric", "port-dependent filter"),
    ("symmetric", "symmetric"),
]
MODEL = ["--engine", "scripted", "--model", "scripted", "--scripted-rate", "0"]


@dataclass
class Internet:
    """The lab with its two servers."""

    lab: Lab
    net: str
    programs: Path
    relays: list[str]

    def command(self, node: str, *words: str) -> str:
        """What a command prints, even if it fails."""
        home = self.lab.folder / f"{node}-home"
        program = [self.programs / "mesh-node", "--home", home]
        done = self.lab.inside(node, *program, *words, stdout=subprocess.PIPE, text=True)
        return str(done.communicate()[0])


@dataclass
class Row:
    """What came of a pair."""

    pair: tuple[str, str]
    seconds: float | None
    needs_relay: list[bool]

    def is_right(self) -> bool:
        if all(name in KEEPING for name in self.pair):
            return (
                self.seconds is not None and self.seconds <= JOIN_MAX and not any(self.needs_relay)
            )
        changes_ports = [name not in KEEPING for name in self.pair]
        return all(said for said, must in zip(self.needs_relay, changes_ports, strict=True) if must)

    def __str__(self) -> str:
        took = "none" if self.seconds is None else f"{self.seconds:.1f} s"
        advice = "needs a relay" if any(self.needs_relay) else "ok"
        return f"| {self.pair[0]} | {self.pair[1]} | {took} | {advice} |"


def start_servers(lab: Lab, net: str, packages: Path) -> list[str]:
    """Returns the flags that name them."""
    nostr, stun = lab.space("nostr"), lab.space("stun")
    for place, address in ((nostr, NOSTR), (stun, STUN)):
        lab.join(place, f"{address}/24", net, "inet")
    certificate = lab.folder / "nostr.pem"
    script = Path(__file__).parent.parent / "nostr/relay.mjs"
    relay = lab.serve(nostr, lab.folder / "nostr.log", "node", script, packages, NOSTR, certificate)
    url = relay.stdout.readline().strip()
    os.environ["SSL_CERT_FILE"] = str(certificate)
    coturn = ["turnserver", "-n", "--stun-only", "--no-cli", "--no-tls", "--no-dtls", "-L", STUN]
    files = ["--log-file", lab.folder / "coturn.log", "--pidfile", lab.folder / "coturn.pid"]
    lab.serve(stun, lab.folder / "stun.log", *coturn, "--no-stdout-log", *files)
    return ["--relay", url, "--relay", f"stun:{STUN}"]


def try_pair(internet: Internet, number: int, pair: tuple[str, str]) -> Row:
    """Seconds from `join` to the first answer."""
    lab, programs = internet.lab, internet.programs
    one, other = (natlab.home(lab, internet.net, 2 * number + at, KINDS[pair[at]]) for at in (0, 1))
    nodes = [
        natlab.start(lab, programs, one, "home", *MODEL, *internet.relays),
        natlab.start(lab, programs, other, "home"),
    ]
    link = json.loads(internet.command(one, "invite", "ben", "--anywhere", "--json"))["link"]
    # A friend takes a while to get the link.
    time.sleep(3)
    begin, seconds = time.monotonic(), None
    home = lab.folder / f"{other}-home"
    lab.serve(other, home / "join.log", programs / "mesh-node", "--home", home, "join", link)
    while seconds is None and time.monotonic() - begin < PATIENCE:
        if lab.output(other, *natlab.ask(4, "-m", "2")):
            seconds = time.monotonic() - begin
        time.sleep(0.05)
    needs_relay = ["you need a relay" in internet.command(it, "doctor") for it in (one, other)]
    for node in nodes:
        node.terminate()
        node.wait()
    return Row(pair, seconds, needs_relay)


def run(lab: Lab, options: argparse.Namespace) -> bool:
    net = lab.space("net")
    lab.bridge(net, "inet", f"{INTERNET}.1/24")
    capture = lab.folder / "capture"
    lab.serve(net, lab.folder / "tcpdump", "tcpdump", "-Uni", "inet", "-w", capture, "udp or tcp")
    internet = Internet(lab, net, options.programs, start_servers(lab, net, options.packages))
    lines = [
        "| router of the owner | of the friend | first answer | `doctor` |",
        "|---|---|---|---|",
    ]
    print(*lines, sep="\n")
    is_right = True
    for number, pair in enumerate(PAIRS, 1):
        if options.only in " - ".join(pair):
            row = try_pair(internet, number, pair)
            is_right &= row.is_right()
            lines.append(str(row))
            print(row, "" if row.is_right() else "<- wrong", flush=True)
    unnamed = natlab.strays(capture, lab.addresses | {MDNS})
    print(f"\npackets to addresses that nobody named: {', '.join(unnamed) or 'none'}")
    if options.write:
        natlab.write(options.write, "\n".join(lines))
    return is_right and not unnamed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder of the built programs")
    parser.add_argument("packages", type=Path, help="the folder with the packages of tools/nostr")
    parser.add_argument("--write", type=Path, help="a page whose table it replaces")
    parser.add_argument("--only", default="", help="pairs whose names contain this text")
    options = parser.parse_args()
    if why := natlab.permitted() or (not shutil.which("turnserver") and "install coturn"):
        sys.exit(f"natlab: {why}")
    lab = Lab(Path(tempfile.mkdtemp(prefix="natlab-")))
    try:
        sys.exit(0 if run(lab, options) else 1)
    finally:
        lab.close()
        if os.environ.get("NATLAB_KEEP"):
            print(f"kept: {lab.folder}", file=sys.stderr)
        else:
            shutil.rmtree(lab.folder)


if __name__ == "__main__":
    main()
