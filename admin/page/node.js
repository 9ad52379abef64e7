
// ---- The page of a node, or of one replica on a host ----

const hasStopped = status => status?.causes?.includes("stopped");

async function takeSample() {
  const summary = await get("summary"), all = summary.members ?? [];
  const [own, metrics] = await Promise.all(["status", "metrics.json"].map(path => get(path).catch(ignoreRefusal)));
  const isRemoved = hasStopped(own) && own.members?.length && !own.members.some(m => m.id === own.id);
  if (isRemoved) throw Object.assign(new Error(own.reason), { code: "removed", id: own.id }); // it has not failed, and knows nothing of the others
  const leader = all.map(m => m.status).filter(s => s?.role === "leader").sort((a, b) => b.term - a.term)[0];
  const unready = mapOf(summary.unready);
  const members = all.map(({ member, status, error, code }) => {
    if (hasStopped(status)) [status, error, code] = [undefined, status.reason, "stopped"];
    const configured = leader ? leader.members.find(m => m.id === member.id) : member;
    return {
      member: configured ?? member, removed: !configured?.role, status, error, code, unready: unready.get(member.id),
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

function outage(id, error) {
  const others = `The ${options.group ? "group" : "cluster"} may be fine. Open the page of another member`;
  if (error?.code === "no_replica") return { headline: "this host has no replica of the group", advice: others + "." };
  if (error?.code === "removed") return { headline: `${error.id} is no member any more`, advice: others + "." };
  return { source: id ?? "its node", advice: others + ", and check this one's process." };
}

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
