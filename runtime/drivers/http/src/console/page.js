// What this node does, read from its management API. What other nodes and models name themselves is
// only ever shown as text.

const found = (id) => document.getElementById(id);
// A peer that dies is shown within three seconds, of which the node takes most.
const EVERY_MS = 250;
const REQUESTS_MAX = 100;
const STEPS_MAX = 64;
// Connections between other nodes change seldom.
const MESH_EVERY_MS = 1000;
// Shorter answers come in one piece, and tell nothing of a peer's speed.
const TIMED_TOKENS_MIN = 16;
const SVG = "http://www.w3.org/2000/svg";

let timer = null;
let after = 0;
let boot = null;
let last = null;
let missed = 0;
let mesh = { at: -Infinity, nodes: [] };
const requests = new Map();

// What the node says, in place of an answer.
class Refusal extends Error {}

function make(name, { text, ...attributes } = {}, children = []) {
  const isDrawn = ["circle", "g", "line", "path", "rect", "svg", "text"].includes(name);
  const element = isDrawn ? document.createElementNS(SVG, name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (value !== "" && value != null) element.setAttribute(key, value);
  }
  if (text != null) element.textContent = text;
  element.append(...children);
  return element;
}

const begin = (id) => (id ?? "").slice(0, 10);
let names = {};
const short = (node) => names[node] ?? begin(node);
const micros = (us) => (us < 1000 ? `${us} µs` : span(us / 1000));
const span = (ms) => (ms < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`);

// Asks the node, or sends it something.
async function call(path, sent) {
  const key = sessionStorage.getItem("key") ?? localStorage.getItem("login") ?? "";
  const headers = /^[ -~]+$/.test(key) ? { Authorization: `Bearer ${key}` } : {};
  const options = { headers, signal: AbortSignal.timeout(sent ? 20_000 : 5_000) };
  if (sent) {
    headers["Content-Type"] = "application/json";
    Object.assign(options, { method: "POST", body: JSON.stringify(sent) });
  }
  let response;
  let body;
  try {
    response = await fetch(path, options);
    body = await response.json();
  } catch {
    const silence = new Refusal("this node does not answer: is it still running?");
    throw Object.assign(silence, { isSilence: true });
  }
  const code = body.error?.code;
  if (code === "login_required") throw Object.assign(new Refusal(body.error.message), { code });
  if (response.status === 401) {
    const given = prompt("This node wants its API key:");
    if (!given) {
      const text = "this node wants its API key: load this page again to enter it";
      throw Object.assign(new Refusal(text), { isFinal: true });
    }
    sessionStorage.setItem("key", given.trim());
    return call(path, sent);
  }
  if (!response.ok) throw new Refusal(body.error?.message ?? `it answers with ${response.status}`);
  return body;
}

// Text that stays the same is not read aloud again.
function say(id, text, kind = "") {
  const element = found(id);
  if (element.textContent !== text) element.textContent = text;
  element.className = kind;
}

// Rows, and cells within them, are replaced only where they differ: what is selected, or about to be
// clicked, stays.
function fill(parent, children) {
  const [old, own] = [[...parent.children], children];
  own.forEach((child, at) => {
    if (!old[at]) parent.append(child);
    else if (old[at].isEqualNode(child)) return;
    else if (child.matches("tr, .device")) fill(old[at], [...child.children]);
    else old[at].replaceWith(child);
  });
  old.slice(own.length).forEach((child) => child.remove());
}

const row = (cells) =>
  make("tr", {}, cells.map((cell) => {
    if (cell instanceof Element) return make("td", {}, [cell]);
    return make("td", typeof cell === "object" ? cell : { text: cell });
  }));

// What the node was asked to do and has not done.
const running = new Set();

// A button: what it sends, and what its user confirms first.
function button(text, action, question) {
  const sent = JSON.stringify(action);
  const disabled = running.has(sent) ? "disabled" : "";
  const attributes = { type: "button", disabled, "data-sent": sent, "data-question": question };
  return make("button", { text, ...attributes });
}

document.addEventListener("click", async ({ target }) => {
  const { sent, question } = target.dataset;
  if (!sent || !confirm(question)) return;
  running.add(sent);
  target.disabled = true;
  try {
    await call("api/actions", JSON.parse(sent));
  } catch (error) {
    // A restart of the gateway ends this page's connection too; the page says so until it is back.
    if (!error.isSilence) alert(error.message);
  }
  running.delete(sent);
});

// How well a peer is reached: the state in words, and the class of its colour.
function reach(peer) {
  if (peer.phase !== "active") return [peer.phase, "slow"];
  if (!peer.fresh) return ["silent", "fault"];
  if (peer.accepting === "busy" && peer.models.length) return ["busy", "slow"];
  return ["active", peer.path === "direct" ? "" : "slow"];
}

const trip = ({ path, rtt_us }) => (path === "none" ? "" : span(rtt_us / 1000));

// Tokens a second of the answers that a peer made lately, from their first text on.
function speed(node) {
  let [tokens, ms] = [0, 0];
  for (const steps of [...requests.values()].slice(-20)) {
    const sent = steps.filter((step) => step.step === "sent");
    const [text, end] = [steps.find((step) => step.step === "first text"), steps.at(-1)];
    if (sent.length !== 1 || sent[0].node !== node || !text || end.step !== "finished") continue;
    const made = Number.parseInt(end.text, 10);
    if (made < TIMED_TOKENS_MIN) continue;
    tokens += made;
    ms += end.at_ms - text.at_ms;
  }
  return ms ? Math.round((1000 * tokens) / ms) : "";
}

// The connections between these nodes, each once, though both ends may show it.
function linksAmong(nodes) {
  const links = new Map();
  for (const { node, peers } of mesh.nodes) {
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

const size = (bytes) =>
  bytes < 1e6 ? `${Math.round(bytes / 1e3)} kB` : `${(bytes / 1e6).toFixed(bytes < 1e7 ? 1 : 0)} MB`;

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
    ...away.map((peer) => [peer.node, "not reached", "fault"]),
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
    make("text", { y: 28, text: `${short(node)} (this node)` }),
  ]);
  fill(found("mesh"), [...between, ...drawn, own]);
  const rows = peers.map((peer) => {
    const [state, kind] = reach(peer);
    return row([
      { text: short(peer.node), title: peer.node, class: "id" },
      { text: state, class: kind },
      { text: peer.path, title: peer.why_relayed },
      trip(peer),
      peer.streams,
      traffic(peer, activity),
      speed(peer.node),
      peer.models.join(", "),
      button("Disconnect", { disconnect: { network: peer.network, node: peer.node } },
        `End the session with ${short(peer.node)}? The two nodes may connect again.`),
    ]);
  });
  const unreached = away.map(({ node, why }) =>
    row([{ text: short(node), title: node, class: "id" }, { text: "not reached", class: "fault" },
      "none", "", "", "", "", why, ""]));
  fill(found("peers").tBodies[0], [...rows, ...unreached]);
}

function showDevices({ devices }, { actors }) {
  const all = devices.map((device) => {
    const files = device.files.map(({ model, state, text }) => {
      const isHere = !["failed", "unloaded"].includes(state);
      const act = button(isHere ? "Unload" : "Load", { load: { model, loaded: !isHere } },
        `${isHere ? "Unload" : "Load"} ${model}? Other models of the device are read again.`);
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
    const note = why ? [make("p", { text: why, class: device.ready ? "" : "fault" })] : [];
    return make("div", { class: "device" }, [state, ...note, ...files]);
  });
  const none = make("p", { text: "This node serves no model of its own." });
  fill(found("devices"), all.length ? all : [none]);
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

// The nodes that computed an answer, one after another: a line for each, below its share of the time.
function hops(steps, took) {
  const begin = steps[0].at_ms;
  const taken = steps.filter(({ step }) => ["sent", "resumed", "computed here"].includes(step));
  return taken.map(({ step, node, at_ms }, at) => {
    const [x, end] = [at_ms - begin, (taken[at + 1]?.at_ms ?? begin + took) - begin];
    const bar = make("rect", { class: "text", x: (1000 * x) / (took || 1),
      width: Math.max(2, (1000 * (end - x)) / (took || 1)), height: 10 });
    return make("div", { class: "hop" }, [
      make("span", { class: "id", text: step === "computed here" ? "this node" : short(node) }),
      make("svg", { viewBox: "0 0 1000 10", preserveAspectRatio: "none", "aria-hidden": true }, [bar]),
      make("span", { text: `${span(x)} to ${span(end)}` }),
    ]);
  });
}

function showRequests() {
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
    const via = steps.filter(({ step }) => ["sent", "resumed", "computed here"].includes(step));
    const providers = via.map(({ step, node }) => (step === "computed here" ? "here" : short(node)));
    const summary = make("summary", { "data-key": key }, [
      make("span", { class: "id", text: steps[0].request }),
      make("span", { text: [name, ...providers].filter(Boolean).join(" → ") }),
      make("svg", { viewBox: "0 0 1000 10", preserveAspectRatio: "none", "aria-hidden": true }, rects),
      make("span", { text: `${end.is_last ? end.step : "running"}, ${span(took)}`,
        class: end.step === "failed" ? "fault" : "" }),
    ]);
    const lines = steps.map(({ at_ms, step, node, text, others }) => {
      const by = node ? ` ${short(node)}` : "";
      const line = `${span(at_ms - steps[0].at_ms)}: ${step}${by}${text && ` (${text})`}`;
      const not = others.map((other) => make("li", { text: `not ${short(other.node)}: ${other.why}` }));
      return make("li", { text: line }, not.length ? [make("ul", {}, not)] : []);
    });
    return [key, make("details", {}, [summary, ...hops(steps, took), make("ol", {}, lines)])];
  });
  // One that somebody has opened stays open, also where others come before it.
  const own = found("requests");
  const keys = (query) => [...own.querySelectorAll(query)].map(({ dataset }) => dataset.key);
  const [open, [focused]] = [new Set(keys("details[open] summary")), keys("summary:focus")];
  for (const [key, details] of all) details.open = open.has(key);
  const none = make("p", { text: "No request since this node began, or none that it remembers." });
  fill(own, all.length ? all.map(([, details]) => details) : [none]);
  const summaries = [...own.querySelectorAll("summary")];
  summaries.find(({ dataset }) => dataset.key === focused)?.focus({ preventScroll: true });
}

// The figures that an actor shows of itself, as the hint of a cell.
const facts = (work) =>
  Object.entries(work?.facts ?? {}).map(([name, value]) => `${name}: ${value}`).join("\n");

function showActors({ actors }, activity, seconds) {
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
    const earlier = work?.failure && `${new Date(work.failed_at_ms).toLocaleString()}: ${work.failure}`;
    rows.push(row([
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
      work ? button("Restart", { restart: { actor: address } },
        `Restart ${address}? ${work.restart_costs}`) : "",
    ]));
  }
  fill(found("actors").tBodies[0], rows);
  return works;
}

function remember(activity) {
  for (const step of activity.requests) {
    // Requests of other nodes have ids of their own.
    const key = `${step.origin ?? ""}/${step.request}`;
    requests.set(key, [...(requests.get(key) ?? []), step].slice(-STEPS_MAX));
  }
  if (after) missed += activity.missed;
  for (const key of [...requests.keys()].slice(0, -REQUESTS_MAX)) requests.delete(key);
  after = activity.next;
}

async function refresh() {
  timer = null;
  try {
    const status = await call("api/status");
    names = status.names;
    if (status.boot !== boot) {
      [after, boot, last, missed] = [0, status.boot, null, 0];
      requests.clear();
    }
    const activity = await call(`api/activity?after=${after}`);
    const now = performance.now();
    if (now - mesh.at >= MESH_EVERY_MS) mesh = { at: now, ...(await call("api/mesh")) };
    found("parts").hidden = false;
    remember(activity);
    const lost = missed ? `, ${missed} steps of requests came too fast for this page` : "";
    say("node", `${short(status.node)}, version ${status.version}${lost}`);
    say("state", status.ready ? "ready" : `not ready: ${status.why_not}`, status.ready ? "" : "fault");
    const at = performance.now();
    showMesh(status, activity);
    showDevices(status, activity);
    showRequests();
    last = { at, works: showActors(status, activity, last && (at - last.at) / 1000) };
  } catch (error) {
    if (error.code === "login_required") {
      // A login in another tab loads this page again.
      found("parts").hidden = true;
      found("login").hidden = false;
      return say("state", "not logged in");
    }
    say("state", error.message, "fault");
    if (!(error instanceof Refusal)) console.error(error);
    if (error.isFinal) return;
  }
  timer = setTimeout(refresh, EVERY_MS);
}

// Browsers slow down what nobody sees. A page that is seen again shows the present.
document.addEventListener("visibilitychange", () => {
  if (document.hidden || timer === null) return;
  clearTimeout(timer);
  refresh();
});

// A page that is open already is logged in as well, by a link or in another tab.
addEventListener("hashchange", () => location.reload());
addEventListener("storage", ({ key }) => key === "login" && location.reload());

// A link of `mesh-node console --open` logs this browser in, once. It does not stay in the address.
if (location.hash.length > 1) {
  const link = location.hash.slice(1);
  history.replaceState(null, "", location.pathname);
  try {
    localStorage.setItem("login", (await call("api/login", { link })).key);
  } catch (error) {
    alert(error.message);
  }
}
refresh();
