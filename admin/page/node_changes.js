
// ---- The buttons that change a cluster ----

// removalObstacle says why the leader would refuse to remove a member, if it would.
function removalObstacle(id, leader, members) {
  const others = leader.members.filter(m => m.id !== id && m.role === "voter");
  const works = voter => members.some(m => m.member.id === voter.id && (m.status || m.peer && !m.peer.trouble));
  if (!others.length) return "It is the only voter.";
  if (others.every(m => m.witness)) return "It is the only voter with a state.";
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
        id === leader.id && "It leads already." || m.member.witness && "It is a witness." ||
        m.member.role !== "voter" && "It is not a voter." || m.unready && "It is not ready."),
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
  const obstacle = ({ own }) => (!own || hasStopped(own)) && "The node has stopped." || !own.applied_index && "The node has applied nothing yet." ||
    own.members?.some(m => m.id === own.id && m.witness) && "The node is a witness, and has no state.";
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

const headerButtons = () => [...actionButtons(""), stateButton("snapshot", takeSnapshot), stateButton("backup", downloadBackup), addButton()];

byId("add").onsubmit = event => {
  event.preventDefault();
  const member = Object.fromEntries([...new FormData(event.target)].map(([name, value]) => [name, value.trim()]));
  perform(event.target.querySelector("button"), `add ${member.id}`, "", () => post("members", member));
};
