const form = document.querySelector("form");

// The token is in the URL's fragment, which browsers send neither to proxies nor to link previews.
function signInFromLink() {
  const token = location.hash.slice(1);
  if (!token) return false;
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
  if (response.ok) location.replace(home + form.dataset.next);
}

addEventListener("hashchange", signInFromLink);
if (!signInFromLink()) resumeSignIn();
