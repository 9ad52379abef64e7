
// ---- The last minutes: lifelines, plots and events. Times are milliseconds of the serving node ----

const keptTime = 600e3, keptEvents = 500;
const lanes = new Map(); // by member: its segments, commits, and acknowledgements to a leader
const events = [];       // newest first
const axis = 26;

const number = n => n.toLocaleString("en", { maximumFractionDigits: n < 10 ? 1 : 0 });
const clock = t => new Date(t).toLocaleTimeString("en-GB");

function duration(ms) {
  const [size, unit] = [[864e5, "d"], [36e5, "h"], [6e4, "min"], [1e3, "s"], [1, "ms"]].find(([size]) => ms >= size) || [1e-3, "µs"];
  return `${number(Math.max(0, ms) / size)}\u00a0${unit}`;
}

function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, n)) / 10));
  return `${number(n / 1024 ** power)}\u00a0${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

function dropOld(list, at) {
  list.splice(0, firstWhere(list.length, i => (list[i].end ?? list[i].at) > at - keptTime));
}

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

// A plot shows the growth of one total divided by that of another: seconds, or a count.
const perSecond = s => s.at / 1e3;
const meanOf = name => ({ total: s => s.metrics?.[name].sum * 1e3, per: s => s.metrics?.[name].count, format: duration, tone: "append" });
const readsOf = ({ metrics: m }) => m && m.reads_linearizable + m.reads_confirmed + m.reads_local + m.reads_by_lease;
const plots = [
  { title: "Commits", total: s => s.own?.commit_index, per: perSecond, format: n => number(n) + "/s", tone: "good" },
  { title: "Reads", total: readsOf, per: perSecond, format: n => number(n) + "/s", tone: "good" },
  { title: "Log writes", total: s => s.metrics?.written_bytes, per: perSecond, format: n => bytes(n) + "/s", tone: "good" },
  { title: "Proposal time", ...meanOf("proposal") },
  { title: "Sync time", ...meanOf("sync") },
  { title: "Apply time", ...meanOf("apply") },
].map((plot, n) => {
  const value = make("b"), note = make("p", "", "soft"), canvas = make("canvas");
  canvas.id = "plot" + n;
  byId("plots").append(make("div", [make("h2", plot.title), value, note, canvas], "panel"));
  return { ...plot, value, note, surface: canvasOf(canvas.id), points: [] };
});

let recent = []; // the samples that a point averages
function recordPlots(sample, before) {
  recent = before && before.own?.id === sample.own?.id ? [...recent.slice(-4), sample] : [sample];
  for (const { total, per, points } of plots) {
    const grown = total(sample) - total(recent[0]), over = per(sample) - per(recent[0]);
    points.push({ at: sample.at, value: grown >= 0 && over > 0 ? grown / over : null });
    dropOld(points, sample.at);
  }
}

function drawPlot({ surface, points, value, note, format, tone }) {
  fit(surface);
  const { c, width, height } = surface, shown = points.filter(p => p.at >= view.begin);
  const peak = Math.max(0, ...shown.map(p => p.value)), last = shown.at(-1)?.value ?? null, source = recent[0]?.own?.id;
  setText(value, last === null ? "–" : format(last));
  setText(note, (peak ? "peak " + format(peak) : "none") + (source ? " · " + source : ""));
  c.fillStyle = color.line;
  c.fillRect(0, height - 1, width, 1);
  const place = p => [(p.at - view.begin) / (view.end - view.begin) * width, height - 1 - p.value / (peak || 1) * (height - 6)];
  const line = new Path2D(), area = new Path2D();
  shown.forEach((p, i) => {
    if (!i || p.value === null || shown[i - 1].value === null) return;
    const from = place(shown[i - 1]), to = place(p);
    for (const path of [line, area]) { path.moveTo(...from); path.lineTo(...to); }
    area.lineTo(to[0], height);
    area.lineTo(from[0], height);
  });
  c.strokeStyle = c.fillStyle = color[tone];
  c.lineWidth = 1.5;
  c.lineCap = "round";
  c.stroke(line);
  c.globalAlpha = .14;
  c.fill(area);
}

// recordEvent lists an event once, however often it is replayed.
function recordEvent(data) {
  if (events.some(e => e.data === data)) return;
  const e = JSON.parse(data), at = Date.parse(e.time), list = byId("events");
  const details = Object.entries({ term: e.term, ...e.fields, "events missed before:": e.missed }).filter(([, value]) => value);
  const action = make("b", e.action + (e.peer ? ` (${e.peer})` : ""), e.level, e.action === "become leader" ? `color: var(--term${e.term % 8})` : "");
  // The reason comes after the peer, because it may call the peer "it".
  const words = [action, make("span", e.because ? ": " + e.because : "", "soft"), make("small", details.map(pair => pair.join("\u00a0")).join(" · "), "soft")];
  const place = firstWhere(events.length, i => events[i].at <= at);
  events.splice(place, 0, { ...e, at, data });
  list.insertBefore(make("li", [make("time", clock(at), "soft"), make("b", e.node), make("span", words)]), list.children[place] ?? null);
  if (events.splice(keptEvents).length) list.lastChild.remove();
}

function drawHistory() {
  const span = byId("span").value * 1e3;
  view.begin = now() - span;
  view.end = now() + span / 50;
  drawTimeline();
  plots.forEach(drawPlot);
}
