
// ---- Asking the serving node, and the headline ----

const pollInterval = 500, pollTimeout = 10e3;
let options = { allow_changes: false };
let latest = null, connected = false, stream = null;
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

const hasStopped = status => status?.causes?.includes("stopped");

// getSummary also works with a program that serves one page for several nodes, and has only /cluster while none runs.
async function getSummary() {
  try {
    return await get("summary");
  } catch (error) {
    const members = error.status === 503 && await get("cluster");
    if (!members || members.some(m => m.status)) throw error;
    return { state: "down", headline: error.message, advice: "Start a majority of the voters.", members };
  }
}

async function takeSample() {
  const summary = await getSummary(), all = summary.members ?? [], mapOf = object => new Map(Object.entries(object ?? {}));
  const unlessRefused = path => get(path).catch(error => { if (!error.status) throw error; });
  const [own, metrics] = all.length && !all.some(m => m.status) ? [] : await Promise.all(["status", "metrics.json"].map(unlessRefused));
  const leader = all.map(m => m.status).filter(s => s?.role === "leader").sort((a, b) => b.term - a.term)[0];
  const unready = mapOf(summary.unready);
  const members = all.map(({ member, status, error }) => {
    if (hasStopped(status)) [status, error] = [undefined, status.reason];
    const configured = leader ? leader.members.find(m => m.id === member.id) : member;
    return {
      member: configured ?? member, removed: !configured?.role, status, error, unready: unready.get(member.id),
      peer: configured && leader?.peers?.find(p => p.id === member.id),
      state: status ? { up: true, role: status.role, term: status.term, leader: status.leader ? 0 : -1 } : { up: false, role: "down" },
    };
  });
  return { at: now(), summary, own, metrics, leader, members, disabled: mapOf(summary.disabled) };
}

async function poll() {
  try {
    if (!connected) showOptions(await get("options"));
    const sample = await takeSample();
    const before = connected && sample.at - latest.at < pollTimeout ? latest : null;
    recordLanes(sample, before);
    recordPlots(sample, before);
    showMembers(sample);
    showHeadline(sample.summary, factsOf(sample));
    [latest, connected] = [sample, true];
  } catch (error) {
    connected = false;
    showHeadline({
      state: "down", headline: `this page cannot reach ${latest?.own?.id ?? "its node"}`,
      advice: "The cluster may be fine. Open the page of another member, and check this node's process. This page keeps trying.",
    }, listed(error.message, latest && `the cards show the state of ${clock(latest.at)}`));
  }
  setTimeout(poll, pollInterval);
  document.body.classList.toggle("stale", !connected);
  showButtons();
  followEvents();
  drawHistory();
}

// followEvents keeps a stream open only while the page is visible, because browsers allow few connections to one host.
function followEvents() {
  if (!connected || document.hidden) return stream?.close();
  if (stream && stream.readyState !== EventSource.CLOSED) return;
  stream = new EventSource("events");
  stream.onmessage = message => recordEvent(message.data);
}

const states = { healthy: ["Healthy", "✓"], degraded: ["Degraded", "!"], down: ["Down", "✕"] };

function showHeadline({ state, headline, advice }, facts) {
  const [word, emblem] = states[state];
  document.body.dataset.state = state;
  setText(byId("state"), word + ": ");
  setText(byId("finding"), headline);
  setText(byId("advice"), advice || "Nothing needs to be done.");
  setText(byId("facts"), facts);
  setText(byId("emblem"), emblem);
  document.title = byId("headline").textContent + " · Raft cluster";
}

function factsOf({ at, leader, members }) {
  const present = members.filter(m => !m.removed), since = Date.parse(leader?.leader_since);
  return listed(
    leader && `${leader.id} leads term ${leader.term}`, since && `since ${clock(since)}, for ${duration(at - since)}`,
    present.length && `${present.filter(m => m.status).length} of ${present.length} answering`,
    leader?.joint && "the voters are changing", !options.allow_changes && "read-only");
}

byId("span").onchange = window.onresize = drawHistory;
fill(byId("legend"), ...lifelineLegend(), sign("│", "append", "entries acknowledged"), sign("│", "vote", "vote"), sign("•", "soft", "event"));
startTheme(() => {
  if (latest) showMembers(latest);
  drawHistory();
});
poll();
