// The view for those who look inside: connections, devices, the ways of requests, and actors.

import { ask } from "./api.js";
import { askFirst, button, make, note, size } from "./dom.js";
import { nameOf as short, node as known, read, slow, speed, takings, task } from "./node.js";

// Connections between other nodes change seldom.
const mesh = slow(1_000, async () => (await read("mesh")).nodes);
export const load = () => mesh.load();

// The work of the actors when it was last shown, and when that was.
let last = null;

const begin = (id) => id.slice(0, 10);
const micros = (us) => (us < 1000 ? `${us} µs` : span(us / 1000));
const span = (ms) => (ms < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`);

const row = (key, cells) =>
  make("tr", { "data-key": key }, cells.map((cell) => {
    if (cell instanceof Element) return make("td", {}, [cell]);
    return make("td", typeof cell === "object" ? cell : { text: cell });
  }));

function table(id, titles, rows) {
  const heads = titles.map((text) => make("th", { text }));
  heads.push(make("th", {}, [make("span", { class: "unseen", text: "Action" })]));
  const parts = [make("thead", {}, [make("tr", {}, heads)]), make("tbody", {}, rows)];
  const label = id[0].toUpperCase() + id.slice(1);
  const whole = make("table", { id, "aria-label": label }, parts);
  return make("div", { class: "wide", tabindex: 0 }, [whole]);
}

// A button: what it sends, and what its user confirms first.
function action(text, of, body, cost) {
  const send = () =>
    (body.load ? task("load", body.load) : ask("api/actions", { body })).catch((error) => {
      // A restart of the gateway ends this page's connection too, which the page says.
      if (error.code !== "silent") throw error;
    });
  return button(text, () => askFirst(`${text} ${of}?`, cost, text, send), { of, class: "small" });
}

// How well a peer is reached: the state in words, and the class of its colour.
function reach(peer) {
  if (peer.phase !== "active") return [peer.phase, "slow"];
  if (!peer.fresh) return ["silent", "fault"];
  if (peer.accepting === "busy" && peer.models.length) return ["busy", "slow"];
  return ["active", peer.path === "direct" ? "" : "slow"];
}

const trip = ({ path, rtt_us }) => (path === "none" ? "" : span(rtt_us / 1000));

// The connections between these nodes, each once, though both ends may show it.
function linksAmong(nodes) {
  const links = new Map();
  for (const { node, peers } of mesh.value ?? []) {
    for (const { node: peer, path } of peers) {
      const ends = [node, peer].sort();
      if (nodes.has(node) && nodes.has(peer)) links.set(ends.join(), [...ends, path]);
    }
  }
  return [...links.values()];
}

// Where a node is drawn in this direction from the middle.
const place = (angle, far = 1) =>
  [230 * far * Math.cos(angle), 105 * far * Math.sin(angle)].map(Math.round);

// What the connection to a peer has carried, both ways.
function traffic({ network, node }, { actors }) {
  const address = `session/${begin(network)}/${begin(node)}`;
  const facts = actors.find((actor) => actor.address === address)?.facts;
  return facts ? size(Number(facts["bytes sent"]) + Number(facts["bytes received"])) : "";
}

function showMesh({ node, networks, peers }, activity) {
  const away = networks.flatMap((network) => network.unreached);
  // One that is met in several networks is drawn once, as it is reached.
  const all = [
    ...away.map((peer) => [peer.node, "unreachable", "fault"]),
    ...peers.map((peer) => [peer.node, `${peer.path} ${trip(peer)}`, reach(peer)[1]]),
  ];
  const others = [...new Map(all.map((one) => [one[0], one])).values()].slice(-24);
  const angles = new Map(others.map(([id], at) => [id, (2 * Math.PI * at) / others.length]));
  const between = linksAmong(angles).map(([from, to, path]) => {
    const [a, b] = [angles.get(from), angles.get(to)];
    // It bends outwards, the shorter way: a straight line may go through this node.
    const middle = (a + b) / 2 + (Math.abs(a - b) > Math.PI ? Math.PI : 0);
    const curve = `M ${place(a)} Q ${place(middle, 1.2)} ${place(b)}`;
    return make("path", { class: path === "relayed" ? "slow" : "", d: curve });
  });
  const drawn = others.map(([id, text, kind]) => {
    const [x, y] = place(angles.get(id));
    return make("g", { class: kind }, [
      make("line", { x1: 0, y1: 0, x2: x, y2: y }),
      make("circle", { cx: x, cy: y, r: 8 }),
      make("text", { x, y: y + 22, text: short(id) }),
      make("text", { x, y: y + 36, text }),
    ]);
  });
  const own = make("g", {}, [
    make("circle", { r: 12 }),
    make("text", { y: 28, text: `${short(node)} (this computer)` }),
  ]);
  const box = { id: "mesh", viewBox: "-300 -150 600 300", "aria-hidden": true };
  const rows = peers.map((peer) => {
    const [state, kind] = reach(peer);
    return row(`${peer.network} ${peer.node}`, [
      { text: short(peer.node), title: peer.node, class: "id" },
      { text: state, class: kind },
      { text: peer.path, title: peer.why_relayed },
      trip(peer),
      peer.streams,
      traffic(peer, activity),
      speed(peer.node),
      peer.models.join(", "),
      action("Disconnect", short(peer.node),
        { disconnect: { network: peer.network, node: peer.node } },
        "The connection is closed. The two computers may reconnect."),
    ]);
  });
  const unreached = away.map(({ node, why }) =>
    row(null, [{ text: short(node), title: node, class: "id" },
      { text: "unreachable", class: "fault" }, "none", "", "", "", "", why, ""]));
  const titles = ["Computer", "State", "Path", "Round trip", "Jobs", "Traffic", "Tokens/s", "Models"];
  const picture = make("svg", box, [...between, ...drawn, own]);
  return [picture, table("peers", titles, [...rows, ...unreached])];
}

function showDevices({ devices }, { actors }) {
  const all = devices.map((device) => {
    const files = device.files.map(({ model, state, text }) => {
      const isHere = !["failed", "unloaded"].includes(state);
      const act = action(isHere ? "Unload" : "Load", model, { load: { model, loaded: !isHere } },
        isHere ? "Its memory is freed." : "It is read into memory.");
      const about = `${model}: ${state === "loaded" ? text : `${state}, ${text}`} `;
      return make("p", { text: about, class: isHere ? "" : "fault" }, [act]);
    });
    const load = `${device.active} of ${device.slots} running, ${device.queued} waiting, ` +
      `${device.finished} finished`;
    const engine = actors.find(({ address }) => address === `engine/${device.device}`);
    const memory = engine?.facts?.memory;
    const meter = make("meter", { max: device.slots || 1, value: device.active,
      "aria-label": `load of device ${device.device}` });
    const state = make("p", { text: `Device ${device.device} ` },
      [meter, ` ${load}${memory ? `, ${memory} of memory` : ""}`]);
    const why = device.why_not ?? (files.length ? null : device.note);
    const said = why ? [make("p", { text: why, class: device.ready ? "" : "fault" })] : [];
    return make("div", { class: "device" }, [state, ...said, ...files]);
  });
  return all.length ? all : [note("This computer has no model of its own.")];
}

// The parts of a request's time: until a provider has it, until the first text, and the rest.
function parts(steps) {
  const begin = steps[0].at_ms;
  const end = steps.at(-1);
  const until = end.is_last ? end.at_ms : Math.max(Date.now(), end.at_ms);
  const first = (...names) => steps.find(({ step }) => names.includes(step))?.at_ms ?? until;
  const taken = first("sent", "computed here", "received from a peer");
  const text = first("first text");
  const bars = [["route", begin, taken], ["wait", taken, text], ["text", text, until]];
  // What it was in when it failed.
  if (end.step === "failed") bars.findLast(([, from, to]) => to > from)?.splice(0, 1, "fault");
  return [until - begin, bars.map(([kind, from, to]) => [kind, from - begin, to - from])];
}

const BAR = { viewBox: "0 0 1000 10", preserveAspectRatio: "none", "aria-hidden": true };

// The nodes that computed an answer: a line for each, below its share of the time.
function hops(steps, took) {
  const begin = steps[0].at_ms;
  const taken = takings(steps);
  return taken.map(({ step, node, at_ms }, at) => {
    const [x, end] = [at_ms - begin, (taken[at + 1]?.at_ms ?? begin + took) - begin];
    const bar = make("rect", { class: "text", x: (1000 * x) / (took || 1),
      width: Math.max(2, (1000 * (end - x)) / (took || 1)), height: 10 });
    return make("div", { class: "hop" }, [
      make("span", { class: "id", text: step === "computed here" ? "this computer" : short(node) }),
      make("svg", BAR, [bar]),
      make("span", { text: `${span(x)} to ${span(end)}` }),
    ]);
  });
}

function showRequests({ requests }) {
  // All bars have one scale.
  const longest = Math.max(1, ...[...requests.values()].map((steps) => parts(steps)[0]));
  const all = [...requests].reverse().map(([key, steps]) => {
    const [took, bars] = parts(steps);
    const rects = bars.map(([kind, x, width]) =>
      make("rect", { class: kind, x: (1000 * x) / longest, width: (1000 * width) / longest,
        height: 10 }));
    const end = steps.at(-1);
    const isOwn = steps[0].step === "received";
    const name = steps[0].origin ? `for ${short(steps[0].origin)}` : isOwn ? steps[0].text : "";
    const via = takings(steps);
    const providers = via.map(({ step, node }) =>
      (step === "computed here" ? "here" : short(node)));
    const summary = make("summary", {}, [
      make("span", { class: "id", text: steps[0].request }),
      make("span", { text: [name, ...providers].filter(Boolean).join(" → ") }),
      make("svg", BAR, rects),
      make("span", { text: `${end.is_last ? end.step : "running"}, ${span(took)}`,
        class: end.step === "failed" ? "fault" : "" }),
    ]);
    const lines = steps.map(({ at_ms, step, node, text, others }) => {
      const by = node ? ` ${short(node)}` : "";
      const line = `${span(at_ms - steps[0].at_ms)}: ${step}${by}${text && ` (${text})`}`;
      const not = others.map(({ node, why }) => make("li", { text: `not ${short(node)}: ${why}` }));
      return make("li", { text: line }, not.length ? [make("ul", {}, not)] : []);
    });
    const inner = [summary, ...hops(steps, took), make("ol", {}, lines)];
    return make("details", { "data-key": key }, inner);
  });
  const colours = [["route", "finding a computer"], ["wait", "waiting for the first text"],
    ["text", "answering"], ["fault", "failed"]];
  const key = colours.flatMap(([kind, text]) => [make("i", { class: kind }), ` ${text} `]);
  const none = note("No recent requests.");
  return [
    make("p", { id: "key", "aria-hidden": true }, key),
    make("div", { id: "requests" }, all.length ? all : [none]),
  ];
}

// The figures that an actor shows of itself, as the hint of a cell.
const facts = (work) =>
  Object.entries(work?.facts ?? {}).map(([name, value]) => `${name}: ${value}`).join("\n");

function showActors({ actors }, activity) {
  const at = performance.now();
  const seconds = last && (at - last.at) / 1000;
  const works = new Map(activity.actors.map((work) => [work.address, work]));
  const rows = [];
  let under = "";
  // A branch's name begins with that of the branch that it hangs on.
  const path = ({ branch, address }) => `${branch} ${address}`;
  const tree = actors.toSorted((a, b) => (path(a) < path(b) ? -1 : 1));
  for (const { address, branch, type, state, starts, why } of tree) {
    if (branch !== under) {
      under = branch;
      const head = make("th", { text: branch, colspan: 8, scope: "rowgroup" });
      rows.push(make("tr", {}, [head]));
    }
    const work = works.get(address);
    const before = last?.works.get(address);
    const handled = work && before && seconds ? (work.handled - before.handled) / seconds : null;
    const earlier =
      work?.failure && `${new Date(work.failed_at_ms).toLocaleString()}: ${work.failure}`;
    rows.push(row(address, [
      { text: address, class: "id" },
      type,
      {
        text: why ? `${state}: ${why}` : [state, work?.phase].filter(Boolean).join(", "),
        title: facts(work),
        class: state === "running" ? "" : "fault",
      },
      { text: [starts > 1 && starts - 1, earlier].filter(Boolean).join(", "),
        class: earlier ? "slow note" : "slow" },
      work?.waiting,
      handled == null ? "" : Math.max(0, handled).toFixed(1),
      work?.slowest_us ? micros(work.slowest_us) : "",
      work ? action("Restart", address, { restart: { actor: address } }, work.restart_costs) : "",
    ]));
  }
  last = { at, works };
  const titles = ["Actor", "Type", "State", "Restarts", "Waiting", "Messages/s", "Slowest step"];
  return [table("actors", titles, rows)];
}

export function show() {
  const { status, activity, missed } = known;
  const section = (text, parts) => make("section", {}, [make("h2", { text }), ...parts]);
  const lost = missed ? `. The page missed ${missed} request steps because they came too fast` : "";
  return [
    make("h1", { text: "Inside" }),
    note(`This computer’s id begins with ${begin(status.node)}. Version ${status.version}${lost}`),
    section("Connections", showMesh(status, activity)),
    section("Devices", showDevices(status, activity)),
    section("Requests", showRequests(known)),
    section("Actors", showActors(status, activity)),
  ];
}
