// Markdown as models write it. Where CommonMark would hide a digit, an operator or a cell, the text
// stays as it is.

import { MATHS, inline as formula } from "./markdown-maths.js";
import { Lexer, Tokenizer } from "./marked.js";

/** @typedef {{ type: string, raw: string, [more: string]: any }} Token */

// Emphasis costs the square of a paragraph's length. No paragraph for people is longer.
const PARAGRAPH_MAX = 8_000;
// Lists and quotes within each other: deeper ones have no room on a screen.
const DEPTH_MAX = 12;
// Rows are filled up to the widest one. Further cells share the last column.
const COLUMNS_MAX = 64;

// A star between two operands. Between Chinese, Japanese or Korean words it marks emphasis, so there
// it is a product only beside a digit, or between single characters.
const WIDE = String.raw`[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Hangul}]`;
const [LEFT, RIGHT] = [String.raw`(?:(?!${WIDE})[\p{L}\p{N})\]|])`, String.raw`(?:(?!${WIDE})[\p{L}\p{N}([|]|[-.]\d)`];
const PRODUCT = new RegExp(
  String.raw`\*(?:(?<=${LEFT}\*)(?=${RIGHT})|(?<=\d\*)(?=${WIDE})|(?<=${WIDE}\*)(?=\d)|(?<=\(\*)(?=\))|` +
    String.raw`(?<=${WIDE}\*)(?=${WIDE}\*${WIDE})|(?<=${WIDE}\*${WIDE}\*)(?=${WIDE}))`,
  "gu",
);
const POWER = /(?<=[a-z\d)\]])\*\*(?=[-(]?\d)/gi;
const BOLD = /^\*\*[^\s*](?:[^*\n]*[^\s*])?\*\*(?!\*)/;
// Python's special names. Any other word between double underscores is bold.
const SPECIAL = /^__(?:init|name|main|str|repr|file|all|dict|doc|call|class|len|new|eq|iter|next|enter|exit|future|version|pycache|proto|tests|[gs]et(?:item|attr)?)__/;
// The end of a line that has a drive in it, or of a word that has a folder.
const PATH = /(?:^|\W)[a-z]:(?:\\[^,;]*)?$|(?:\\[a-z\d]\S*|\.\.|%\w+%)$/i;
// A comparison or a term of a sum, unlike a quote or a list that begins with a number.
const TERM = /^ *(?:>=|(?:> ?[-$€£]?|\+ +)\d[\d.,]*(?<!\.) ?[^\s\d]{0,5}(?: *= *[\d.,]+)? *(?:$|\n(?! *>| *\+ +\D)))/;
const RIGHT_TO_LEFT = /[\p{sc=Arabic}\p{sc=Hebrew}\p{sc=Syriac}\p{sc=Thaana}\p{sc=Nko}]/gu;

/** @type {(raw: string) => Token} */
const literal = (raw) => ({ type: "escape", raw, text: raw });

/**
 * A backslash in a Windows path or in a regular expression escapes nothing.
 * @param {string} text
 * @param {Token[]} before
 * @returns {Token | undefined}
 */
function backslash(text, before) {
  if (!/^\\[!-/:-@[-`{-~\n]/.test(text)) return undefined;
  const line = before.slice(-16).map((it) => it.raw.slice(-200)).join("").split("\n").at(-1) ?? "";
  const isKept = PATH.test(line) || /^\\(\\[\w.?]|\.[a-z])/i.test(text);
  return isKept ? literal(text.slice(0, 2).trimEnd()) : undefined;
}

/**
 * @param {string} row
 * @param {boolean} keepsSpans Whether a bar within code or a formula belongs to it.
 * @returns {string[]}
 */
function cellsOf(row, keepsSpans) {
  const cells = [""];
  for (let rest = row.trim().replace(/^\|/, ""); rest;) {
    const span = keepsSpans && formula(rest, [{ raw: cells[cells.length - 1] }])?.raw;
    const pattern = keepsSpans ? /^(?:(`+)[^`]{1,200}\1|\\\||[^])[^`$\\|]*/ : /^(?:\\\||[^])[^\\|]*/;
    const part = span || (rest[0] === "|" ? "|" : (pattern.exec(rest)?.[0] ?? rest));
    // A pair of escaped bars in a formula is a norm. One alone was escaped for the table.
    const isNorm = span && part.split("\\|").length % 2 === 1;
    rest = rest.slice(part.length);
    if (part !== "|") cells[cells.length - 1] += isNorm ? part : part.replaceAll("\\|", "|");
    else if (rest) cells.push("");
  }
  return cells.map((it) => it.trim());
}

class Faithful extends Tokenizer {
  /** The last paragraph with its code and links masked, and the same with its products masked too. */
  #masks = ["", ""];

  /** @type {(text: string, masked: string, before?: string) => any} */
  emStrong(text, masked, before = "") {
    const special = SPECIAL.exec(text)?.[0];
    if (text[0] !== "*") return special ? literal(special) : super.emStrong(text, masked, before);
    if (this.#masks[0] !== masked) this.#masks = [masked, masked.replace(PRODUCT, "a")];
    const rest = this.#masks[1].slice(-text.length);
    if (rest[0] !== "*") return literal("*");
    // An exponent ends where its term does, and a bold word at its closing mark.
    const isWord = /^\*\*[\w.]+\*\*(?![-(.\w])/.test(text);
    const isPower = /[a-z\d)\]]/i.test(before) && /^\*\*(?:[-(.\d]|[a-z]\b)/i.test(text) && !isWord;
    if (isPower) return literal("**");
    // Chinese and Japanese have no space after a closing mark, which CommonMark needs there.
    const bold = (/^\*\*\S*\d\*\*\d+\*\*/.test(rest) ? BOLD.exec(rest.replace(POWER, "aa")) : BOLD.exec(rest))?.[0].length;
    if (!bold) return super.emStrong(text, rest, before);
    const tokens = /** @type {any} */ (this.lexer).inlineTokens(text.slice(2, bold - 2));
    return { type: "strong", raw: text.slice(0, bold), tokens };
  }

  /** @type {(text: string, masked: string, before?: string) => any} One tilde is a range. */
  del(text, masked, before = "") {
    return text.startsWith("~~") && !/\d/.test(before) ? super.del(text, masked, before) : undefined;
  }

  /** @type {(text: string) => any} Brackets before anything but an address are an index or a term. */
  link(text) {
    const found = super.link(text);
    return /^(https?|mailto):/i.test(found?.href ?? "") ? found : undefined;
  }

  /** @type {() => any} A list of sources would be hidden. */
  def() {
    return undefined;
  }

  /** @type {(text: string) => any} */
  blockquote(text) {
    return TERM.test(text) ? undefined : super.blockquote(text);
  }

  /** @type {(text: string) => any} */
  list(text) {
    const found = TERM.test(text) ? undefined : super.list(text);
    /** @type {Token[]} */
    const items = found?.ordered ? found.items : [];
    const numbers = items.map((it) => Number.parseInt(it.raw, 10));
    // Writing 1. before each item leaves the counting to the page.
    if (numbers.some((it) => it !== 1)) items.forEach((it, at) => (it.value = String(numbers[at])));
    return found;
  }

  /** @type {(text: string) => any} */
  table(text) {
    const [raw, head, rule, body = ""] = /** @type {any} */ (this.rules).block.table.exec(text) ?? [];
    if (!raw || !/[:|]/.test(rule)) return undefined;
    const aligned = cellsOf(rule, false).map((it) => it.endsWith(":") && (it.startsWith(":") ? "center" : "right"));
    /** @type {string[]} */
    const lines = [head, ...body.split("\n").filter((/** @type {string} */ it) => it.trim())];
    const rows = lines.map((line) => {
      const [kept, cut] = [cellsOf(line, true), cellsOf(line, false)];
      return kept.length < aligned.length && cut.length === aligned.length ? cut : kept;
    });
    const width = Math.min(COLUMNS_MAX, rows.reduce((most, it) => Math.max(most, it.length), 0));
    const [header, ...rest] = rows.map((row) =>
      Array.from({ length: width }, (_, at) => {
        const cell = row.slice(at, at + 1 < width ? at + 1 : undefined).join(" | ");
        return { align: aligned[at], tokens: /** @type {any} */ (this.lexer).inline(cell) };
      }),
    );
    return { type: "table", raw, header, rows: rest };
  }
}

class Bounded extends Lexer {
  depth = 0;

  /** @type {(text: string, tokens: Token[], isTooMuch: boolean, find: () => any) => any} */
  bounded(text, tokens, isTooMuch, find) {
    if (isTooMuch || this.depth > DEPTH_MAX) {
      tokens.push({ type: "html", raw: text });
      return tokens;
    }
    this.depth += 1;
    const found = find();
    this.depth -= 1;
    return found;
  }

  /** @type {(text: string, tokens?: any[], isClipped?: boolean) => any} */
  blockTokens(text, tokens = [], isClipped = false) {
    return this.bounded(text, tokens, false, () => super.blockTokens(text, tokens, isClipped));
  }

  /** @type {(text: string, tokens?: any[]) => any} */
  inlineTokens(text, tokens = []) {
    const isLong = text.length > PARAGRAPH_MAX;
    return this.bounded(text, tokens, isLong, () => super.inlineTokens(text, tokens));
  }
}

/**
 * @param {string} text
 * @returns {Token[]}
 */
export function blocks(text) {
  const extensions = { ...MATHS, inline: [...MATHS.inline, backslash] };
  return new Bounded({ gfm: true, breaks: true, extensions, tokenizer: new Faithful() }).lex(text);
}

/**
 * The direction of most letters. The first one alone would mislead: it is often that of a name.
 * @param {string} text
 * @returns {"rtl" | "ltr" | undefined}
 */
export function direction(text) {
  const words = text.slice(0, PARAGRAPH_MAX).replace(/`[^`]*`|https?:\S+|\$[^$]*\$/g, "");
  const [all, backwards] = [/\p{L}/gu, RIGHT_TO_LEFT].map((it) => words.match(it)?.length ?? 0);
  // These scripts leave out most vowels, and their sentences often have names in Latin letters.
  const begins = /\p{L}/u.exec(words)?.[0].match(RIGHT_TO_LEFT);
  return all ? (backwards > (begins ? 0.2 : 0.4) * all ? "rtl" : "ltr") : undefined;
}
