// The view of the models: those on this disk, those of the network, and those to get.

import { benchButton } from "./bench.js";
import * as catalog from "./catalog.js";
import * as copies from "./copies.js";
import * as dom from "./dom.js";
import * as inventory from "./inventory.js";
import { node, task } from "./node.js";
import * as together from "./together.js";

const { actions, button, head, make, note, size, table } = dom;
const { badges } = inventory;

export const load = () =>
  Promise.all([catalog.load(), copies.load(), inventory.load(), together.load(true)]);

const get = (model) => catalog.here().get(model);

function getByName() {
  const hint =
    "A name from huggingface.co, such as unsloth/Qwen3.5-4B-GGUF, or a link to its page.";
  const name = dom.field("Model", "model", { required: true, hint });
  dom.dialog("Get a model by name", [name], { action: "Get", submit: ({ model }) => get(model) });
}

function addFile() {
  const hint = "The full path of a .gguf file on this computer. The file stays where it is.";
  const path = dom.field("Path", "path", { required: true, hint, spellcheck: "false" });
  // Windows copies a path with quotes around it.
  const submit = ({ path }) =>
    task("load", { model: path.trim().replace(/^(["'])(.*)\1$/, "$2"), loaded: true });
  dom.dialog("Add a model file", [path], { action: "Add", submit });
}

function fitHere({ context, on_gpu }) {
  if (!context) return "Too large for the memory that is free here";
  return `Runs ${on_gpu ? "on the GPU " : ""}here, with ${context.toLocaleString()} tokens of context`;
}

const STATES = { served: "Served by another program", loaded: "Loaded", loading: "Loading", failed: "Failed", unloaded: "Not loaded" };
const COLOURS = { served: "good", loaded: "good", loading: "slow", failed: "fault", unloaded: "quiet" };

export const modelState = (state, text) =>
  make("span", {}, [
    make("span", { text: STATES[state], class: `dot ${COLOURS[state]}` }),
    text && make("small", { text: dom.sentence(text) }),
  ]);

export const modelName = (name, { bytes, from, abilities } = {}) =>
  make("span", { text: name }, [
    make("small", {
      text: [bytes && size(bytes), from !== "mesh-node" && from].filter(Boolean).join(" · "),
    }),
    badges(abilities),
  ]);

export const confirmDeletion = (name, bytes, where, act) =>
  dom.askFirst(`Delete ${name}?`, `This frees ${size(bytes)} on ${where}.`, "Delete", act);

function ownRow(name, kept, file) {
  const served = inventory.all()[node.status.node]?.models.find((it) => it.name === name);
  // Two files with the same content are one model.
  const twin = !file && served?.loaded && { state: "loaded", text: "Under another name" };
  const { state = "unloaded", text } = file ?? (twin || {});
  const loaded = ["failed", "unloaded"].includes(state);
  const known = kept ?? served;
  const deleting = () =>
    confirmDeletion(name, kept.bytes, "this computer", () => task("delete", { model: name }));
  const isTooLarge = kept?.can_split && !kept.context && state !== "loaded";
  const action = file ? (loaded ? "Load" : "Unload") : "Use";
  return [
    name,
    modelName(name, known),
    // The node's own words say with whom a model that is too large would run.
    modelState(state, text || (kept && fitHere(kept))),
    served ? copies.where(name) : "",
    actions(
      copies.keepButton(name),
      together.offer(name, isTooLarge ? kept.bytes : Infinity),
      state === "failed" && !kept && button("Remove", () => task("load", { model: name, loaded: false }), { of: name }),
      !twin && button(action, () => task("load", { model: name, loaded }), { of: name }),
      state === "loaded" && !known?.abilities?.speech && !known?.abilities?.vectors && benchButton(name),
      kept?.from === "mesh-node" && button("Delete", deleting, { of: name }),
    ),
  ];
}

// The models on this disk, also those of Ollama and LM Studio; nothing if there is none.
export function ownModels() {
  const byName = (all, name) => new Map(all.map((it) => [it[name], it]));
  const files = byName(
    node.status.devices.flatMap((device) => device.files),
    "model",
  );
  const kept = byName((catalog.fit.value?.models ?? []).toReversed(), "name");
  const names = [...new Set([...files.keys(), ...kept.keys()])].toSorted();
  const rows = names.map((name) => ownRow(name, kept.get(name), files.get(name)));
  for (const it of inventory.withoutFile(names)) rows.push([it.name, modelName(it.name, it), modelState("served"), copies.where(it.name), ""]);
  return rows.length > 0 && table("On this computer", ["Model", "Status", "Where", ""], rows);
}

function otherModels() {
  const { [node.status.node]: own, ...others } = inventory.all();
  const byName = Map.groupBy(Object.values(others).flatMap((it) => it.models), (it) => it.name);
  const asleep = node.status.models.filter((it) => it.asleep).map((it) => it.id);
  const names = new Set([...byName.keys(), ...asleep, ...copies.kept()]);
  const { asFile } = copies;
  const shown = new Set(own?.models.map((it) => asFile(it.name)));
  for (const name of names) if (shown.size === shown.add(asFile(name)).size) names.delete(name);
  const isShared = (name) => node.status.peers.some(({ models }) => models.includes(name));
  const rows = [...names].toSorted((a, b) => a.localeCompare(b)).map((name) => {
    const copy = isShared(name) && copies.canCopy(name) && button("Copy here", () => get(name), { of: name });
    return [name, modelName(name, byName.get(name)?.[0]), copies.where(name), actions(copies.keepButton(name), copy)];
  });
  return rows.length > 0 && table("On other computers", ["Model", "Where", ""], rows);
}

export function show() {
  const section = (title, content, none) =>
    make("section", {}, [make("h2", { text: title }), content || note(none)]);
  const isAlone = inventory.members().every((it) => it.node === node.status.node);
  const none = "The computers that are online have no other models.";
  return [
    head("h1", "Models", button("Add a file", addFile), button("Get by name", getByName)),
    catalog.downloadList(catalog.ownDownloads(), catalog.here()),
    make("div", {}, [catalog.gpuWarning()]),
    together.summary(),
    section("On this computer", ownModels(), catalog.fit.fault ?? "No models yet."),
    make("div", {}, [!isAlone && section("On other computers", otherModels(), none)]),
    catalog.catalog(catalog.here()),
  ];
}
