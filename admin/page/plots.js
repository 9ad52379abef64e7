
// ---- Plots of the last minutes ----

const keptTime = 600e3;

function dropOld(list, at) {
  list.splice(0, firstWhere(list.length, i => (list[i].end ?? list[i].at) > at - keptTime));
}

// A plot shows the growth of one total divided by that of another: seconds, or a count.
const perSecond = s => s.at / 1e3;
const meanOf = name => ({ total: s => s.metrics?.[name].sum * 1e3, per: s => s.metrics?.[name].count, format: duration, tone: "append" });
const readsOf = ({ metrics: m }) => m && m.reads_linearizable + m.reads_confirmed + m.reads_local + m.reads_by_lease;
const plots = [
  { title: "Commits", total: s => s.commits, per: perSecond, format: n => number(n) + "/s", tone: "good" },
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
