// Measuring a model on this computer, with a report that can be pasted into a bug report.

import { call, silence } from "./api.js";
import { actions, button, copyButton, dialog, make, note, sentence } from "./dom.js";

/** @typedef {import("./schema.js").BenchReport & { warning?: string }} Report */
/**
 * @typedef {object} Line
 * @property {string} [step]
 * @property {number} [percent]
 * @property {Report} [report]
 * @property {string} [error]
 */

/**
 * @param {Response} response
 * @returns {AsyncGenerator<Line>}
 */
async function* linesOf(response) {
  const body = /** @type {ReadableStream} */ (response.body);
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", next; !(next = await reader.read()).done;) {
    const lines = (rest + next.value).split("\n");
    rest = lines.pop() ?? "";
    yield* lines.map((line) => JSON.parse(line));
  }
}

/**
 * @param {string | undefined} model
 * @returns {Promise<void>}
 */
async function measure(model) {
  const bar = make("progress", { max: 100, "aria-label": "Progress" });
  const status = make("p", { role: "status", text: "Starting…" });
  const about = note("This takes a few minutes. Closing this window stops it.");
  const place = make("div", {}, [bar, status, about]);
  const stop = new AbortController();
  dialog("Speed test", [place]).addEventListener("close", () => stop.abort());
  try {
    const response = await call("api/bench", { body: { model }, signal: stop.signal });
    for await (const { step, percent, report, error } of linesOf(response)) {
      if (error) throw new Error(error);
      if (report) return place.replaceChildren(...shown(report));
      bar.setAttribute("value", String(percent));
      if (status.textContent !== `${step}…`) status.textContent = `${step}…`;
    }
    throw silence();
  } catch (error) {
    const text = sentence(/** @type {Error} */ (error).message);
    place.replaceChildren(make("p", { role: "alert", class: "fault", text }));
  }
}

// People read about four words a second, and a token is three quarters of a word.
const [READ_WORDS, WORDS_PER_TOKEN] = [4, 0.75];
const PAGE_TOKENS = 700;

/**
 * What the figures mean for a chat.
 * @param {Report} report
 * @returns {{ text: string, kind: string }}
 */
export function verdict({ speeds, agreement, failure }) {
  if (agreement.verdict === "differ") {
    return { text: "The GPU gives wrong results. Update the graphics driver, and test again.", kind: "fault" };
  }
  if (failure || !speeds.length) return { text: "The test could not be finished. The report says why.", kind: "fault" };
  const [words, wait] = [speeds[0].writing * WORDS_PER_TOKEN, Math.ceil(PAGE_TOKENS / speeds[0].reading)];
  const rate = words.toLocaleString("en", { maximumSignificantDigits: 2 });
  const facts = `It writes about ${rate} words a second, and needs ${wait} s to read a page.`;
  if (words < READ_WORDS) return { text: `Slow: you will read faster than this model writes. ${facts} A smaller model is faster.`, kind: "slow" };
  return { text: `${words < 3 * READ_WORDS ? "Fast enough to chat" : "Fast"}. ${facts}`, kind: "good" };
}

/**
 * @param {Report} report
 * @returns {Element[]}
 */
function shown(report) {
  const [text, { warning }, result] = [report.lines.join("\n"), report, verdict(report)];
  return [
    make("p", { role: "status", text: result.text, class: result.kind }),
    make("details", { open: result.kind === "fault" }, [
      make("summary", { text: "Technical report" }),
      make("pre", { text, class: "report", tabindex: 0, "aria-label": "Report" }),
    ]),
    note(`The report has no names, and was not sent anywhere. ${warning ?? ""}`),
    actions(copyButton(text, "the report")),
  ];
}

/**
 * @param {string} [model] Without it, the node takes the model that is in use.
 * @returns {Element}
 */
export const benchButton = (model) => button("Test speed", () => void measure(model), { of: model });
