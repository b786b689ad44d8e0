// Measuring a model on this computer, with a report that can be pasted into a bug report.

import { call, silence } from "./api.js";
import { actions, button, copyButton, dialog, make, note, sentence } from "./dom.js";

/**
 * @typedef {object} Line
 * @property {string} [step]
 * @property {number} [percent]
 * @property {{ lines: string[], warning?: string }} [report]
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

/**
 * @param {NonNullable<Line["report"]>} report
 * @returns {Element[]}
 */
function shown({ lines, warning }) {
  const text = lines.join("\n");
  return [
    make("pre", { text, class: "report", tabindex: 0, "aria-label": "Report" }),
    note(`The report has no names, and was not sent anywhere. ${warning ?? ""}`),
    actions(copyButton(text, "the report")),
  ];
}

/**
 * @param {string} [model] Without it, the node takes the model that is in use.
 * @returns {Element}
 */
export const benchButton = (model) => button("Test speed", () => void measure(model), { of: model });
