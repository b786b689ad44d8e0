// The keys of the message box.

// Safari ends a composition before it reports the Enter that has confirmed the word.
const COMPOSING = 229;

/**
 * @param {Pick<KeyboardEvent, "key" | "keyCode" | "shiftKey" | "isComposing">} event
 * @param {boolean} isPhone A phone has no other way to begin a line.
 * @returns {boolean}
 */
export const sends = ({ key, keyCode, shiftKey, isComposing }, isPhone) =>
  key === "Enter" && !shiftKey && !isComposing && keyCode !== COMPOSING && !isPhone;
