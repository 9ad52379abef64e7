
// ---- The buttons that change a cluster ----

// afterRemoval returns the voters that would be left, and how many more of them could fail.
function afterRemoval(id, { leader, members }) {
  const voters = leader.members.filter(m => m.id !== id && m.role === "voter");
  const works = voter => members.some(m => m.member.id === voter.id && (m.status || m.peer && !m.peer.trouble));
  return { voters, withState: voters.filter(m => !m.witness), spare: voters.filter(works).length - Math.floor(voters.length / 2) - 1 };
}

// removalObstacle says why the leader would refuse to remove a member, if it would.
function removalObstacle(id, sample) {
  const { voters, withState, spare } = afterRemoval(id, sample);
  return !voters.length && "It is the only voter." || !withState.length && "It is the only voter with a state." ||
    spare < 0 && "No working majority would be left.";
}

const sentences = (...parts) => parts.filter(Boolean).join(" ");

async function removeMember(id, ask) {
  const { withState, spare } = afterRemoval(id, latest);
  const farewell = id === latest.own?.id && `${id} answers for this page, so you may then need the page of another member.`;
  ask(sentences(
    options.group ? `Remove ${id} from the group? Its replica then stops.` : `Remove ${id} from the cluster? It then stops.`,
    id === latest.leader.id && "It hands over leadership first.", !spare && "Afterwards no other voter may fail.",
    withState.length === 1 && `The state then has one copy, on ${withState[0].id}.`, farewell));
  try {
    await request("members/" + encodeURIComponent(id), { method: "DELETE" });
  } catch (error) {
    if (error.code === "needs_force") error.message += '. To do it anyway, use "raftctl remove -force".'; // the page forces nothing
    throw error;
  }
  return { words: farewell ? `done. If this page has stopped with ${id}, open the page of another member.` : "done" };
}

// addMember lets the leader decide whether the member is new, because the page's list may be old. It changes one only after a question.
async function addMember(member, ask) {
  try {
    return await post("members", { ...member, only_add: true });
  } catch (error) {
    if (!["member_exists", "other_disk", "not_leader"].includes(error.code)) throw error;
    const { id, role, address } = member, was = latest.members.find(m => m.member.id === id && !m.removed)?.member;
    ask(sentences(
      was ? `${id} is a member already, a ${was.role} at ${was.address}.` :
        error.code === "not_leader" ? `Only the leader knows whether ${id} is a member already.` : `${id} is a member already.`,
      `Make it a ${role} at ${address}?`, was?.role === "voter" && role === "learner" && "It then loses its vote.",
      was && was.address !== address && "Its address then changes.", error.code === "other_disk" && "It has lost its data, and gets it from the leader."));
    return post("members", member);
  }
}

function memberButtons(id) {
  if (!options.allow_changes) return [];
  const withLeader = obstacle => sample => {
    const m = sample.members.find(m => m.member.id === id);
    if (!sample.leader) return "This needs a leader.";
    return m.removed ? "It is not a member." : obstacle(m, sample);
  };
  return [
    ...actionButtons(id),
    button("make leader", id, {
      change: () => post("transfer?to=" + encodeURIComponent(id)),
      obstacle: withLeader((m, { leader }) =>
        id === leader.id && "It leads already." || m.member.witness && "It is a witness." ||
        m.member.role !== "voter" && "It is not a voter." || m.unready && "It is not ready."),
    }),
    button("remove", id, { change: ask => removeMember(id, ask), obstacle: withLeader((_, sample) => removalObstacle(id, sample)) }),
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
  perform(event.target.querySelector("button"), `add ${member.id}`, "", ask => addMember(member, ask));
};
