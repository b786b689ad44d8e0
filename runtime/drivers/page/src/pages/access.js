// Who has access to this computer, and the review of that after a restore.

import { actions, askFirst, button, head, make, moment, note, table } from "./dom.js";
import { question, slow, task } from "./node.js";

/** @typedef {import("./schema.js").Row} Row */
/** @typedef {import("./schema.js").AccessList} List */

const state = slow(2_000, () => question("access"));

/** @returns {Promise<unknown>} */
export const load = () => state.load(null);

/**
 * @param {List | null} list
 * @returns {boolean}
 */
const needsReview = (list) => Boolean(list?.restored);

/** @returns {Promise<boolean>} */
export const isReviewDue = () => question("access").then(needsReview, () => false);

/**
 * @param {Row} row
 * @returns {string}
 */
function endOf({ until, basis, suspended }) {
  if (suspended && needsReview(/** @type {List | null} */ (state.value))) return "Suspended until you confirm";
  if (suspended) return "Suspended: its membership has ended or changed";
  if (until) return moment(until / 1000);
  return basis ? `With ${basis}` : "When you revoke it";
}

/**
 * @param {Row} it
 * @returns {unknown[]}
 */
function row(it) {
  const of = `${it.who} (${it.rights})`;
  const revoke = () =>
    askFirst("Revoke this access?", of, "Revoke", () => task("revoke_access", { id: it.id }));
  // Members and their roles have their own places on the page.
  const revoking = !/^(api-key|member|ticket|helper|trusted)\b/.test(it.id) && button("Revoke", revoke, { of });
  return [it.id, it.who, it.rights, endOf(it), actions(revoking)];
}

/**
 * @param {boolean} isAtTop After a restore the list comes first. Otherwise it is folded away.
 * @returns {Element | false}
 */
export function section(isAtTop) {
  const list = /** @type {List | null} */ (state.value);
  if (!list || needsReview(list) !== isAtTop) return false;
  const rows = table("Access", ["Who", "Rights", "Ends", ""], list.access.map(row));
  if (!isAtTop) {
    const summary = make("summary", { text: "Who has access to this computer" });
    return make("details", { "data-key": "access" }, [summary, rows]);
  }
  const keeping = button("Keep the rest", () => task("keep_access", {}));
  return make("section", { "data-key": "review" }, [
    head("h2", "Check who has access again", keeping),
    note("A backup does not know what you have revoked since, so this access is suspended. Revoke it again, and remove members again, before you keep the rest.", "hint"),
    rows,
  ]);
}
