
// ---- The lifelines of the last minutes. Times are milliseconds of the serving node ----

const lanes = new Map(); // by member: its segments, commits, and acknowledgements to a leader
const axis = 26;

// recordLanes extends the lifelines. A period without samples stays empty,
// unless a member reports that it has known its leader throughout.
function recordLanes(sample, before) {
  const { at, leader } = sample;
  for (const { member, status, state, peer } of sample.members) {
    if (!lanes.has(member.id)) lanes.set(member.id, { segments: [], commits: [], acks: [] });
    const { segments, commits, acks } = lanes.get(member.id), last = segments.at(-1);
    const was = before?.members.find(m => m.member.id === member.id);
    const since = Math.min(at, Date.parse(status?.leader_since) || at);
    const begin = Math.max(since, last?.end ?? at - keptTime);
    if (was && last) last.end = begin;
    if (last?.end === begin && JSON.stringify(last.state) === JSON.stringify(state)) last.end = at;
    else segments.push({ begin, end: at, state });
    if (status?.commit_index > was?.status?.commit_index) commits.push({ at, commit: status.commit_index });
    if (peer?.match > was?.peer?.match) acks.push({ at, leader: leader.id });
  }
  for (const [id, lane] of lanes) {
    Object.values(lane).forEach(list => dropOld(list, at));
    if (!lane.segments.length) lanes.delete(id);
  }
}

function drawTimeline() {
  const ids = [...lanes.keys()].sort(), laneHeight = ids.length > 4 ? 46 : 58, { c } = diagram;
  const y = id => axis + laneHeight * (ids.indexOf(id) + .5);
  diagram.canvas.style.height = axis + laneHeight * ids.length + 6 + "px";
  fit(diagram);
  const names = ids.map(printable).map(id => id.length > 11 ? id.slice(0, 4) + "…" + id.slice(-6) : id);
  gutter = 36 + 9 * Math.max(1, ...names.map(name => name.length));
  drawGrid();
  const link = (at, from, to, tone) => {
    c.fillStyle = tone;
    if (lanes.has(from) && lanes.has(to)) c.fillRect(Math.round(x(at)), y(from), 1, y(to) - y(from));
  };
  c.globalAlpha = .2;
  for (const [id, lane] of lanes) for (const ack of lane.acks) link(ack.at, ack.leader, id, color.append);
  c.globalAlpha = 1;
  for (const e of events) if (e.action === "grant vote") link(e.at, e.node, e.peer, color.vote);
  for (const [id, lane] of lanes) {
    drawLifeline(lane.segments, y(id), "no answer");
    drawCommits(lane.commits, y(id));
  }
  const elected = events.filter(e => e.action === "become leader"); // drawn last, so that they lie on top
  for (const e of [...events, ...elected]) if (lanes.has(e.node)) drawMark(e.action, e.term ?? 0, x(e.at), y(e.node));
  c.clearRect(0, 0, gutter, diagram.height);
  ids.forEach((id, n) => drawName(names[n], lanes.get(id).segments.at(-1).state, y(id)));
}

function drawGrid() {
  const { c, width, height } = diagram, about = (view.end - view.begin) / (width - gutter) * 80;
  const step = [5e3, 1e4, 15e3, 3e4, 6e4, 12e4].find(step => step >= about) ?? 3e5;
  for (let t = Math.ceil(view.begin / step) * step; t < view.end; t += step) {
    c.fillStyle = color.line;
    c.fillRect(Math.round(x(t)), axis - 5, 1, height - axis);
    text(clock(t), x(t) - 29, x(t) + 34, axis / 2, color.soft);
  }
}

function drawHistory() {
  const span = byId("span").value * 1e3;
  view.begin = now() - span;
  view.end = now() + span / 50;
  drawTimeline();
  plots.forEach(drawPlot);
}
