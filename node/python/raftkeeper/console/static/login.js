const form = document.querySelector("form");
// A shared address leads here with a next page, and its fragment names a section of that page.
const section = form.dataset.next ? location.hash : "";
form.action += section;

// The token is in the URL's fragment, which browsers send neither to proxies nor to link previews.
function signInFromLink() {
  const token = location.hash.slice(1);
  if (!token || location.hash === section) return false;
  history.replaceState(null, "", location.pathname + location.search);
  form.elements.token.value = token;
  form.submit();
  return true;
}

// Return to this browser's sign-in, if it has one. An expired one responds with a redirect.
async function resumeSignIn() {
  const home = localStorage.getItem(`home:${new URL("./", location).pathname}`);
  if (!home) return;
  const response = await fetch(`${home}identity`, { redirect: "manual" });
  if (response.ok) location.replace(home + form.dataset.next + section);
}

addEventListener("hashchange", signInFromLink);
if (!signInFromLink()) resumeSignIn();
