
// ---- The page of a node, or of one replica on a host ----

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
  const summary = await getSummary(), all = summary.members ?? [];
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
  return { at: now(), summary, own, metrics, commits: own?.commit_index, leader, members, disabled: mapOf(summary.disabled) };
}

function showSample(sample, before) {
  recordLanes(sample, before);
  showMembers(sample);
  byId("way").hidden = !options.group;
  setText(byId("group"), `group ${options.group}`);
}

const outage = id => ({
  headline: `this page cannot reach ${id ?? "its node"}`,
  advice: "The cluster may be fine. Open the page of another member, and check this node's process. This page keeps trying.",
});

function factsOf({ at, leader, members }) {
  const present = members.filter(m => !m.removed), since = Date.parse(leader?.leader_since), alone = Date.parse(leader?.one_copy_since);
  return listed(
    leader && `${leader.id} leads term ${leader.term}`, since && `since ${clock(since)}, for ${duration(at - since)}`,
    present.length && `${present.filter(m => m.status).length} of ${present.length} answering`,
    alone && `one copy for ${duration(at - alone)}`, leader?.joint && "the voters are changing", !options.allow_changes && "read-only");
}

byId("span").onchange = window.onresize = drawHistory;
fill(byId("legend"), ...lifelineLegend(), sign("│", "append", "entries acknowledged"), sign("│", "vote", "vote"), sign("•", "soft", "event"));
startTheme(() => {
  if (latest) showMembers(latest);
  drawHistory();
});
poll();
