// The page that has the chat alone.

import { enter } from "./chat.js";

// A link for guests brings its key, which does not stay in the address.
if (location.hash.length > 1) {
  sessionStorage.setItem("key", location.hash.slice(1));
  sessionStorage.setItem("guest", "yes");
  history.replaceState(null, "", location.pathname);
}
enter(document.querySelector("main"));
document.querySelector("textarea").focus();
