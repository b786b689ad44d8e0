#!/usr/bin/env python3
"""Two homes and a relay in network namespaces: which pairs of routers let their nodes meet.

For each pair of NAT routers, a node behind one joins by the ticket of a node behind the other. The
table says how long the first answer took, whether the path is direct in the end, and what the
simulator says of the same pair. Nothing leaves the namespaces.
"""

import argparse
import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time

# Routers, with their names in the simulator: the first box stands before the node.
KINDS = {
    "none": [],
    "endpoint-independent": ["full_cone"],
    "address-dependent filter": ["restricted"],
    "port-dependent filter": ["port_restricted"],
    "symmetric": ["symmetric"],
    "carrier's NAT before it": ["port_restricted", "port_restricted"],
    "no UDP out": ["udp_blocked"],
}
# Routers that forward a port when a node asks for it. What follows the plus is the protocol.
FORWARDING = {
    "symmetric, forwards by PCP": ["symmetric+pcp"],
    "symmetric, forwards by UPnP": ["symmetric+upnp"],
}
# Where nodes listen: the same port at each, as many users choose it.
PORT = 7337
# What stands for the internet: a test network of amateur radio, which is routed nowhere. Routers
# forward no port where their own address is one of documentation or of a private network.
INTERNET = "44.128.113"
RELAY = f"{INTERNET}.10"
# A path that is relayed for so long stays so: iroh looks for a direct one at once, and again later.
SETTLE = 12.0
PATIENCE = 40.0
# Of an answer during which something happens to a node: half a minute at 20 a second.
TOKENS = 600
# What a change may cost a running answer.
PAUSE_MAX = 5.0
# Longer than a silent peer is waited for.
SLEEP = 15.0
# Longer than a silent path is used.
SILENCE = 6.0
# How long the only relay is away, and how soon after its return its members answer each other.
RELAY_AWAY = 120.0
RETURN_MAX = 10.0
# Requests after the loss of a relay, one a second, and how many of them may come to nothing while
# nodes find each other.
ASKED = 40
ASKED_IN_VAIN_MAX = 5


class Lab:
    """Namespaces of one run, joined by a bridge that stands for the internet."""

    def __init__(self, folder):
        self.folder = folder
        self.prefix = f"nl{os.getpid() % 10000}"
        self.names = []
        self.processes = []
        self.addresses = set()
        self.vpn = None

    def run(self, text):
        """Runs commands of `ip`, one a line."""
        for line in filter(None, map(str.strip, text.splitlines())):
            subprocess.run(["ip", *line.split()], check=True, capture_output=True, text=True)

    def space(self, name):
        """A namespace with its loopback."""
        full = f"{self.prefix}-{name}"
        self.run(f"netns add {full}\n-n {full} link set lo up")
        self.names.append(full)
        # IPv6 would be a way around every router here.
        self.inside(full, "sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1").wait()
        return full

    def inside(self, space, *command, **options):
        """Starts a command in a namespace."""
        return subprocess.Popen(["ip", "netns", "exec", space, *map(str, command)], **options)

    def output(self, space, *command):
        """What a command prints; nothing where it fails."""
        done = self.inside(space, *command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        text = done.communicate()[0].decode()
        return text if done.returncode == 0 else ""

    def join(self, one, address, other, bridge):
        """A cable from a namespace to the bridge of another."""
        self.addresses.add(address.split("/")[0])
        name = f"v{len(self.processes)}{abs(hash((one, address))) % 10**8}"[:14]
        self.run(
            f"""link add {name} netns {one} type veth peer name {name} netns {other}
            -n {other} link set {name} master {bridge} up
            -n {one} addr add {address} dev {name}
            -n {one} link set {name} up"""
        )
        return name

    def bridge(self, space, name, address):
        """A switch in a namespace, which is reachable there itself."""
        self.addresses.add(address.split("/")[0])
        self.run(
            f"""-n {space} link add {name} type bridge
            -n {space} addr add {address} dev {name}
            -n {space} link set {name} up"""
        )

    def start_vpn_server(self, net):
        """A computer on the internet through which others go out."""
        self.vpn = self.space("vpn")
        wan = self.join(self.vpn, f"{INTERNET}.11/24", net, "inet")
        self.bridge(self.vpn, "tun", "10.99.0.1/16")
        self.run(f"-n {self.vpn} route add default via {INTERNET}.1")
        # As every VPN it carries no packets from addresses that it did not give out.
        strict = ["net.ipv4.ip_forward=1", "net.ipv4.conf.all.rp_filter=1"]
        self.inside(self.vpn, "sysctl", "-qw", *strict).wait()
        table = rules("port_restricted", wan, "tun", "")
        subprocess.run(
            ["ip", "netns", "exec", self.vpn, "nft", "-f", "-"], input=table, text=True, check=True
        )

    def serve(self, space, log, *command):
        """Starts a process that runs until the lab closes."""
        with open(log, "ab") as to:
            process = self.inside(space, *command, stdout=subprocess.PIPE, stderr=to, text=True)
        self.processes.append(process)
        return process

    def close(self):
        """Ends all processes and takes the namespaces away."""
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            try:
                process.wait(15)
            except subprocess.TimeoutExpired:
                process.kill()
        for name in self.names:
            subprocess.run(["ip", "netns", "del", name], check=False)


def rules(kind, wan, lan, node):
    """What a router does, for nftables."""
    kind, _, forwards = kind.partition("+")
    port = f"udp dport {PORT}"
    masquerade = "masquerade fully-random" if kind == "symmetric" else "masquerade"
    before, note, let_in = "", "", ""
    if kind == "full_cone":
        before = f"iifname {wan} {port} dnat to {node}"
    if kind == "restricted":
        before = f"iifname {wan} {port} ip saddr @asked dnat to {node}"
        note = f"oifname {wan} udp sport {PORT} update @asked {{ ip daddr timeout 60s }}"
    if before or forwards:
        let_in = f"iifname {wan} ct status dnat accept"
    if kind == "udp_blocked":
        note = f"oifname {wan} meta l4proto udp drop"
    return f"""
    table ip lab {{
      set asked {{ type ipv4_addr; flags dynamic, timeout; }}
      chain before {{ type nat hook prerouting priority dstnat; {before}
      }}
      chain after {{ type nat hook postrouting priority srcnat; oifname {wan} {masquerade}
      }}
      # As on any home router. A packet that it took for its own would also hold the port that the
      # node behind it sends from.
      chain own {{ type filter hook input priority filter; iifname {wan} ct state new drop
      }}
      chain through {{ type filter hook forward priority filter; policy drop;
        {note}
        iifname {lan} accept
        ct state established,related accept
        {let_in}
      }}
    }}"""


# Where miniupnpd writes its rules.
FORWARDED = """
    table inet filter {
      chain forward { type filter hook forward priority 0; jump miniupnpd; }
      chain prerouting { type nat hook prerouting priority -100; jump prerouting_miniupnpd; }
      chain postrouting { type nat hook postrouting priority 100; jump postrouting_miniupnpd; }
      chain miniupnpd { }
      chain prerouting_miniupnpd { }
      chain postrouting_miniupnpd { }
    }"""


def forward(lab, router, protocol, wan):
    """Has a router forward ports to nodes that ask for it."""
    place = lab.folder / f"{router}.forwards"
    # Tables of one family may be named alike, and chains must be there before a jump to them.
    subprocess.run(
        ["ip", "netns", "exec", router, "nft", "-f", "-"], input=FORWARDED, text=True, check=True
    )
    pcp, upnp = ("yes", "no") if protocol == "pcp" else ("no", "yes")
    place.write_text(
        f"""ext_ifname={wan}
listening_ip=lan
enable_natpmp={pcp}
enable_upnp={upnp}
secure_mode=yes
uuid=00000000-0000-0000-0000-{router[-1]:0>12}
allow 1024-65535 192.168.0.0/16 1024-65535
deny 0-65535 0.0.0.0/0 0-65535
"""
    )
    daemon = ["miniupnpd", "-d", "-f", place, "-P", f"{place}.pid"]
    lab.serve(router, f"{place}.log", *daemon)


def home(lab, net, number, boxes):
    """A node's namespace behind these boxes, the first one before the node."""
    node = lab.space(f"n{number}")
    outer, bridge, address = net, "inet", f"{INTERNET}.{20 + number}/24"
    gateway = f"{INTERNET}.1"
    for depth, kind in reversed(list(enumerate(boxes))):
        router = lab.space(f"r{number}x{depth}")
        subnet = f"192.168.{number}" if depth == 0 else f"100.64.{number}"
        lab.bridge(router, "lan", f"{subnet}.1/24")
        wan = lab.join(router, address, outer, bridge)
        lab.run(f"-n {router} route add default via {gateway}")
        lab.inside(router, "sysctl", "-qw", "net.ipv4.ip_forward=1").wait()
        table = rules(kind, wan, "lan", f"{subnet}.2")
        subprocess.run(
            ["ip", "netns", "exec", router, "nft", "-f", "-"], input=table, text=True, check=True
        )
        if "+" in kind:
            forward(lab, router, kind.partition("+")[2], wan)
        outer, bridge, address, gateway = router, "lan", f"{subnet}.2/24", f"{subnet}.1"
    lab.join(node, address, outer, bridge)
    lab.run(f"-n {node} route add default via {gateway}")
    return node


def neighbour(lab, number, router):
    """Another node behind the router of a home."""
    node = lab.space(f"n{number}b")
    subnet = f"192.168.{number}"
    lab.join(node, f"{subnet}.3/24", router, "lan")
    lab.run(f"-n {node} route add default via {subnet}.1")
    return node


def ask(tokens, *more):
    """The command that asks a node for an answer of so many tokens."""
    body = {
        "model": "scripted",
        "max_tokens": tokens,
        "messages": [{"role": "user", "content": "hi"}],
        "stream": "-N" in more,
    }
    kind = "Content-Type: application/json"
    url = "http://127.0.0.1:9337/v1/chat/completions"
    return ["curl", "-sf", *more, "-H", kind, "-d", json.dumps(body), url]


def path_of(lab, node):
    """How packets reach its one peer."""
    status = lab.output(node, "curl", "-sf", "http://127.0.0.1:3131/api/status")
    peers = json.loads(status)["peers"] if status else []
    return peers[0]["path"] if peers else "none"


def check_router(lab, node, boxes):
    """Fails where a node takes its router for symmetric that is not, or the other way round."""
    expected = None if "udp_blocked" in boxes else any("symmetric" in kind for kind in boxes)
    begin = time.monotonic()
    while True:
        status = lab.output(node, "curl", "-sf", "http://127.0.0.1:3131/api/status")
        seen = json.loads(status)["relay"]["symmetric"]
        if seen == expected:
            return
        assert time.monotonic() - begin < PATIENCE, f"{boxes}: symmetric is {seen}"
        time.sleep(0.5)


def meet(lab, programs, relay, one, other, rate=0, more=()):
    """Seconds to the first answer across, and the path in the end; nothing where there is none.

    The first node is started with `more` flags."""
    places = [lab.folder / name for name in (one, other)]
    for place in places:
        place.mkdir()
    serve = [programs / "mesh-node", "--home"]
    listen = ["serve", "--listen", f"0.0.0.0:{PORT}"]
    model = ["--engine", "scripted", "--model", "scripted", "--scripted-rate", rate]
    first = lab.serve(
        one, places[0] / "log", *serve, places[0], *listen, *model, "--relay", relay, *more
    )
    while "ready" not in first.stdout.readline():
        assert first.poll() is None, (places[0] / "log").read_text()
    ticket = ""
    while not ticket:
        ticket = lab.output(one, *serve, places[0], "ticket", "new").strip()
        time.sleep(0.1)
    # The ticket holds what is known by then: let the address be among it that the relay told.
    time.sleep(2)
    ticket = lab.output(one, *serve, places[0], "ticket", "new").strip()
    lab.serve(other, places[1] / "log", *serve, places[1], *listen, "--join", ticket)
    begin = time.monotonic()
    while not lab.output(other, *ask(4, "-m", "10")):
        if time.monotonic() - begin > PATIENCE:
            return None, "none"
        time.sleep(0.05)
    took = time.monotonic() - begin
    while True:
        path = path_of(lab, other)
        if path == "direct" or time.monotonic() - begin > took + SETTLE:
            return took, path
        time.sleep(0.2)


def gateway_of(lab, node):
    """The way out of a node, and its device."""
    shown = lab.output(node, "ip", "-4", "-j", "route", "show", "default")
    return (json.loads(shown)[0][key] for key in ("gateway", "dev"))


def change_address(lab, node):
    """What a node sees that joins another Wi-Fi: its address is gone, and there is a new one."""
    gateway, device = gateway_of(lab, node)
    net = gateway.rsplit(".", 1)[0]
    lab.addresses.add(f"{net}.99")
    lab.run(f"-n {node} addr flush dev {device}")
    time.sleep(0.5)
    lab.run(
        f"""-n {node} addr add {net}.99/24 dev {device}
        -n {node} route add default via {gateway}"""
    )


def fall_asleep(lab, node):
    """A laptop whose lid is shut for a while: nothing runs, and its network is gone."""
    gateway, device = gateway_of(lab, node)
    running = subprocess.run(
        ["ip", "netns", "pids", node], capture_output=True, text=True, check=True
    ).stdout.split()
    subprocess.run(["kill", "-STOP", *running], check=True)
    lab.run(f"-n {node} link set {device} down")
    time.sleep(SLEEP)
    lab.run(
        f"""-n {node} link set {device} up
        -n {node} route add default via {gateway}"""
    )
    subprocess.run(["kill", "-CONT", *running], check=True)


def start_vpn(lab, node):
    """From now on all that leaves the node goes another way, under another address."""
    number = re.sub(r"\D", "", node.rsplit("-", 1)[1])
    # A real VPN asks nobody for a hardware address; with the old address in it, as by default, that
    # question would have no answer for seconds.
    lab.inside(node, "sysctl", "-qw", "net.ipv4.conf.all.arp_announce=2").wait()
    lab.join(node, f"10.99.{number}.2/16", lab.vpn, "tun")
    lab.run(f"-n {node} route replace default via 10.99.0.1")


def close_path(lab, node):
    """A firewall that lets packets of one's own relay through from now on, and no others."""
    router = f"{lab.prefix}-r{re.sub(r'[^0-9]', '', node.rsplit('-n', 1)[1])}x0"
    rule = f"insert rule ip lab through meta l4proto udp ip daddr != {RELAY} ip saddr != {RELAY}"
    lab.inside(router, "nft", *rule.split(), "drop").wait()


def silence_path(lab, node):
    """A direct path that carries nothing for a while, as where Wi-Fi is disturbed."""
    router = f"{lab.prefix}-r{re.sub(r'[^0-9]', '', node.rsplit('-n', 1)[1])}x0"
    rule = f"add rule ip gap forward meta l4proto udp ip daddr != {RELAY} ip saddr != {RELAY} drop"
    hook = "{ type filter hook forward priority -200; }"
    for command in ("add table ip gap", f"add chain ip gap forward {hook}", rule):
        lab.inside(router, "nft", command).wait()
    time.sleep(SILENCE)
    lab.inside(router, "nft", "delete table ip gap").wait()


# What happens to computers during an answer: the path that it has, to whom (0 serves, 1 asks), and
# how long the computer itself is away.
EVENTS = [
    ("the server's address changes", "direct", change_address, [0], 0.0),
    ("the client's address changes", "direct", change_address, [1], 0.0),
    ("both addresses change", "direct", change_address, [0, 1], 0.0),
    ("the server's address changes", "relayed", change_address, [0], 0.0),
    ("the client's address changes", "relayed", change_address, [1], 0.0),
    ("both addresses change", "relayed", change_address, [0, 1], 0.0),
    ("a firewall closes the direct path", "direct", close_path, [1], 0.0),
    ("the direct path is silent for 6 s", "direct", silence_path, [1], 0.0),
    ("the server starts a VPN", "direct", start_vpn, [0], 0.0),
    ("the client starts a VPN", "direct", start_vpn, [1], 0.0),
    ("the server starts a VPN", "relayed", start_vpn, [0], 0.0),
    ("the client starts a VPN", "relayed", start_vpn, [1], 0.0),
    ("the client wakes up", "direct", fall_asleep, [1], SLEEP),
]


def disturb(lab, net, programs, relay, number, event):
    """The longest pause of a running answer while something happens, and the path behind it."""
    what, path, happens, to, away = event
    kind = {"direct": "port-dependent filter", "relayed": "symmetric"}[path]
    nodes = [home(lab, net, 2 * number + at, KINDS[kind]) for at in (0, 1)]
    took, before = meet(lab, programs, relay, *nodes, rate=20)
    assert took is not None and before == path, f"{kind}: {before}"
    answer = lab.inside(nodes[1], *ask(TOKENS, "-N", "-m", "90"), stdout=subprocess.PIPE)
    pieces, longest, last, is_whole = 0, 0.0, time.monotonic(), False
    for line in answer.stdout:
        is_whole = is_whole or b'"finish_reason":"length"' in line
        if b'"content"' not in line:
            continue
        now = time.monotonic()
        pieces, longest, last = pieces + 1, max(longest, now - last), now
        if pieces == TOKENS // 10:
            for at in to:
                threading.Thread(target=happens, args=(lab, nodes[at])).start()
    return what, path, longest - away if is_whole else None, path_of(lab, nodes[1])


def start(lab, programs, node, name, *flags):
    """Starts a node in a home of this name, and waits until it is ready."""
    place = lab.folder / f"{node}-{name}"
    place.mkdir(exist_ok=True)
    serve = [programs / "mesh-node", "--home", place, "serve", "--listen", f"0.0.0.0:{PORT}"]
    process = lab.serve(node, place / "log", *serve, *flags)
    while "ready" not in process.stdout.readline():
        assert process.poll() is None, (place / "log").read_text()
    return process


def lose_spare(lab, net, programs, relay, number, is_replaced):
    """Answers across the healthy one of two relays, of all that were asked for after a restart.

    The other relay is gone or replaced, and some members are gone, whom both nodes look for."""
    place = lab.space(f"spare{number}")
    lab.join(place, f"{INTERNET}.{number - 78}/24", net, "inet")
    lab.run(f"-n {place} route add default via {INTERNET}.1")
    command = [programs / "mesh-relay", "serve", "--home", lab.folder / place]
    spare = lab.serve(place, lab.folder / f"{place}.log", *command)
    model = ["--engine", "scripted", "--model", "scripted", "--scripted-rate", "0"]
    relays = ["--relay", relay, "--relay", spare.stdout.readline().strip()]
    one, other = (home(lab, net, 2 * number + at, KINDS["symmetric"]) for at in (0, 1))
    owner = start(lab, programs, one, "owner", *model, *relays)
    time.sleep(2)
    made = [programs / "mesh-node", "--home", lab.folder / f"{one}-owner", "ticket", "new"]
    ticket = lab.output(one, *made)
    for guest in range(3):
        away = start(lab, programs, other, f"guest{guest}", "--join", ticket.strip())
        while not lab.output(other, *ask(1, "-m", "5")):
            time.sleep(0.2)
        away.terminate()
        away.wait()
    member = start(lab, programs, other, "member", "--join", ticket.strip())
    while not lab.output(other, *ask(1, "-m", "5")):
        time.sleep(0.2)
    for process in (owner, member, spare):
        process.terminate()
        process.wait()
    if is_replaced:
        # Its address is that of another relay now, which has a key of its own.
        command[-1] = lab.folder / f"{place}-replaced"
        lab.serve(place, lab.folder / f"{place}.log", *command)
    start(lab, programs, one, "owner", *model, *relays)
    start(lab, programs, other, "member")
    answers = 0
    for _ in range(ASKED):
        time.sleep(1)
        answers += bool(lab.output(other, *ask(2, "-m", "2")))
    return answers


def return_relay(lab, net, programs, number):
    """Seconds from the return of the only relay to the next answer through it, and to the next one
    for a neighbour of the server, which keeps its direct connection while the relay is away."""
    place = lab.space(f"back{number}")
    lab.join(place, f"{INTERNET}.{number - 78}/24", net, "inet")
    lab.run(f"-n {place} route add default via {INTERNET}.1")
    command = [programs / "mesh-relay", "serve", "--home", lab.folder / place]
    relay = lab.serve(place, lab.folder / f"{place}.log", *command)
    address = relay.stdout.readline().strip()
    nodes = [home(lab, net, 2 * number + at, KINDS["symmetric"]) for at in (0, 1)]
    took, path = meet(lab, programs, address, *nodes)
    assert took is not None and path == "relayed", path
    beside = neighbour(lab, 2 * number, f"{lab.prefix}-r{2 * number}x0")
    made = [programs / "mesh-node", "--home", lab.folder / nodes[0], "ticket", "new"]
    start(lab, programs, beside, "beside", "--join", lab.output(nodes[0], *made).strip())
    while not lab.output(beside, *ask(1, "-m", "5")):
        time.sleep(0.2)
    relay.terminate()
    relay.wait()
    time.sleep(RELAY_AWAY)
    assert lab.output(beside, *ask(1, "-m", "5")), "the neighbour needs no relay"
    relay = lab.serve(place, lab.folder / f"{place}.log", *command)
    relay.stdout.readline()
    begin = time.monotonic()
    for node in (nodes[1], beside):
        while not lab.output(node, *ask(1, "-m", "2")):
            if time.monotonic() - begin > PATIENCE:
                return None
            time.sleep(0.1)
    return time.monotonic() - begin


def simulated(programs, one, other):
    """What the simulator says of a pair: the path that every seed of it comes to."""
    boxes = [(1, kind) for kind in one] + [(2, kind) for kind in other]
    # To others a port that is forwarded is one that lets everybody in.
    boxes = [(node, "full_cone" if "+" in kind else kind) for node, kind in boxes]
    nat = ", ".join(f'{{ before = [{node}], is = "{kind}" }}' for node, kind in boxes)
    for path in ("direct", "relayed"):
        text = f"""guards = "a pair of the lab"
seeds = "0..4"
lasts = "12s"
[mesh]
nodes = 3
engines = [2]
reflection = true
relay = "20ms"
nat = [{nat}]
[[expect]]
at = "8s"
always = true
that = {{ path = {{ from = 1, to = 2, is = "{path}" }} }}
"""
        with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
            file.write(text)
            file.flush()
            run = subprocess.run(
                [programs / "mesh-sim", "scenario", file.name], capture_output=True, check=False
            )
        if run.returncode == 0:
            return path
    return "none"


def pairs():
    """Each two kinds once, two nodes behind one router, and routers that forward ports."""
    names = list(KINDS)
    for at, one in enumerate(names):
        for other in names[at:]:
            yield one, other
    yield "symmetric", "the same router"
    for forwarding in FORWARDING:
        yield forwarding, "symmetric"


def permitted():
    """Whether this system lets us make namespaces and routers."""
    if not all(map(shutil.which, ("ip", "nft", "curl", "tcpdump", "miniupnpd"))):
        return "install iproute2, nftables, curl, tcpdump and miniupnpd-nftables"
    made = subprocess.run(["ip", "netns", "add", "nl-try"], capture_output=True, check=False)
    if made.returncode != 0:
        return "network namespaces are not permitted here: run as root, on a system that has them"
    subprocess.run(["ip", "netns", "del", "nl-try"], check=True)
    return None


def try_pair(lab, net, programs, relay, number, pair):
    """One row of the table."""
    one, other = pair
    # Each home has an address of its own on the internet.
    boxes = (KINDS | FORWARDING)[one]
    first = home(lab, net, 2 * number, boxes)
    if other in KINDS:
        second = home(lab, net, 2 * number + 1, KINDS[other])
        expected = simulated(programs, boxes, KINDS[other])
    else:
        second = neighbour(lab, 2 * number, f"{lab.prefix}-r{2 * number}x0")
        expected = "direct"
    more = ["--port-mapping"] if one in FORWARDING else []
    took, path = meet(lab, programs, relay, first, second, more=more)
    check_router(lab, first, boxes)
    return one, other, took, path, expected


def strays(capture, named):
    """Addresses that packets went to, and that belong to nobody here."""
    text = subprocess.run(
        ["tcpdump", "-nr", capture], capture_output=True, text=True, check=False
    ).stdout
    found = set(re.findall(r"> (\d+\.\d+\.\d+\.\d+)", text))
    assert found, "nothing was captured"
    return sorted(found - named)


def write(path, rows):
    """Puts a table in the place of the one that a page has."""
    lines = path.read_text().splitlines()
    head = rows.splitlines()[0]
    if head not in lines:
        sys.exit(f"natlab: {path} has no such table")
    begin = lines.index(head)
    end = next((n for n in range(begin, len(lines)) if not lines[n].startswith("|")), len(lines))
    lines[begin:end] = rows.splitlines()
    path.write_text("\n".join(lines) + "\n")


def events_table(rows):
    """The pauses, for the docs."""
    lines = ["| during an answer | path before | longest pause | path after |", "|---|---|---|---|"]
    for what, path, longest, after in rows:
        pause = "the answer is lost" if longest is None else f"{longest:.1f} s"
        lines.append(f"| {what} | {path} | {pause} | {after} |")
    return "\n".join(lines)


def table(rows):
    """The table, for the docs."""
    lines = ["| router of one | of the other | first answer | path | simulator |"]
    lines.append("|---|---|---|---|---|")
    for one, other, took, path, expected in rows:
        after = f"{took:.1f} s" if took is not None else "none"
        lines.append(f"| {one} | {other} | {after} | {path} | {expected} |")
    return "\n".join(lines)


def main():
    """Runs all pairs and prints the table."""
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("programs", type=pathlib.Path, help="the folder of the built programs")
    options.add_argument("--jobs", type=int, default=4, help="pairs at once")
    options.add_argument("--write", type=pathlib.Path, help="a page whose table it replaces")
    options.add_argument("--only", help="pairs whose names contain this text")
    options = options.parse_args()
    why = permitted()
    if why:
        sys.exit(f"natlab: {why}")
    folder = pathlib.Path(tempfile.mkdtemp(prefix="natlab-"))
    lab = Lab(folder)
    try:
        net = lab.space("net")
        lab.bridge(net, "inet", f"{INTERNET}.1/24")
        capture = folder / "capture"
        lab.serve(net, folder / "tcpdump", "tcpdump", "-Uni", "inet", "-w", capture, "udp or tcp")
        place = lab.space("relay")
        lab.join(place, f"{RELAY}/24", net, "inet")
        lab.run(f"-n {place} route add default via {INTERNET}.1")
        lab.start_vpn_server(net)
        program = options.programs / "mesh-relay"
        started = lab.serve(
            place, folder / "relay.log", program, "serve", "--home", folder / "relay"
        )
        relay = started.stdout.readline().strip()
        wanted = [pair for pair in pairs() if (options.only or "") in " - ".join(pair)]
        with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
            work = [
                pool.submit(try_pair, lab, net, options.programs, relay, number, pair)
                for number, pair in enumerate(wanted, 1)
            ]
            rows = [one.result() for one in work]
        print(table(rows))
        # One after the other: a busy machine pauses too.
        pauses = [
            disturb(lab, net, options.programs, relay, 60 + number, event)
            for number, event in enumerate(EVENTS)
            if (options.only or "") in event[0]
        ]
        print(f"\n{events_table(pauses)}")
        lost = []
        for number, what in enumerate(("gone", "replaced"), 90):
            if (options.only or "") in f"a spare relay is {what}":
                answers = lose_spare(lab, net, options.programs, relay, number, what == "replaced")
                lost.append(ASKED - answers)
                print(f"\na spare relay is {what}: {answers} answers of {ASKED}")
        is_back_late = False
        if (options.only or "") in "the only relay is away":
            back = return_relay(lab, net, options.programs, 93)
            is_back_late = back is None or back > RETURN_MAX
            after = "no answer" if back is None else f"{back:.1f} s"
            print(f"\nfrom the return of the only relay to an answer: {after}")
        unnamed = strays(capture, lab.addresses)
        print(f"\npackets to addresses that nobody named: {', '.join(unnamed) or 'none'}")
        if options.write:
            write(options.write, table(rows))
            write(options.write, events_table(pauses))
        differ = [row for row in rows if row[3] != row[4]]
        late = [row for row in pauses if row[2] is None or row[2] > PAUSE_MAX]
        is_cut_off = max(lost, default=0) > ASKED_IN_VAIN_MAX
        # A path that works again is used again.
        silent = [row for row in pauses if "silent" in row[0] and row[3] != "direct"]
        is_bad = differ or late or silent or unnamed or is_cut_off or is_back_late
        sys.exit(1 if is_bad else 0)
    finally:
        lab.close()
        if os.environ.get("NATLAB_KEEP"):
            print(f"kept: {folder}", file=sys.stderr)
        else:
            shutil.rmtree(folder)


if __name__ == "__main__":
    main()
