
// ---- Buttons, and the notice that reports the outcome of the last one ----

const obstacles = new WeakMap(); // by button: a function that takes a sample and returns why the button is off, if it is

// notify shows a notice in the card of member id, or else below the header. There it is near the button and
// covers nothing.
function notify(id, words, tone) {
  const notice = byId("notice");
  (cards.get(id)?.element ?? byId("below")).append(notice);
  notice.className = tone;
  notice.hidden = false;
  setText(byId("outcome"), words);
}

// perform runs a change, which may return the text and the tone of its notice.
async function perform(element, label, id, change) {
  if (element.ariaBusy === "true") return;
  element.ariaBusy = "true";
  notify(id, `${label}: waiting…`, "pending");
  try {
    const { words = "done", tone = "done" } = await change() ?? {};
    notify(id, `${label}: ${words}`, tone);
  } catch (error) {
    notify(id, `${label}: ${failureText(error)}`, "failed");
  }
  element.ariaBusy = "false";
}

function failureText(error) {
  if (error instanceof TypeError) return `the connection failed, so the outcome is unknown (${error.message}).`;
  if (error.status !== 421) return error.message.replace("?force=true", '"raftctl remove -force"'); // the page forces nothing
  // The node's error names the leader's Raft address, which a browser cannot use.
  return `this node does not lead, and nothing has changed. Use the page of ${latest.leader?.id ?? "the leader"}, or set Config.ForwardAll.`;
}

const ask = question => confirm(printable(question));

// button returns a button for the member id, or for the cluster if id is empty.
function button(name, id, { change, obstacle, question }) {
  const element = make("button", name), label = element.ariaLabel = printable(`${name} ${id}`.trim());
  obstacles.set(element, obstacle);
  element.onclick = () => {
    if (element.ariaDisabled === "true" || element.ariaBusy === "true") return;
    if (!question || ask(question)) perform(element, label, id, change);
  };
  return element;
}

// showButtons turns off the buttons that cannot work. The attribute "disabled" would drop the focus.
function showButtons() {
  for (const element of document.querySelectorAll(".buttons button")) {
    const obstacle = connected ? obstacles.get(element)?.(latest) : "The serving node does not answer.";
    element.ariaDisabled = String(!!obstacle);
    element.title = obstacle || "";
  }
  for (const name of document.querySelectorAll("#actions small")) setText(name, latest?.own?.id ?? "");
}

const post = (path, body) => request(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });

function actionButtons(id) {
  const query = id && "?member=" + encodeURIComponent(id);
  return (options.actions ?? []).filter(a => !!a.for_member === !!id).map(a => button(a.name, id, {
    change: () => post("actions/" + encodeURIComponent(a.name) + query),
    obstacle: sample => sample.disabled.get(a.name)?.includes(id) && "This does not apply at present.",
    question: a.confirm && (id ? `${id}: ${a.confirm}` : a.confirm),
  }));
}

// removalObstacle says why the leader would refuse to remove a member, if it would.
function removalObstacle(id, leader, members) {
  const others = leader.members.filter(m => m.id !== id && m.role === "voter");
  const works = voter => members.some(m => m.member.id === voter.id && (m.status || m.peer && !m.peer.trouble));
  if (!others.length) return "It is the only voter.";
  return 2 * others.filter(works).length <= others.length && "No working majority would be left.";
}

function memberButtons(id) {
  if (!options.allow_changes) return [];
  const withLeader = obstacle => ({ leader, members }) => {
    const m = members.find(m => m.member.id === id);
    if (!leader) return "This needs a leader.";
    return m.removed ? "It is not a member." : obstacle(m, leader, members);
  };
  return [
    ...actionButtons(id),
    button("make leader", id, {
      change: () => post("transfer?to=" + encodeURIComponent(id)),
      obstacle: withLeader((m, leader) =>
        id === leader.id && "It leads already." || m.member.role !== "voter" && "It is not a voter." || m.unready && "It is not ready."),
    }),
    button("remove", id, {
      change: () => request("members/" + encodeURIComponent(id), { method: "DELETE" }),
      obstacle: withLeader((_, leader, members) => removalObstacle(id, leader, members)),
      question: `Remove ${id} from the cluster?`,
    }),
  ];
}

// stateButton returns a button that works on the state of the serving node, and shows its name.
function stateButton(name, change) {
  const obstacle = ({ own }) => (!own || hasStopped(own)) && "The node has stopped." || !own.applied_index && "The node has applied nothing yet.";
  const element = button(name, "", { change, obstacle });
  element.append(" ", make("small", "", "soft"));
  return element;
}

async function takeSnapshot() {
  const { id, index } = await (await post("snapshot")).json();
  return { words: `${id} has a snapshot up to entry ${number(index)}.` };
}

function addButton() {
  const element = make("button", "add member"), form = byId("add");
  const expand = open => { form.hidden = !open; element.ariaExpanded = String(open); };
  expand(false);
  obstacles.set(element, ({ leader }) => !leader && form.hidden && "This needs a leader.");
  element.onclick = () => {
    expand(form.hidden && element.ariaDisabled !== "true");
    form.elements[0].focus();
  };
  return element;
}

function showOptions(fresh) {
  if (JSON.stringify(fresh) === JSON.stringify(options)) return;
  options = fresh;
  for (const [id, card] of cards) fill(card.buttons, ...memberButtons(id));
  const buttons = [...actionButtons(""), stateButton("snapshot", takeSnapshot), stateButton("backup", downloadBackup), addButton()];
  fill(byId("actions"), ...(options.allow_changes ? buttons : []));
}

byId("add").onsubmit = event => {
  event.preventDefault();
  const member = Object.fromEntries([...new FormData(event.target)].map(([name, value]) => [name, value.trim()]));
  perform(event.target.querySelector("button"), `add ${member.id}`, "", () => post("members", member));
};
byId("dismiss").onclick = () => { byId("notice").hidden = true; };
