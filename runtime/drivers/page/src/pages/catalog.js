// Finding and downloading models: suggestions, the search of the hub, and running downloads.

import { ask } from "./api.js";
import { actions, button, head, make, note, sentence, size } from "./dom.js";
import { badges, fitsOn, fitting, status } from "./inventory.js";
import * as managed from "./managed.js";
import { question, read, slow } from "./node.js";
import * as together from "./together.js";

/** @typedef {import("./inventory.js").Abilities} Abilities */
/**
 * @typedef {object} Target The computer that downloads.
 * @property {string} id
 * @property {(model: string) => Promise<unknown>} get
 * @property {(model: string) => Promise<unknown>} dismiss
 * @property {Suggestion[] | null} [advised] Its own advice, once it has measured its speed.
 */
/** @typedef {import("./schema.js").DownloadRow} Download */
/**
 * @typedef {object} Suggestion
 * @property {string} name
 * @property {string} repository
 * @property {number} bytes
 * @property {Partial<Abilities>} abilities
 * @property {boolean} [best]
 * @property {string | null} [expect] How fast it should be.
 */
/** @typedef {import("./schema.js").Found} Found */

/** @type {Suggestion} */
export const SPEECH = {
  name: "Whisper small",
  repository: "ggerganov/whisper.cpp",
  bytes: 490e6,
  abilities: { speech: true },
};

/** @type {Suggestion} */
const SPEAKERS = {
  name: "Speaker labels for Whisper",
  repository: "speakers",
  bytes: 16e6,
  abilities: { speech: true },
};

// It reads the head of every model's file.
export const fit = slow(60_000, () => question("fit"));
// The first measurement takes seconds, and longer where a GPU compiles its programs.
// A busy computer puts it off, so the page asks again.
const speed = slow(5_000, () => question("measure"));
let isMeasuring = false;
/** @type {Download[]} */
let downloads = [];

/** @type {{ words: string, found: Found[] | null, fault: string }} */
let search = { words: "", found: [], fault: "" };
/** @type {Map<string, string>} The variant that the user has chosen in each repository. */
const chosen = new Map();

/** @returns {Target} */
export const here = () => ({
  id: status().node,
  get: (model) => ask("api/downloads", { body: { model } }),
  dismiss: (model) => ask("api/downloads", { body: { model, forget: true } }),
  advised: /** @type {any[]} */ ([fit.value, speed.value]).find((it) => it?.measured)?.advised,
});

/** @returns {Element | undefined} Says why a GPU of this computer is not used. */
export function gpuWarning() {
  const why = /** @type {any} */ (fit.value)?.unused_gpu;
  return why ? make("p", { class: "hint", text: why }) : undefined;
}

/** @returns {Download[]} */
export const ownDownloads = () => downloads;

/** @returns {Suggestion[]} */
export const suggestions = () => /** @type {any} */ (fit.value)?.advised ?? [];

/** @returns {Promise<void>} */
export async function load() {
  ({ downloads } = await read("downloads"));
  // A manager or a command may have changed the models too.
  const names = status().devices.flatMap(({ files }) => files.map(({ model }) => model));
  const loading = fit.load(`${downloads.filter(({ state }) => state === "done").length} ${names}`);
  // The rest of the view does not wait for a slow disk.
  await Promise.race([loading, new Promise((resolve) => setTimeout(resolve, 300))]);
  if (fit.value && !here().advised && !isMeasuring) {
    isMeasuring = true;
    void speed.load(null).finally(() => (isMeasuring = false));
  }
  managed.load();
}

/**
 * @param {Download} download
 * @returns {string}
 */
export function progressOf({ state, progress, model, why }) {
  if (state === "done" && model === SPEAKERS.repository)
    return "Whisper models on this computer can now tell speakers apart.";
  if (state === "done") return `${model} is ready.`;
  if (state === "failed") return sentence(why ?? "");
  if (!progress?.bytes) return "Starting…";
  const left = progress.seconds_left ?? 0;
  const rest = left < 90 ? `${Math.round(left)} s` : `${Math.round(left / 60)} min`;
  return `${size(progress.done)} of ${size(progress.bytes)}${left ? `, ${rest} left` : ""}`;
}

/**
 * The ways to run a model that is too large for this computer. One computer is faster than several.
 * @param {string} repository
 * @param {string} model What the downloader is asked for.
 * @param {number} bytes
 * @param {() => unknown} get Downloads it here.
 * @returns {(Element | undefined)[]}
 */
function offers(repository, model, bytes, get) {
  const elsewhere = managed.offer(model, bytes);
  return [elsewhere, together.offer(repository, bytes, get, Boolean(elsewhere))];
}

/**
 * @param {Download[]} all
 * @param {Target} target
 * @returns {Element}
 */
export function downloadList(all, target) {
  const rows = all.map((download) => {
    const { asked, state, progress, too_large: large } = download;
    const [runs, hasFailed] = [state === "running", state === "failed"];
    const again = () => target.get(asked);
    const text = {
      text: progressOf(download),
      class: hasFailed && "fault",
      role: !runs && "status",
    };
    const isHere = target.id === status().node;
    return make("div", { class: "hint download", "data-key": asked }, [
      make("strong", { text: asked }),
      runs &&
        make("progress", { max: progress?.bytes, value: progress?.done, "aria-label": asked }),
      make("span", text),
      progress?.warning && make("span", { text: sentence(progress.warning), role: "status" }),
      actions(
        state === "done" && make("a", { href: "#/chat", text: "Open the chat" }),
        ...(large && isHere ? offers(large.repository, asked, large.bytes, again) : []),
        hasFailed && button("Try again", again),
        button(runs ? "Stop" : "Dismiss", () => target.dismiss(asked), { of: asked }),
      ),
    ]);
  });
  return make("div", {}, rows);
}

/**
 * @typedef {object} Card
 * @property {string} key
 * @property {string} name
 * @property {string} about
 * @property {Partial<Abilities>} abilities
 * @property {number} bytes 0 if the size is not known.
 * @property {string} model What the downloader is asked for.
 * @property {boolean} [isBest]
 * @property {string | null} [expect]
 * @property {Element | false} [choice]
 */

/**
 * @param {Card} card
 * @param {Target} target
 * @returns {Element}
 */
function cardOf({ key, name, about, abilities, bytes, model, isBest, expect, choice }, target) {
  const get = async (asked = model) => {
    await target.get(asked);
    document.querySelector("main")?.scrollTo({ top: 0 });
  };
  const isTooLarge = !fitting(bytes).includes(target.id);
  const ways = isTooLarge && target.id === status().node ? offers(key, model, bytes, get) : [];
  // Without a variant the downloader refuses a model that does not fit.
  const insists = isTooLarge && !model.includes(":") && !abilities.speech;
  const act = insists ? () => get(`${model}:Q4_K_M`) : () => get();
  const label = isTooLarge ? "Get anyway" : "Get";
  return make("li", { class: "card", "data-key": key }, [
    make("h3", { text: name }),
    make("small", { text: about, class: isBest && "good" }),
    badges(abilities),
    bytes > 0 && make("p", {}, [fitsOn(bytes)]),
    expect && make("small", { text: `Expect ${expect}.` }),
    actions(choice, ...ways, button(label, act, { of: name, class: isBest && "main" })),
  ]);
}

/**
 * @param {Suggestion[]} all
 * @param {Target} target
 * @returns {Element}
 */
export function suggestionCards(all, target) {
  const fits = target.advised?.filter((it) => fitting(it.bytes).includes(target.id)) ?? [];
  const cards = all.map(({ name, repository, bytes, abilities }) => {
    const { best: isBest, expect } = fits.find((it) => it.repository === repository) ?? {};
    const about = `About ${size(bytes)}${isBest ? " · Recommended" : ""}`;
    const model = repository;
    return cardOf({ key: model, name, about, abilities, bytes, model, isBest, expect }, target);
  });
  return make("ul", { class: "grid" }, cards);
}

/**
 * @param {Found} found
 * @param {Target} target
 * @returns {Element}
 */
function resultCard({ repository, downloads, abilities, variants }, target) {
  const variant = variants.find((it) => it.name === chosen.get(repository)) ?? variants[0];
  const options = variants.map((it) =>
    make("option", {
      value: it.name,
      text: `${size(it.bytes)} · ${it.name}`,
      selected: it === variant,
    }),
  );
  const select = make("select", { "aria-label": `Size of ${repository}` }, options);
  select.addEventListener("change", () => chosen.set(repository, select.value));
  const [publisher, name] = repository.split("/");
  const count = downloads.toLocaleString([], { notation: "compact" });
  const about = [
    publisher,
    downloads > 0 && `${count} downloads`,
    !variant && "size unknown",
    variants.length === 1 && size(variant.bytes),
  ];
  const card = {
    key: repository,
    name,
    about: about.filter(Boolean).join(" · "),
    abilities,
    bytes: variant?.bytes ?? 0,
    model: variant ? `${repository}:${variant.name}` : repository,
    choice: variants.length > 1 && select,
  };
  return cardOf(card, target);
}

/**
 * @param {string} words
 * @returns {Promise<void>}
 */
async function find(words) {
  /** @type {typeof search} */
  const own = { words, found: words ? null : [], fault: "" };
  search = own;
  if (!words) return;
  try {
    own.found = (await question("search", { words })).found;
  } catch (error) {
    [own.found, own.fault] = [[], sentence(/** @type {Error} */ (error).message)];
  }
}

/** @returns {Element} */
function searchForm() {
  const label = "Search Hugging Face";
  const input = make("input", { type: "search", "aria-label": label, placeholder: label });
  input.value = search.words;
  input.addEventListener("input", () => input.value || find(""));
  const form = make("form", { class: "search", role: "search", "data-key": "search" }, [
    input,
    make("button", { text: "Search" }),
  ]);
  form.addEventListener("submit", (/** @type {Event} */ event) => {
    event.preventDefault();
    void find(input.value.trim());
  });
  return form;
}

/**
 * The section with the search and its results, or else the suggestions.
 * @param {Target} target
 * @param {...unknown} more Buttons beside its heading.
 * @returns {Element}
 */
export function catalog(target, ...more) {
  const { words, found, fault } = search;
  let [state, cards] = [fault, suggestionCards([...suggestions(), SPEECH, SPEAKERS], target)];
  if (words) {
    cards = make(
      "ul",
      { class: "grid" },
      (found ?? []).map((it) => resultCard(it, target)),
    );
    state ||= found ? (found.length ? "" : `No model matches “${words}”.`) : "Searching…";
  }
  return make("section", { "data-key": "catalog" }, [
    head("h2", "Get a model", ...more),
    searchForm(),
    make("p", { text: state, role: "status", class: fault ? "fault" : "quiet" }),
    cards,
    note(
      "Where a model fits is estimated from its size, and its speed from a short test of the computer. Larger versions answer a little better.",
    ),
  ]);
}
