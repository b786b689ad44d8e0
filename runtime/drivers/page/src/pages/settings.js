// The view of this computer's settings. It is the computer's own page, by a shorter way.

import * as computers from "./computers.js";
import { status } from "./inventory.js";

/** @returns {Promise<unknown>} */
export const load = () => computers.load(status().node);

/** @returns {unknown[]} Without the link back to all computers. */
export const show = () => computers.show(status().node).slice(1);
