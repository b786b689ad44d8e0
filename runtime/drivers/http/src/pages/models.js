// The view of the models: those of the network, those on this disk, and those to get.

import { ask } from "./api.js";
import * as dom from "./dom.js";
import { nameOf, node, question, read, slow, task } from "./node.js";
import * as together from "./together.js";

const { actions, button, head, make, note, sentence, size, table } = dom;

let downloads = [];
// It reads the head of every model's file.
const fit = slow(60_000, () => question("fit"));

export async function load() {
  [{ downloads }] = await Promise.all([read("downloads"), together.load(true)]);
  const loading = fit.load(downloads.filter(({ state }) => state === "done").length);
  // The rest of the view does not wait for a slow disk.
  await Promise.race([loading, new Promise((resolve) => setTimeout(resolve, 300))]);
}

const get = (model, forget = false) => ask("api/downloads", { body: { model, forget } });

function getByName() {
  const hint = "As on huggingface.co, such as unsloth/Qwen3.5-4B-GGUF, or the address of its page.";
  const name = dom.field("Model", "model", { required: true, hint });
  dom.dialog("Get a model", [name], { action: "Get", submit: ({ model }) => get(model) });
}

function download({ asked, state, progress, model, why, too_large: large }) {
  const { done, bytes, seconds_left: left, warning } = progress ?? {};
  const rest = left < 90 ? `${Math.round(left)} s` : `${Math.round(left / 60)} min`;
  const texts = {
    running: bytes ? `${size(done)} of ${size(bytes)}${left ? `, ${rest} left` : ""}` : "Asking…",
    done: `${model} is on this computer.`,
    failed: why && sentence(why),
  };
  const bar = make("progress", { max: bytes, value: done, "aria-label": asked });
  const [runs, hasFailed] = [state === "running", state === "failed"];
  return make("div", { class: "hint download", "data-key": asked }, [
    make("strong", { text: asked }),
    runs && bar,
    make("span", { text: texts[state], class: hasFailed && "fault", role: !runs && "status" }),
    warning && make("span", { text: warning, role: "status" }),
    actions(
      state === "done" && make("a", { href: "#/chat", text: "Chat" }),
      large && together.offer(large.repository, large.bytes, () => get(asked)),
      hasFailed && button("Try again", () => get(asked)),
      button(runs ? "Stop" : "Dismiss", () => get(asked, true), { of: asked }),
    ),
  ]);
}

function fitInWords({ context, on_gpu }) {
  if (!context) return "Too large for the free memory";
  return `Fits the ${on_gpu ? "GPU" : "memory"}, with ${context.toLocaleString()} tokens`;
}

const STATES = { loaded: "Loaded", loading: "Loading", failed: "Failed", unloaded: "Not loaded" };
const COLOURS = { loaded: "good", loading: "slow", failed: "fault", unloaded: "quiet" };

function ownRow(name, kept, { state = "unloaded", text } = {}) {
  const loaded = ["failed", "unloaded"].includes(state);
  const cost = `Its file of ${size(kept?.bytes)} is deleted from this computer.`;
  const deleting = () =>
    dom.askFirst(`Delete ${name}?`, cost, "Delete", () => task("delete", { model: name }));
  const isTooLarge = kept?.can_split && !kept.context && state !== "loaded";
  return [
    name,
    make("span", { text: name }, [kept && make("small", { text: size(kept.bytes) })]),
    make("span", { text: STATES[state], class: `dot ${COLOURS[state]}` }),
    // The node's own words say with whom a model that is too large would run.
    make("span", { text: kept && state === "unloaded" ? fitInWords(kept) : "" }, [make("small", { text })]),
    actions(
      together.offer(name, isTooLarge ? kept.bytes : Infinity),
      button(loaded ? "Load" : "Unload", () => task("load", { model: name, loaded }), { of: name }),
      kept?.from === "mesh-node" && button("Delete", deleting, { of: name }),
    ),
  ];
}

function here() {
  const byName = (all, name) => new Map(all.map((it) => [it[name], it]));
  const files = byName(node.status.devices.flatMap((device) => device.files), "model");
  const kept = byName(fit.value?.models ?? [], "name");
  const names = [...new Set([...files.keys(), ...kept.keys()])].toSorted();
  return names.map((name) => ownRow(name, kept.get(name), files.get(name)));
}

function elsewhere(own) {
  const all = new Map();
  for (const { node: id, models } of node.status.peers) {
    for (const name of models) all.set(name, (all.get(name) ?? new Set()).add(nameOf(id)));
  }
  return [...all].toSorted().map(([name, computers]) => {
    const isHere = own.some(([key]) => key === name);
    const copy = !isHere && button("Copy here", () => get(name), { of: name });
    return [name, name, [...computers].join(", "), actions(copy)];
  });
}

function advised({ name, repository, memory_gb, gpu_gb, fits, best }) {
  const verdict = best ? "The best for this computer" : fits ? "Fits" : "Too large";
  return [
    name,
    name,
    memory_gb ? `${memory_gb} GB of memory, or a GPU with ${gpu_gb} GB` : "Any computer",
    make("span", { text: verdict, class: best ? "good" : fits ? "" : "quiet" }),
    actions(
      !fits && together.offer(repository, gpu_gb * 1e9, () => get(repository)),
      button("Get", () => get(repository), { of: name, class: best && "main" }),
    ),
  ];
}

export function show() {
  const section = (title, titles, rows, none) =>
    make("section", {}, [
      make("h2", { text: title }),
      rows.length ? table(title, titles, rows) : note(none),
    ]);
  const own = here();
  const good = (fit.value?.advised ?? []).map(advised);
  return [
    head("h1", "Models", button("Get a model by name", getByName)),
    make("div", {}, downloads.map(download)),
    together.summary(),
    section("On this computer", ["Model", "State", "Fit", ""], own, "None yet."),
    section("On other computers", ["Model", "Where", ""], elsewhere(own), "None that is awake."),
    section("To get", ["Model", "Needs", "Here", ""], good, fit.fault ?? "Looking…"),
  ];
}
