
// ---- Asking the serving node, and its buttons ----

const pollInterval = 500, pollTimeout = 10e3;
let options = { allow_changes: false };
let latest = null, connected = false, stream = null;
let skew = 0; // of the serving node's clock against the browser's
const now = () => Date.now() + skew;

async function request(path, init) {
  // The origin leaves out a user and a password in the page's address, which fetch refuses.
  const response = await fetch(new URL(path, location.origin + location.pathname), { cache: "no-store", ...init });
  if (response.ok) return response;
  const body = await response.json().catch(() => null);
  throw new Error(body?.error ?? `HTTP status ${response.status}`);
}

async function get(path) {
  const asked = Date.now(), response = await request(path, { signal: AbortSignal.timeout(pollTimeout) });
  const off = Date.parse(response.headers.get("Date")) + 500 - now(); // the header has whole seconds
  if (Math.abs(off) > 1500 + Date.now() - asked) skew += off;
  return response.json();
}

async function takeSample() {
  const all = await get("cluster") ?? [];
  const [own, metrics] = all.length && !all.some(m => m.status) ? [] : await Promise.all(["status", "metrics.json"].map(path => get(path).catch(() => undefined)));
  const leader = all.map(m => m.status).filter(s => s?.role === "leader").sort((a, b) => b.term - a.term)[0];
  const members = all.map(({ member, status, error }) => {
    if (status?.causes?.includes("stopped")) [status, error] = [undefined, status.reason];
    return {
      member: leader?.members.find(m => m.id === member.id) ?? member, status, error,
      peer: leader?.peers?.find(p => p.id === member.id),
      state: status ? { up: true, role: status.role, term: status.term, leader: status.leader ? 0 : -1 } : { up: false, role: "down" },
    };
  });
  return { at: now(), own, metrics, leader, members };
}

async function poll() {
  try {
    if (!connected) showOptions(await get("options"));
    const sample = await takeSample();
    const before = connected && sample.at - latest.at < pollTimeout ? latest : null;
    recordLanes(sample, before);
    recordPlots(sample, before);
    showMembers(sample);
    showSummary(sample);
    [latest, connected] = [sample, true];
  } catch (error) {
    connected = false;
    showHeadline("Connection lost", "?", "down", latest ? `This is the state of ${clock(latest.at)}.` : "");
    setText(byId("gone"), `The node that serves this page does not answer (${error.message}). The cluster may be fine: open the page of another member. This page keeps trying.`);
  }
  setTimeout(poll, pollInterval);
  document.body.classList.toggle("stale", !connected);
  followEvents();
  drawHistory();
}

// followEvents keeps a stream open while the page is in sight, because browsers allow few connections to one host.
function followEvents() {
  if (!connected || document.hidden) return stream?.close();
  if (stream && stream.readyState !== EventSource.CLOSED) return;
  stream = new EventSource("events");
  stream.onmessage = message => recordEvent(message.data);
}

function showHeadline(words, emblem, tone, facts) {
  setText(byId("headline"), words);
  setText(byId("facts"), facts);
  setText(byId("emblem"), emblem);
  byId("emblem").style.background = `var(--${tone})`;
  document.title = words + " · Raft cluster";
}

function showSummary({ at, own, leader, members }) {
  const answering = `${members.filter(m => m.status).length} of ${members.length} answering`;
  const stopped = own?.causes?.includes("stopped") && !members.some(m => m.status);
  setText(byId("gone"), stopped ? "The node that serves this page cannot ask the others. Open the page of another member." : "");
  if (stopped) return showHeadline(`${own.id} has stopped`, "✕", "bad", own.reason);
  if (!members.length) return showHeadline("Not in a cluster yet", "…", "candidate", own?.reason ?? "");
  if (!leader) return showHeadline("No leader in sight", "!", "bad", answering);
  const since = Date.parse(leader.leader_since);
  showHeadline(`${leader.id} leads`, "★", "term" + leader.term % 8, listed(
    `term ${leader.term}`, since && `since ${clock(since)}, for ${duration(at - since)}`, answering,
    leader.joint && "the voters are changing", !options.allow_changes && "read-only"));
}

let noticeTimer = 0;
function notify(words, failed) {
  setText(byId("notice"), words);
  byId("notice").className = failed ? "failed" : "";
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => setText(byId("notice"), ""), failed ? 15e3 : 3e3);
}

// perform reports how a change ends. It marks the button and does not disable it, which would drop the focus.
async function perform(element, label, change) {
  if (element.ariaDisabled === "true") return;
  element.ariaDisabled = "true";
  try {
    await change();
    notify(`${label}: done`, false);
  } catch (error) {
    notify(`${label}: ${error.message}`, true);
  }
  element.ariaDisabled = "false";
}

function button(name, id, change, question) {
  const element = make("button", name), label = element.ariaLabel = `${name} ${id}`.trim();
  element.onclick = () => { if (!question || confirm(question)) perform(element, label, change); };
  return element;
}

const post = (path, body) => request(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });

// actionButtons returns the application's buttons for a member, or for the cluster if id is empty.
function actionButtons(id) {
  const query = id && "?member=" + encodeURIComponent(id);
  return (options.actions ?? []).filter(a => !!a.for_member === !!id).map(a => button(a.name, id, () => post("actions/" + encodeURIComponent(a.name) + query)));
}

function memberButtons(id) {
  if (!options.allow_changes) return [];
  return [
    ...actionButtons(id),
    button("make leader", id, () => post("transfer?to=" + encodeURIComponent(id))),
    button("remove", id, () => request("members/" + encodeURIComponent(id), { method: "DELETE" }), `Remove ${id} from the cluster?`),
  ];
}

async function downloadBackup() {
  const link = make("a");
  link.href = URL.createObjectURL(await (await post("backup")).blob());
  link.download = "raft.backup";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60e3);
}

function showOptions(fresh) {
  if (JSON.stringify(fresh) === JSON.stringify(options)) return;
  options = fresh;
  for (const [id, card] of cards) fill(card.buttons, ...memberButtons(id));
  const add = make("button", "add member"), form = byId("add");
  const expand = open => { form.hidden = !open; add.ariaExpanded = String(open); };
  expand(false);
  add.onclick = () => { expand(form.hidden); form.elements[0].focus(); };
  const buttons = [...actionButtons(""), button("snapshot", "", () => post("snapshot")), button("backup", "", downloadBackup), add];
  fill(byId("actions"), ...(options.allow_changes ? buttons : []));
}

byId("add").onsubmit = event => {
  event.preventDefault();
  const member = Object.fromEntries(new FormData(event.target));
  perform(event.target.querySelector("button"), `add ${member.id}`, () => post("members", member));
};
byId("span").onchange = window.onresize = drawHistory;
fill(byId("legend"), ...lifelineLegend(), sign("│", "append", "entries acknowledged"), sign("│", "vote", "vote"), sign("•", "soft", "event"));
startTheme(() => {
  if (latest) showMembers(latest);
  drawHistory();
});
poll();
