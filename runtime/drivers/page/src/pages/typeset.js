// Maths and coloured code. Each library is loaded when a text first needs it.

import { make } from "./dom.js";
import { TEX_MAX } from "./markdown-maths.js";

// Longer code stays plain: it is coloured again for each token of an answer.
const CODE_MAX = 30_000;

/** @type {Map<string, any>} A library, or nothing while it loads. */
const libraries = new Map();

/**
 * A library, if it is loaded. Otherwise `upgrade` is later called for the elements that wait for it.
 * @param {string} name
 * @param {(element: HTMLElement) => void} upgrade
 * @returns {any}
 */
function library(name, upgrade) {
  if (!libraries.has(name)) {
    libraries.set(name, null);
    import(`./${name}.js`).then(
      (loaded) => {
        libraries.set(name, loaded.default);
        const href = new URL("temml.css", import.meta.url).href;
        if (name === "temml") document.head.append(make("link", { rel: "stylesheet", href }));
        for (const it of document.querySelectorAll(`[data-awaits=${name}]`)) {
          it.removeAttribute("data-awaits");
          upgrade(/** @type {HTMLElement} */ (it));
        }
      },
      // The text is readable as it is.
      () => {},
    );
  }
  return libraries.get(name);
}

/** @param {HTMLElement} element */
function typeset(element) {
  const [temml, tex] = [library("temml", typeset), element.dataset.key ?? ""];
  if (!temml) return element.setAttribute("data-awaits", "temml");
  const [displayMode, box] = [element.classList.contains("display"), make("span")];
  try {
    temml.render(tex, box, { displayMode, throwOnError: true, trust: false, maxSize: [20, 200] });
  } catch {
    // What is no valid TeX stays text.
    return;
  }
  // A model's labels must not name or link to parts of the page.
  for (const it of box.querySelectorAll("*")) {
    for (const name of ["id", "href"]) it.removeAttribute(name);
  }
  element.replaceChildren(...box.childNodes);
}

/**
 * @param {{ raw: string, tex: string, isDisplay: boolean }} token
 * @returns {Element}
 */
export function maths({ raw, tex, isDisplay }) {
  const attributes = { class: isDisplay ? "maths display" : "maths", tabindex: isDisplay && 0 };
  const element = make("span", { ...attributes, "data-key": tex, text: raw.trim() });
  if (tex.length <= TEX_MAX) typeset(/** @type {HTMLElement} */ (element));
  return element;
}

/** @type {Record<string, string>} */
const ENTITIES = { amp: "&", lt: "<", gt: ">", quot: '"', "#x27": "'" };

/** @param {HTMLElement} element */
function colour(element) {
  const [hljs, language] = [library("highlight", colour), element.dataset.language];
  if (!hljs) return element.setAttribute("data-awaits", "highlight");
  if (!hljs.getLanguage(language)) return;
  /** @type {string} */
  const html = hljs.highlight(element.textContent, { language }).value;
  // The library writes HTML, of which only spans and their classes are taken.
  /** @type {Element} */
  let open = element;
  element.replaceChildren();
  for (const [part, kind] of html.matchAll(/<span class="([^"]*)">|<\/span>|[^<]+/g)) {
    const known = kind?.split(" ").filter((it) => it.startsWith("hljs-"));
    if (known) open = open.appendChild(make("span", { class: known.join(" ") }));
    else if (part === "</span>") open = open.parentElement ?? element;
    else open.append(part.replace(/&(\w+|#x27);/g, (all, name) => ENTITIES[name] ?? all));
  }
}

/**
 * @param {string} text
 * @param {string} language
 * @returns {Element}
 */
export function coloured(text, language) {
  const element = make("code", { text, "data-language": language });
  if (language && text.length <= CODE_MAX) colour(/** @type {HTMLElement} */ (element));
  return element;
}
