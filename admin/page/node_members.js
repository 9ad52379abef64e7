
// ---- A card for each member. Cards change in place, so that focus and selected text survive ----

const marks = { snapshot: "snapshot_index", applied: "applied_index", committed: "commit_index", durable: "durable_index", last: "last_index" };

function newCard(id) {
  const card = {
    role: make("span", "", "role"), about: make("p", "", "soft"), metadata: make("p", "", "metadata"), contact: make("p", "", "soft"),
    readiness: make("p", "", "readiness"), trouble: make("p", "", "trouble"), reason: make("p"),
    transfers: make("div", "", "transfers"), buttons: make("div", memberButtons(id), "buttons"),
    marks: Object.entries(marks).map(([name, field]) => ({ name, field, bar: make("i", "", name), value: make("dd", "–") })),
  };
  card.details = make("details", [make("summary", "its reason"), card.reason]);
  card.element = make("article", [
    make("div", [make("h2", id), card.role], "title"), card.about, card.metadata,
    make("div", card.marks.map(m => m.bar).reverse(), "log"),
    make("dl", card.marks.map(m => make("div", [make("dt", m.name), m.value], m.name))),
    card.buttons, card.contact, card.transfers, card.readiness, card.details, card.trouble, // what grows comes last, so that the buttons stay in place
  ]);
  card.element.dataset.id = id;
  return card;
}

function showMembers({ members, leader }) {
  arrangeCards(members.map(m => m.member.id));
  for (const m of members) showCard(cards.get(m.member.id), m, leader);
  showLogs();
}

const absences = new Map([["stopped", "stopped"], ["no_data", "no data"]]); // by the code of a member's error
const roleText = (member, { role }) => role !== "follower" ? role : member.witness ? "witness" : member.role === "learner" ? "learner" : role;

function showCard(card, { member, status, state, peer, error, code, unready, removed }, leader) {
  if (status) Object.assign(card, { status, seen: now() });
  card.element.className = "panel member " + state.role;
  card.element.classList.toggle("unready", !!unready);
  card.element.classList.toggle("removed", removed);
  card.element.style.setProperty("--tone", status ? roleColor(state) : "transparent");
  setText(card.role, status ? `${roleText(member, state)} · term ${state.term}` : removed ? "removed" : "✕ " + (absences.get(code) ?? "no answer"));
  setText(card.about, listed(member.address, removed ? "not a member" : member.role, member.priority && `priority ${member.priority}`,
    member.witness && (status ? `witness, keeps ${bytes(status.witness_bytes ?? 0)}` : "witness"),
    status?.retained_from && !status.retention_lost && `retains from ${number(status.retained_from)}`));
  setText(card.metadata, metadataText(member.metadata ?? ""));
  setText(card.contact, contactText(card, status, peer, leader));
  // Pending entries are not a problem while the indexes advance.
  const progress = `${status?.commit_index} ${status?.applied_index}`;
  const busy = progress !== card.progress && status?.causes?.every(cause => cause === "uncommitted" || cause === "unapplied");
  card.progress = progress;
  setText(card.readiness, status && unready ? "Not ready · " + unready : "");
  const lost = status?.retention_lost && `it has lost the entries that it retained from ${number(status.retained_from)}`;
  setText(card.trouble, status ? listed(!busy && !unready && status.reason, peer?.trouble, status.scrub?.found, lost) : error ?? "");
  card.details.hidden = !unready || !status?.reason; // folded, because the failed checks often quote it
  setText(card.reason, status?.reason ?? "");
  fill(card.transfers, ...transferLines(status, peer));
}

function contactText(card, status, peer, leader) {
  if (peer) {
    const lag = peer.match ? number(leader.last_index - peer.match) : "unknown";
    return listed(`lag ${lag}`, `contact ${duration(peer.last_contact_ns / 1e6)} ago`, status && `round trip ${duration(peer.round_trip_ns / 1e6)}`);
  }
  if (!status) return card.seen ? `last seen at ${clock(card.seen)}` : "";
  if (status.role === "leader") return `uncommitted ${number(status.last_index - status.commit_index)}`;
  return status.leader ? `follows ${status.leader}` : "knows no leader";
}

function metadataText(base64) {
  const data = Uint8Array.from(atob(base64), letter => letter.charCodeAt(0)), words = new TextDecoder().decode(data);
  return /[\0-\x08\ufffd]/.test(words) ? `${bytes(data.length)} of binary metadata` : words;
}

function transferLines(status, peer) {
  const arriving = peer?.snapshot ?? status?.receiving, restoring = status?.restoring, wait = peer?.waits_for;
  const isOnlyWaiting = wait && !arriving && !(restoring && wait === "restore");
  return [
    isOnlyWaiting && make("p", wait === "restore" ? "restores a snapshot" : "needs a snapshot, waits for " + waitText(wait)),
    arriving && transferLine("receives a snapshot", arriving, wait),
    restoring && transferLine("restores a snapshot", restoring),
    status?.backup && transferLine("writes a backup", status.backup),
  ].filter(Boolean);
}

function transferLine(what, transfer, wait) {
  const words = `${what}: ${progressText(transfer)}${wait ? ", waits for " + waitText(wait) : ""}`;
  if (!transfer.total) return make("p", words);
  const bar = make("progress");
  bar.value = transfer.done / transfer.total;
  return make("label", [words, bar]);
}

// showLogs draws all logs to one scale, which begins a little before the oldest snapshot.
function showLogs() {
  const known = [...cards.values()].filter(card => card.status);
  const high = Math.max(1, ...known.map(card => card.status.last_index)), oldest = Math.min(...known.map(card => card.status.snapshot_index));
  const low = Math.max(0, oldest - Math.max(10, (high - oldest) / 4));
  for (const card of known) for (const { field, bar, value } of card.marks) {
    const index = card.status[field];
    bar.hidden = !index;
    bar.style.width = 100 * Math.min(1, Math.max(0, index - low) / (high - low)) + "%";
    setText(value, number(index));
  }
}
