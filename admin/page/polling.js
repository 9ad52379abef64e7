
// ---- Asking the serving node or host, and the headline ----

const pollInterval = 500, pollTimeout = 10e3;
let options = { allow_changes: false };
let latest = null, connected = false;
let skew = 0; // the serving node's clock minus the browser's
const now = () => Date.now() + skew;

async function request(path, init) {
  // The origin leaves out a user and a password in the page's address, which fetch refuses.
  const response = await fetch(new URL(path, location.origin + location.pathname), { cache: "no-store", ...init });
  if (response.ok) return response;
  const body = await response.json().catch(() => null);
  throw Object.assign(new Error(body?.error ?? `HTTP status ${response.status}`), { status: response.status });
}

async function get(path) {
  const asked = Date.now(), response = await request(path, { signal: AbortSignal.timeout(pollTimeout) });
  const off = Date.parse(response.headers.get("Date")) + 500 - now(); // the header has whole seconds
  if (Math.abs(off) > 1500 + Date.now() - asked) skew += off;
  return response.json();
}

// poll asks for a sample and shows it, again and again. Each page defines the functions that this file lacks.
async function poll() {
  let pause = pollInterval;
  try {
    if (!connected) showOptions(await get("options"));
    const sample = await takeSample();
    const before = connected && sample.at - latest.at < pollTimeout ? latest : null;
    recordPlots(sample, before);
    showSample(sample, before);
    showHeadline(sample.summary, factsOf(sample));
    [latest, connected, pause] = [sample, true, sample.pause ?? pause];
  } catch (error) {
    connected = false;
    showHeadline({ state: "down", ...outage(latest?.own?.id) }, listed(error.message, latest && `the cards show the state of ${clock(latest.at)}`));
  }
  setTimeout(poll, pause);
  document.body.classList.toggle("stale", !connected);
  showButtons();
  followEvents();
  drawHistory();
}

const mapOf = object => new Map(Object.entries(object ?? {}));
const pageTitle = document.title;
const states = { healthy: ["Healthy", "✓"], degraded: ["Degraded", "!"], down: ["Down", "✕"] };

function showHeadline({ state, headline, advice }, facts) {
  const [word, emblem] = states[state];
  document.body.dataset.state = state;
  setText(byId("state"), word + ": ");
  setText(byId("finding"), headline);
  setText(byId("advice"), advice || "Nothing needs to be done.");
  setText(byId("facts"), facts);
  setText(byId("emblem"), emblem);
  document.title = byId("headline").textContent + " · " + (options.group ? `Raft group ${options.group}` : pageTitle);
}
