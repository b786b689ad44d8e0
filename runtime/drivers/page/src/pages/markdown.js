// Markdown as elements. The library only finds the parts; HTML in a text stays text, and no picture
// is fetched.

import { copyButton, fill, make } from "./dom.js";
import { blocks, direction } from "./markdown-lexer.js";
import { coloured, maths } from "./typeset.js";

const NAMED = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'", nbsp: "\u00a0" };
const plain = (text) =>
  text.replace(/&(?:#(\d{1,5})|(\w+));/g, (all, number, name) =>
    number ? String.fromCodePoint(number) : Object.hasOwn(NAMED, name) ? NAMED[name] : all,
  );

const all = (tokens = []) => tokens.flatMap(elements);
const around = (name, token, attributes = {}) => make(name, attributes, all(token.tokens));
const block = (name, token) => around(name, token, { dir: direction(token.raw) });

function link(token, shown) {
  if (!/^(https?|mailto):/i.test(token.href)) return shown;
  const attributes = { href: token.href, title: token.href, target: "_blank", rel: "noreferrer" };
  return make("a", attributes, shown);
}

function code({ lang = "", text }) {
  const caption = [make("span", { text: lang }), copyButton(text, "the code")];
  const lines = make("pre", { tabindex: 0 }, [coloured(text, lang.split(" ")[0])]);
  return make("div", { class: "code" }, [make("div", {}, caption), lines]);
}

function table({ header, rows, raw }) {
  const row = (name, cells) =>
    make("tr", {}, cells.map((cell) => around(name, cell, { class: cell.align })));
  const parts = [
    make("thead", {}, [row("th", header)]),
    make("tbody", {}, rows.map((cells) => row("td", cells))),
  ];
  const wide = make("div", { class: "wide", tabindex: 0 }, [make("table", { dir: direction(raw) }, parts)]);
  return [wide, copyButton(raw.trim(), "the table")];
}

function elements(token) {
  switch (token.type) {
    case "space":
      return [];
    case "paragraph":
      return block("p", token);
    // The page has headings of its own above these.
    case "heading":
      return block(token.depth < 3 ? "h2" : "h3", token);
    case "blockquote":
      return block(token.type, token);
    case "strong":
    case "em":
    case "del":
      return around(token.type, token);
    case "br":
    case "hr":
      return make(token.type);
    case "list": {
      const items = token.items.map((item) => around("li", item, { value: item.value }));
      return make(token.ordered ? "ol" : "ul", { start: token.start, dir: direction(token.raw) }, items);
    }
    case "checkbox":
      return new Text(token.checked ? "☑ " : "☐ ");
    case "code":
      return code(token);
    case "codespan":
      return make("code", { text: token.text });
    case "table":
      return table(token);
    case "link":
      return link(token, all(token.tokens));
    case "image":
      return link(token, [new Text(token.text || token.href)]);
    case "escape":
      return new Text(token.text);
    case "text":
      return token.tokens ? all(token.tokens) : new Text(plain(token.text));
    case "maths":
      return maths(token);
    default:
      // A table's cell has no other way to begin a line.
      if (/^<br\s*\/?>$/i.test(token.raw)) return make("br");
      return make(token.block ? "p" : "span", { class: "raw", text: token.raw });
  }
}

export const markdown = (text) => make("div", { class: "prose" }, all(blocks(text)));

// A text that grows. Only its last blocks can still change, so only those are read again.
export class Growing {
  #settled = make("div");
  #open = make("div");
  #rest = "";
  element = make("div", { class: "prose" }, [this.#settled, this.#open]);

  add(text) {
    this.#rest += text;
    const tokens = blocks(this.#rest);
    // An item after an empty line belongs to the list before it.
    const settled = tokens.splice(0, tokens.length - 3);
    const raw = settled.map((token) => token.raw).join("");
    if (this.#rest.startsWith(raw)) {
      this.#rest = this.#rest.slice(raw.length);
      this.#settled.append(...all(settled));
    } else tokens.unshift(...settled);
    fill(this.#open, all(tokens));
  }
}
