// The elements that all views are made of. Text only ever becomes a text node: the page's policy
// refuses HTML from strings.

const SVG = "http://www.w3.org/2000/svg";
const DRAWN = ["circle", "g", "line", "path", "rect", "svg", "text"];

export function make(name, { text, onclick, ...attributes } = {}, children = []) {
  const element = DRAWN.includes(name)
    ? document.createElementNS(SVG, name)
    : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (value !== "" && value !== false && value != null) element.setAttribute(key, value);
  }
  if (text != null) element.textContent = text;
  if (onclick) element.onclick = onclick;
  for (const child of children) if (child) element.append(child);
  return element;
}

// Makes a parent's children look like these. Elements stay where they can, and with them the
// focus, what is selected and what is open. One with another `data-key` is another thing.
export function fill(parent, children) {
  const own = children.filter(Boolean);
  const keys = new Set(own.map((child) => child.dataset?.key));
  for (const old of [...parent.children]) {
    if (old.dataset.key && !keys.has(old.dataset.key)) old.remove();
  }
  own.forEach((child, at) => {
    const old = parent.childNodes[at];
    if (old === child) return;
    if (old?.nodeName === child.nodeName && old.dataset?.key === child.dataset?.key) {
      update(old, child);
    } else {
      parent.insertBefore(child, old ?? null);
    }
  });
  while (parent.childNodes.length > own.length) parent.lastChild.remove();
}

function update(old, next) {
  if (old instanceof Text) {
    if (next.data.startsWith(old.data)) old.appendData(next.data.slice(old.length));
    else old.data = next.data;
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (name !== "open" && !next.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  old.onclick = next.onclick;
  fill(old, [...next.childNodes]);
}

// A button whose failure is told. `of` tells a screen reader which of several it is.
export function button(text, act, { of, ...attributes } = {}) {
  const onclick = async ({ currentTarget }) => {
    if (currentTarget.isBusy) return;
    currentTarget.isBusy = true;
    try {
      await act(currentTarget);
    } catch (error) {
      dialog("Something went wrong", [make("p", { text: sentence(error.message) })]);
    }
    currentTarget.isBusy = false;
  };
  const label = of && `${text} ${of}`;
  return make("button", { type: "button", text, onclick, "aria-label": label, ...attributes });
}

export const note = (text, kind = "quiet") => make("p", { text, class: kind });
export const actions = (...buttons) => make("div", { class: "actions" }, buttons);

// A switch, with a line on what it does.
export const toggle = (text, isOn, flip, about) =>
  make("p", { class: "toggle" }, [
    button(text, flip, { role: "switch", "aria-checked": String(isOn) }),
    make("small", { text: about }),
  ]);

// A heading, and what can be done below it.
export const head = (name, text, ...buttons) =>
  make("div", { class: "head" }, [make(name, { text }), actions(...buttons)]);

// Rows are `[key, ...cells]`. A phone shows each as a card, with the titles beside the cells.
export function table(label, titles, rows) {
  const cell = (content, at) => {
    const attributes = at ? { "data-title": titles[at] } : { scope: "row" };
    return make(at ? "td" : "th", attributes, [content instanceof Node ? content : `${content}`]);
  };
  const title = (text) =>
    make("th", { scope: "col" }, [text || make("span", { class: "unseen", text: "Actions" })]);
  const row = ([key, ...cells]) => make("tr", { "data-key": key }, cells.map(cell));
  return make("table", { "aria-label": label, class: "cards" }, [
    make("thead", {}, [make("tr", {}, titles.map(title))]),
    make("tbody", {}, rows.map(row)),
  ]);
}

export function field(text, name, { hint, value, ...attributes } = {}) {
  const input = make(attributes.rows ? "textarea" : "input", { name, ...attributes });
  if (value != null) input.value = value;
  const label = make("label", { class: attributes.type === "checkbox" ? "check" : "field" });
  label.append(make("span", { text }), input, hint ? make("small", { text: hint }) : "");
  return label;
}

// Options are `[value, text]`.
export const choice = (text, name, options) =>
  make("label", { class: "field" }, [
    make("span", { text }),
    make("select", { name }, options.map(([value, text]) => new Option(text, value))),
  ]);

// A dialog. With `action` it is a form: `submit` gets its values, and its failure is shown in it.
export function dialog(title, children, { action, submit, isGrave } = {}) {
  const fault = make("p", { role: "alert", class: "fault" });
  const go = action && make("button", { text: action, class: isGrave ? "grave" : "main" });
  const close = button(action ? "Cancel" : "Close", () => box.close(), { autofocus: isGrave });
  const form = make("form", {}, [make("h2", { text: title }), ...children, fault]);
  form.append(actions(close, go));
  const box = make("dialog", { "aria-label": title }, [form]);
  form.onsubmit = async (event) => {
    event.preventDefault();
    if (!go || go.ariaDisabled) return;
    [go.ariaDisabled, fault.textContent] = ["true", ""];
    try {
      await submit(Object.fromEntries(new FormData(form)));
      box.close();
    } catch (error) {
      fault.textContent = sentence(error.message);
    }
    go.ariaDisabled = null;
  };
  box.onclose = () => box.remove();
  document.body.append(box);
  box.showModal();
  return box;
}

// Asks before something that is not easily undone.
export const askFirst = (question, cost, action, submit) =>
  dialog(question, [note(cost, "")], { action, submit, isGrave: true });

export function copyButton(text, of) {
  const copy = async (pressed) => {
    // A page that came without encryption, as on a phone, has no other way to the clipboard.
    if (navigator.clipboard) await navigator.clipboard.writeText(text);
    else {
      const held = make("textarea", { class: "unseen", text });
      pressed.after(held);
      held.select();
      document.execCommand("copy");
      held.remove();
      pressed.focus();
    }
    const show = (word) =>
      Object.assign(pressed, { textContent: word, ariaLabel: `${word} ${of}` });
    show("Copied");
    setTimeout(show, 1500, "Copy");
  };
  return button("Copy", copy, { of, class: "small" });
}

// A link to pass on: its QR code, from rows with 1 for a dark module, and its text.
export function shared(link, rows) {
  const dark = (row, y) => [...row].map((bit, x) => (bit === "1" ? `M${x} ${y}h1v1h-1z` : ""));
  const side = rows?.length + 8;
  const attributes = { viewBox: `-4 -4 ${side} ${side}`, role: "img", "aria-label": "QR code" };
  const input = make("input", { readonly: true, value: link, "aria-label": "Link" });
  return make("div", { class: "shared" }, [
    rows && make("svg", attributes, [make("path", { d: rows.flatMap(dark).join("") })]),
    make("div", {}, [input, copyButton(link, "the link")]),
  ]);
}

// Daily limits reset at midnight UTC.
export const midnight = () =>
  new Date(new Date().setUTCHours(24, 0, 0, 0)).toLocaleTimeString([], { timeStyle: "short" });

// A message of the node, as the page shows it. The command line gets the same text, so advice with
// a command or a flag stands in a sentence of its own, which is left out here.
export function sentence(text) {
  if (text.includes("`HF_TOKEN`")) {
    return "Hugging Face gives this model only to approved accounts. Choose another one, or see “Get a model” in the manual.";
  }
  const parts = text.split(/(?<=[.?;])\s+(?=(?:[^`]*`[^`]*`)*[^`]*$)/);
  const plain = parts.filter((part) => !/`|(^|\s)--[a-z]/.test(part)).join(" ");
  return (plain || "That is not possible here.")
    .replace(/\b[a-z2-7]{52,}\b/g, "another computer")
    .replace(/(\d+) (request|token)s-per-day/, (_, most, what) => `${count(Number(most), what)} a day`)
    .replace("midnight UTC", midnight())
    .replace(/^\p{Ll}(?=\p{L}*[\s,])/u, (first) => first.toUpperCase())
    .replace(/;$/, "")
    .replace(/[^.?…]$/, "$&.");
}

export const count = (number, what) =>
  `${number.toLocaleString()} ${what}${number === 1 ? "" : "s"}`;

export function size(bytes) {
  if (bytes >= 1e9) return `${(bytes / 1e9).toFixed(1)} GB`;
  return bytes >= 1e6 ? `${Math.round(bytes / 1e6)} MB` : `${Math.round(bytes / 1e3)} kB`;
}

// A time of today is told without its day.
export function moment(ms) {
  const at = new Date(ms);
  const isToday = at.toDateString() === new Date().toDateString();
  return at.toLocaleString([], { timeStyle: "short", dateStyle: isToday ? undefined : "medium" });
}
