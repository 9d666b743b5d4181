// The token is in the URL's fragment, which browsers send neither to proxies nor to link previews.
function signInFromLink() {
  const token = location.hash.slice(1);
  if (!token) return;
  history.replaceState(null, "", location.pathname);
  const form = document.querySelector("form");
  form.elements.token.value = token;
  form.submit();
}

addEventListener("hashchange", signInFromLink);
signInFromLink();

// Return to this browser's sign-in, if it has one. Forget it first, because an expired one leads back here.
const home = localStorage.getItem("home");
localStorage.removeItem("home");
if (home && !document.querySelector("form").elements.token.value) location.replace(home);
