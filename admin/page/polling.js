
// ---- Asking the serving node or host, and the headline ----

const pollInterval = 500, staleAfter = 2e3, pollTimeout = 10e3;
let options = { allow_changes: false };
let latest = null, connected = false, staleTimer = setTimeout(showStale, staleAfter);
let skew = 0; // the serving node's clock minus the browser's
const now = () => Date.now() + skew;

async function request(path, init) {
  // The origin leaves out a user and a password in the page's address, which fetch refuses.
  const response = await fetch(new URL(path, location.origin + location.pathname), { cache: "no-store", ...init });
  if (response.ok) return response;
  const body = await response.json().catch(() => null);
  throw Object.assign(new Error(body?.error ?? `HTTP status ${response.status}`), { status: response.status, code: body?.code });
}

// read gives up after pollTimeout, also in the middle of the body.
async function read(path, headers) {
  const asked = Date.now(), response = await request(path, { headers, signal: AbortSignal.timeout(pollTimeout) });
  const off = Date.parse(response.headers.get("Date")) + 500 - now(); // the header has whole seconds
  if (Math.abs(off) > 1500 + Date.now() - asked) skew += off;
  return response.text();
}

const get = path => read(path).then(JSON.parse);
const ignoreRefusal = error => { if (!error.status) throw error; };

// poll asks for a sample and shows it, again and again. Each page defines the functions that this file lacks.
async function poll() {
  let pause = pollInterval;
  try {
    if (!connected) showOptions(await get("options"));
    const [sample] = await Promise.all([takeSample(), fetchEvents().catch(ignoreRefusal)]);
    const before = connected && sample.at - latest.at < pollTimeout ? latest : null;
    recordPlots(sample, before);
    showSample(sample, before);
    showHeadline(sample.summary, factsOf(sample));
    [latest, connected, pause] = [sample, true, sample.pause ?? pause];
    clearTimeout(staleTimer);
    staleTimer = setTimeout(showStale, staleAfter);
  } catch (error) {
    connected = false;
    clearTimeout(staleTimer);
    showStale(error);
  }
  setTimeout(poll, pause);
  showButtons();
  drawHistory();
}

// showStale turns the page grey. Without an error the answer is only late, as while it waits for a silent member,
// so the last advice and the buttons stay.
function showStale(error) {
  const { source, headline, advice } = outage(latest?.own?.id, error);
  showHeadline({
    state: "unknown", advice: !error && latest?.summary.advice || advice + " This page keeps trying.",
    headline: headline ?? `no news from ${source}${latest ? " since " + clock(latest.at) : ""}`,
  }, listed(error?.message, latest && `last seen: ${latest.summary.headline}`));
}

const mapOf = object => new Map(Object.entries(object ?? {}));
const pageTitle = document.title;
const states = { healthy: ["Healthy", "✓"], degraded: ["Degraded", "!"], down: ["Down", "✕"], unknown: ["Unknown", "?"] };

function showHeadline({ state, headline, advice }, facts) {
  const [word, emblem] = states[state];
  document.body.dataset.state = state;
  document.body.classList.toggle("stale", state === "unknown");
  setText(byId("state"), word + ": ");
  setText(byId("finding"), headline);
  setText(byId("advice"), advice || `Nothing needs to be done${options.fleet ? " on this host" : ""}.`);
  setText(byId("facts"), facts);
  setText(byId("emblem"), emblem);
  document.title = byId("headline").textContent + " · " + (options.group ? `Raft group ${options.group}` : pageTitle);
}
