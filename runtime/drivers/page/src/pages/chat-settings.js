// What a chat remembers: its model, where it runs, thinking, its instructions and its temperature.
// Nothing here changes unless the user changes it.

import { ask } from "./api.js";
import { chooseTools, grantOf, instructionsOf, setGrant, toolsOf } from "./chat-tools.js";
import { actions, button, choice, dialog, field, make } from "./dom.js";

/**
 * @typedef {object} Settings
 * @property {string} model
 * @property {string} only Empty for any computer, `mine`, or the id of one.
 * @property {boolean | null} thinking Null leaves it to the model.
 * @property {number | null} temperature
 */
/**
 * @typedef {import("./chat-tree.js").Tree & { id: string, system: string, settings: Settings }} Chat
 */
/** @typedef {import("./schema.js").ChatOptions} Options */
/**
 * @typedef {object} Page
 * @property {() => Chat} chat
 * @property {() => string} base
 * @property {() => unknown} save Stores the chat's settings and instructions.
 * @property {(to: { only?: string, tools?: string[], off?: string[] }) => unknown} narrow Restricts a running answer.
 * @property {(text: string) => void} suggest Offers a first message.
 */

/**
 * A new chat begins with the last choices.
 * @returns {Settings}
 */
export const lastSettings = () => ({
  model: localStorage.getItem("model") ?? "",
  only: localStorage.getItem("only") ?? "",
  thinking: null,
  temperature: null,
});

/**
 * @param {HTMLSelectElement} select
 * @param {string[][]} options Each is a value and its text.
 * @param {string} value
 */
function offer(select, options, value) {
  const shown = [...select.options].map((it) => [it.value, it.text]);
  if (JSON.stringify(shown) !== JSON.stringify(options)) {
    select.replaceChildren(...options.map(([value, text]) => new Option(text, value)));
  }
  if (select.value !== value) select.value = value;
}

/** @type {(label: string) => HTMLSelectElement} */
const select = (label) => /** @type {any} */ (make("select", { "aria-label": label }));

// No provider says whether its model can think, so the page does not claim that it does.
const THINKING = [
  ["null", "Thinking: auto"],
  ["true", "Think if it can"],
  ["false", "No thinking"],
];

export class Controls {
  /** @type {string[]} The chat models that are online. */
  models = [];
  /** @type {string[]} Those of them whose computer has to be woken. */
  asleep = [];
  /** @type {Options} */
  options = { mine: [] };
  model = select("Model");
  place = select("Where it runs");
  instructions = button("Instructions", () => this.#instruct(), { class: "optional" });
  /** A phone shows the rarely used controls only on demand. */
  more = button("Options", () => (this.more.ariaExpanded = String(this.more.ariaExpanded !== "true")), {
    class: "more",
    "aria-expanded": "false",
  });
  #thinking = select("Thinking");
  #tools = button("Tools", () => this.#chooseTools(), { class: "small", hidden: true });
  #meter = make("meter", { "aria-label": "Context" });
  #tokens = make("span");
  #context = make("span", { class: "context", hidden: true }, [this.#meter, this.#tokens]);
  /** The row below the message box. */
  row = actions(this.place, this.#thinking, this.#tools, this.#context);

  /** @param {Page} page */
  constructor(page) {
    this.page = page;
    this.row.classList.add("controls", "optional");
    this.#thinking.onchange = () => this.#change({ thinking: JSON.parse(this.#thinking.value) });
    this.model.onchange = () => {
      localStorage.setItem("model", this.model.value);
      this.#change({ model: this.model.value });
    };
    this.place.onchange = () => {
      localStorage.setItem("only", this.place.value);
      this.#change({ only: this.place.value });
      void this.page.narrow({ only: this.place.value });
    };
  }

  async load() {
    this.options = await ask(`${this.page.base()}chat/options`, { body: {} });
    this.show();
  }

  /** @returns {string} */
  standing() {
    return this.options.standing ?? localStorage.getItem("standing") ?? "";
  }

  /** @returns {Record<string, string>} What keeps a recording where the chat may run. */
  headers() {
    const { only } = this.page.chat().settings;
    return only ? { "X-Mesh-Only": only === "mine" ? this.options.mine.join(",") : only } : {};
  }

  /** @param {Partial<Settings>} change */
  #change(change) {
    Object.assign(this.page.chat().settings, change);
    this.show();
    void this.page.save();
  }

  show() {
    const [chat, { computers = [], tools }] = [this.page.chat(), this.options];
    const { settings, stored } = chat;
    settings.model ||= this.models[0] ?? "";
    const names = [...new Set([...this.models, ...(this.models.length ? ["auto"] : [])])];
    const models = names.map((it) => [it, this.asleep.includes(it) ? `${it} (asleep)` : it]);
    if (settings.model && !names.includes(settings.model) && (names.length || stored.length)) {
      models.unshift([settings.model, `${settings.model} (offline)`]);
    }
    offer(this.model, models, settings.model);
    this.model.classList.toggle("none", !models.length);
    const places = [
      ["", "Any computer"],
      ["mine", this.options.computers ? "Only mine" : "Only the host"],
      ...computers.map(([id, name]) => [id, `Only ${name.replace("/", "’s ")}`]),
    ];
    if (places.every(([id]) => id !== settings.only)) {
      places.push([settings.only, "Only an unlisted computer"]);
    }
    offer(this.place, places, settings.only);
    offer(this.#thinking, THINKING, String(settings.thinking ?? null));
    this.instructions.classList.toggle("set", Boolean(chat.system));
    const on = toolsOf(chat, this.options)?.names.length;
    Object.assign(this.#tools, { hidden: !tools, textContent: on ? `Tools (${on})` : "Tools" });
    this.#tools.classList.toggle("set", Boolean(on));
    this.more.classList.toggle("set", Boolean(on || chat.system || settings.only));
    const { tokens = 0, context = 0 } = stored.findLast((it) => it.notes?.tokens)?.notes ?? {};
    this.#context.toggleAttribute("hidden", !context);
    Object.assign(this.#meter, { max: context, value: tokens });
    this.#tokens.textContent = `${tokens.toLocaleString()} of ${context.toLocaleString()} tokens`;
  }

  async #chooseTools() {
    await this.load();
    const [chat, { tools, standing }] = [this.page.chat(), this.options];
    const instructions = instructionsOf(chat, standing);
    const done = () => {
      this.show();
      const { names = [], off = [] } = toolsOf(chat, this.options) ?? {};
      void this.page.narrow({ tools: names, off });
    };
    if (tools) chooseTools(chat, tools, instructions, this.page.base(), done);
  }

  async #instruct() {
    const [chat, base] = [this.page.chat(), this.page.base()];
    const isGuest = sessionStorage.getItem("guest");
    /** @type {[{ prompts?: { name: string, system: string, user: string, tools?: string[] }[] }, void]} */
    const [{ prompts = [] }] = await Promise.all([
      isGuest ? {} : ask(`${base}chat/prompts`),
      this.load(),
    ]);
    const hadTools = toolsOf(chat, this.options);
    const shared = [["", "None"], ...prompts.map(({ name }, at) => [at, name])];
    const fields = [
      prompts.length > 0 && choice("Shared prompt", "shared", shared),
      field("System prompt", "system", {
        rows: 5,
        value: chat.system,
        hint: "The model follows these instructions throughout this chat.",
      }),
      field("Standing instructions", "standing", {
        rows: 3,
        value: this.standing(),
        hint: "These apply to all of your chats.",
      }),
      field("Temperature", "temperature", {
        ...{ type: "number", min: 0, max: 2, step: "any", value: chat.settings.temperature },
        hint: "From 0 for steady answers to 2 for varied ones. Leave it empty for the default.",
      }),
    ];
    /** @type {(values: Record<string, string>) => Promise<void>} */
    const submit = async ({ shared, system, standing, temperature }) => {
      const hasTools = hadTools && toolsOf(chat, this.options);
      if (this.options.standing === undefined) localStorage.setItem("standing", standing);
      else if (standing !== this.options.standing) {
        await ask(`${base}chat/instructions`, { method: "PUT", body: { text: standing } });
        this.options.standing = standing;
      }
      const prompt = shared ? prompts[Number(shared)] : undefined;
      chat.system = system.trim();
      if (hasTools) setGrant(chat, { instructions: instructionsOf(chat, standing) });
      // A prompt's tools go with its text.
      if (prompt || (grantOf(chat).only && !chat.system)) {
        setGrant(chat, { only: prompt?.tools?.length ? prompt.tools : null });
      }
      this.page.suggest(prompt?.user ?? "");
      this.#change({ temperature: temperature === "" ? null : Number(temperature) });
    };
    const box = dialog("Instructions", fields, { action: "Save", submit });
    box.querySelector("select")?.addEventListener("change", (/** @type {any} */ { target }) => {
      box.querySelector("textarea").value = prompts[target.value]?.system ?? "";
    });
  }
}
