// The page that has the chat alone.

import { enter } from "./chat.js";
import { fillHeader } from "./login.js";

// A link for guests brings its key, which does not stay in the address.
// A bookmark or a new tab finds it again.
if (location.hash.length > 1) {
  localStorage.setItem("guest", location.hash.slice(1));
  history.replaceState(null, "", location.pathname);
}
if (localStorage.getItem("guest")) {
  sessionStorage.setItem("key", localStorage.getItem("guest"));
  sessionStorage.setItem("guest", "yes");
}
fillHeader(document.querySelector("header"));
enter(document.querySelector("main"));
document.querySelector("textarea").focus();
