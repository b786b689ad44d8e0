// Finds formulas in Markdown.

// Longer ones stay plain: they are typeset again for each token of an answer.
export const TEX_MAX = 4_000;

const DISPLAY = /^(?:\$\$([^]+?)\$\$|\\\[([^]+?)\\\])/;
const INLINE = /^(?:\\\((.+?)\\\)|\$((?:\\.|[^\\$`\n])+)\$(?![\w{]))/;

/**
 * Prices, variables of a shell and citations are no maths.
 * @param {string} tex
 * @returns {boolean}
 */
const isProse = (tex) =>
  /^[,.;:)]|\($/.test(tex) || (/[a-z]{2,} +[a-z]{2,}/i.test(tex) && !/[\\^_=]/.test(tex));

/**
 * Between single dollars a formula has no space at its ends, unless it has one at both and looks
 * like one.
 * @param {string} tex
 * @returns {boolean}
 */
const isInline = (tex) => tex === tex.trim() || /^ (?:[a-zA-Z]|.*[\\^_=+<>(].*) $/.test(tex);

/** @typedef {{ type: "maths", raw: string, tex: string, isDisplay: boolean }} Token */

/**
 * Models mean a percentage and a range. TeX would hide the rest of the line, and the tilde.
 * @param {string} tex
 * @returns {string}
 */
const asMeant = (tex) =>
  tex.replace(/\\[^]|%|(?<=[\d%℃°] ?)~(?= ?-?\d)/g, (it) => ({ "%": "\\%", "~": "∼" })[it] ?? it);

/**
 * @param {string} text
 * @param {{ raw: string }[]} before
 * @returns {Token | undefined}
 */
export function inline(text, before = []) {
  if (text[0] !== "$" && text[0] !== "\\") return undefined;
  // A price, as in 5$-10$. An exponent or a sign may also stand alone, as in 10$^6$.
  if (/^\$[^$^_\\a-z]/i.test(text) && /\d$/.test(before.at(-1)?.raw ?? "")) return undefined;
  const display = DISPLAY.exec(text.slice(0, TEX_MAX));
  const [raw, one, other] = display ?? INLINE.exec(text.slice(0, TEX_MAX)) ?? [];
  if (!raw || isProse(one ?? other) || /^\\\[\d+\\\]$/.test(raw)) return undefined;
  if (!display && other && !isInline(other)) return undefined;
  return { type: "maths", raw, tex: asMeant(one ?? other), isDisplay: Boolean(display) };
}

/**
 * A formula on lines of its own, which could otherwise look like a list or a heading.
 * @param {string} text
 * @returns {Token | undefined}
 */
function block(text) {
  const indent = /^ {0,3}/.exec(text)?.[0] ?? "";
  const token = inline(text.slice(indent.length));
  const rest = token?.isDisplay && text.slice(indent.length + token.raw.length);
  return token && rest !== false && /^ *(\n|$)/.test(rest ?? "")
    ? { ...token, raw: indent + token.raw }
    : undefined;
}

/** @type {(pattern: RegExp) => (text: string) => number} */
const finder = (pattern) => (text) => text.slice(0, 2 * TEX_MAX).search(pattern);

/** The extensions by which marked finds maths. */
export const MATHS = {
  inline: [inline],
  startInline: [finder(/\$/)],
  block: [block],
  startBlock: [finder(/(?<=\n) {0,3}(\$\$|\\\[) *\n/)],
};

