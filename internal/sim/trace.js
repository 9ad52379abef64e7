// ---- The run, indexed by time ----

const run = JSON.parse(document.getElementById("run").textContent);
const word = n => run.words[n];
const rows = name => run[name] || [];
const nodes = run.nodes, N = nodes.length;
const allNodes = 0, oneLink = 1; // scopes of faults
const underWay = 0, arrived = 1;  // fates of messages
const fates = ["under way as the run ended", "arrived", "lost on a bad link", "cut off", "lost with its stream, which broke"];

const messages = rows("messages").map(([from, to, sent, ended, fate, flags, kind, text]) => {
  const answer = !!(flags & 1), refused = !!(flags & 2), doubled = !!(flags & 4), votes = /vote/.test(word(kind));
  const group = votes ? "vote" : word(kind), bad = fate > arrived || refused;
  return { from, to, sent, ended: ended < 0 ? run.end : ended, fate, answer, doubled, kind: word(kind), text: word(text), group, bad, votes, important: votes || bad };
});
// reach[i] is the latest end of the messages up to i. It finds the first message that is still visible.
const reach = new Float64Array(messages.length);
messages.forEach((m, i) => reach[i] = Math.max(m.ended, i ? reach[i - 1] : 0));

const initialState = { at: 0, up: false, frozen: false, role: "down", term: 0, vote: -1, leader: -1, last: 0, durable: 0, commit: 0, applied: 0 };
const states = nodes.map(() => [initialState]);
for (const [at, node, flags, role, term, vote, leader, last, durable, commit, applied] of rows("states")) {
  states[node].push({ at, up: !!(flags & 1), frozen: !!(flags & 2), role: word(role), term, vote, leader, last, durable, commit, applied });
}

const faults = rows("faults").map(([number, kind, begin, end, scope, node, peer, level]) => ({ number, kind: word(kind), begin, end, scope, node, peer, level }));
const families = {
  Network: ["isolate", "split", "one-way", "sever", "flap", "bad link", "bad network", "clog"],
  Machine: ["kill", "power cut", "blackout", "pause", "freeze"],
  Clock: ["drift", "leap"],
  Operator: ["add learner", "add voter", "promote", "demote", "remove", "remove leader", "joint change", "replace all", "race", "transfer"],
};
const faultColor = f => "--fault" + (Object.keys(families).find(family => families[family].includes(f.kind)) || "Disk");
const target = f => f.scope === allNodes ? "all" : f.scope === oneLink ? `${nodes[f.node]} ${["sever", "flap"].includes(f.kind) ? "↔" : "→"} ${nodes[f.peer]}` : nodes[f.node];

// The beginnings and ends of faults come from the list of faults, which has more detail than the lines.
const timeline = rows("lines").map(([at, node, peer, kind, fact]) => ({ at, node, peer, kind: word(kind), fact: word(fact) })).filter(l => l.kind !== "fault" && l.kind !== "fault ends");
for (const f of faults) {
  const node = f.scope === allNodes ? -1 : f.node;
  const link = f.scope === oneLink ? `${target(f)}, ` : "";
  timeline.push({ at: f.begin, node, peer: -1, kind: f.kind, fact: `${link}fault ${f.number}, level ${f.level} %${f.end > f.begin ? `, until ${seconds(f.end, 3)}` : ""}`, fault: f });
  if (f.end > f.begin && f.end < run.end) timeline.push({ at: f.end, node, peer: -1, kind: f.kind + " is over", fact: link + `fault ${f.number}`, fault: f });
}
timeline.sort((a, b) => a.at - b.at);

const segments = states.map(list => joinStates(list, s => [s.up, s.frozen, s.role, s.term, s.leader].join()));
const commits = states.map(list => list.filter((s, i) => i && s.commit > list[i - 1].commit && s.up && list[i - 1].up));
const splits = findSplits();

// joinStates joins consecutive states that look the same.
function joinStates(list, look) {
  const out = [];
  list.forEach((s, i) => {
    const end = i + 1 < list.length ? list[i + 1].at : run.end;
    const last = out[out.length - 1];
    if (last && look(last.state) === look(s)) last.end = end;
    else if (end > s.at) out.push({ begin: s.at, end, state: s });
  });
  return out;
}

// findSplits returns when the nodes were partitioned, and which node was in which part. A link counts only if it
// works both ways. Part 0 is the largest.
function findSplits() {
  const cuts = rows("cuts").map(([from, to, begin, end]) => ({ from, to, begin, end: end < 0 ? run.end : end }));
  const times = [...new Set(cuts.flatMap(c => [c.begin, c.end]))].sort((a, b) => a - b);
  const out = [];
  times.forEach((begin, i) => {
    const end = i + 1 < times.length ? times[i + 1] : run.end;
    const cut = new Set(cuts.filter(c => c.begin <= begin && c.end > begin).map(c => c.from * N + c.to));
    const part = new Array(N).fill(-1);
    let parts = 0;
    for (let start = 0; start < N; start++) {
      if (part[start] >= 0) continue;
      const todo = [start];
      part[start] = parts;
      while (todo.length) {
        const a = todo.pop();
        for (let b = 0; b < N; b++) {
          if (part[b] < 0 && !cut.has(a * N + b) && !cut.has(b * N + a)) { part[b] = parts; todo.push(b); }
        }
      }
      parts++;
    }
    if (parts < 2) return;
    const size = p => part.filter(x => x === p).length;
    const order = [...Array(parts).keys()].sort((p, q) => size(q) - size(p));
    const ranked = part.map(p => order.indexOf(p));
    const last = out[out.length - 1];
    if (last && last.end === begin && last.part.join() === ranked.join()) last.end = end;
    else out.push({ begin, end, part: ranked });
  });
  return out;
}

const stateAt = (node, t) => states[node][Math.max(0, firstWhere(states[node].length, i => states[node][i].at > t) - 1)];
const timelineAt = t => firstWhere(timeline.length, i => timeline[i].at > t) - 1;
// during returns a range of messages that includes all that were under way between two times.
const during = (t0, t1) => [firstWhere(messages.length, i => reach[i] >= t0), firstWhere(messages.length, i => messages[i].sent > t1)];

function seconds(t, digits) { return (t / 1e6).toFixed(digits) + " s"; }

// ---- What is on the screen ----

const overview = canvasOf("overview");
const axis = 26;
let cursor = 0, pinned = false;
let drawn = [], spots = []; // what the pointer can be on: messages, and boxes with words to show
let pointed = null;         // the message that it is on
const shown = { heartbeat: true, append: true, vote: true, answers: true, lost: true };

const laneHeight = () => (diagram.height - axis - globalHeight()) / N;
const laneTop = node => axis + globalHeight() + laneHeight() * node;
const laneY = node => laneTop(node) + laneHeight() * .42;
const globalRows = place(faults.filter(f => f.scope === allNodes), 2);
const globalHeight = () => globalRows.length * 16;

// place gives spans rows so that none hides another, as long as there are rows.
function place(spans, most) {
  const out = [];
  for (const s of spans) {
    let row = out.findIndex(r => r[r.length - 1].end + run.end / 400 < s.begin);
    if (row < 0 && out.length < most) row = out.push([]) - 1;
    out[row < 0 ? most - 1 : row].push(s);
  }
  return out;
}
const laneRows = nodes.map((_, n) => place(faults.filter(f => f.scope !== allNodes && (f.node === n || f.scope === oneLink && f.peer === n)), 3));

function setView(begin, end) {
  const least = 40, most = run.end * 1.04;
  const length = Math.min(Math.max(end - begin, least), most);
  begin = (begin + end - length) / 2;
  begin = Math.min(Math.max(begin, -.02 * run.end), run.end * 1.02 - length);
  view.begin = begin;
  view.end = begin + length;
  refresh();
}

function zoom(factor, t) { setView(t - (t - view.begin) * factor, t + (view.end - t) * factor); }
function pan(part) { const by = part * (view.end - view.begin); setView(view.begin + by, view.end + by); }
function wholeRun() { setView(-.02 * run.end, 1.02 * run.end); }

function setCursor(t, pin = pinned) {
  cursor = Math.min(Math.max(t, 0), run.end);
  pinned = pin;
  refresh();
}

// goTo shows a time and stays there, and moves the window only if it must.
function goTo(t) {
  const length = view.end - view.begin;
  if (t < view.begin + length / 20 || t > view.end - length / 20) setView(t - length / 2, t + length / 2);
  setCursor(t, true);
}

let due = false;
function refresh() {
  if (due) return;
  due = true;
  requestAnimationFrame(() => {
    due = false;
    drawOverview();
    drawDiagram();
    showPanel();
    rememberPlace();
  });
}

// ---- The diagram ----

function drawDiagram() {
  const { c, width, height } = diagram;
  spots = [];
  c.fillStyle = color.page;
  c.fillRect(0, 0, width, height);
  c.save();
  c.beginPath();
  c.rect(gutter, 0, width - gutter, height);
  c.clip();
  drawGrid();
  drawSplits();
  const [from, to] = during(view.begin, view.end);
  drawMessages(from, to);
  for (let n = 0; n < N; n++) {
    drawLifeline(segments[n], laneY(n), "down");
    drawCommits(commits[n], laneY(n));
  }
  drawFaults();
  labelMessages();
  nameSplits();
  drawTimeline();
  drawMoments();
  c.restore();
  drawNames();
}

function drawGrid() {
  const { c, width, height } = diagram;
  c.fillStyle = color.raised;
  if (x(run.end) < width) c.fillRect(x(run.end), 0, width, height);
  const about = (view.end - view.begin) / (width - gutter) * 110;
  const power = 10 ** Math.floor(Math.log10(about));
  const step = Math.max(1, power * [1, 2, 5, 10].find(f => f * power >= about));
  const digits = Math.max(0, 6 - Math.floor(Math.log10(step)));
  c.font = "11px system-ui, sans-serif";
  c.textAlign = "center";
  c.textBaseline = "middle";
  for (let t = Math.max(0, Math.ceil(view.begin / step) * step); t <= Math.min(view.end, run.end); t += step) {
    c.fillStyle = color.line;
    c.fillRect(Math.round(x(t)), axis - 5, 1, height - axis + 5);
    c.fillStyle = color.soft;
    c.fillText(seconds(t, digits), x(t), axis / 2);
  }
}

function drawSplits() {
  const { c } = diagram;
  for (const s of splits) {
    const left = x(s.begin), right = x(s.end);
    if (right < gutter || left > diagram.width) continue;
    s.part.forEach((part, n) => {
      if (part === 0) return;
      c.fillStyle = color["apart" + (1 + (part - 1) % 3)];
      c.fillRect(left, laneTop(n), Math.max(right - left, 1), laneHeight());
    });
  }
}

// nameSplits labels each partition with the nodes that it is cut off from, once for adjacent lanes of one part.
function nameSplits() {
  for (const s of splits) s.part.forEach((part, n) => {
    if (part === 0 || s.part[n - 1] === part) return;
    const others = nodes.filter((_, other) => s.part[other] !== part).join(" ");
    text(`cut off from ${others}`, x(s.begin), x(s.end), laneTop(n) + 10, color.faultNetwork);
  });
}

const visible = m => shown[m.group] !== false && (!m.answer || shown.answers) && (m.fate <= arrived || shown.lost);
const seen = m => m.ended >= view.begin && visible(m);
const messageColor = m => m.bad ? color.bad : m.kind === "pre-vote" ? color.prevote : color[m.kind] || color.soft;

let thinned = 1, chosen = 0;
// drawMessages draws the messages of a range, and when there are too many all votes and each second, fourth ... of the others.
function drawMessages(from, to) {
  const counts = [0, 0], strides = [1, 1]; // of important messages, and of the others
  for (let i = from; i < to; i++) if (seen(messages[i])) counts[messages[i].important ? 0 : 1]++;
  counts.forEach((n, k) => { while (n / strides[k] > 700) strides[k] *= 2; });
  drawn = [];
  for (let i = from; i < to; i++) {
    const m = messages[i];
    if (seen(m) && (m.votes || i % strides[m.important ? 0 : 1] === 0)) drawn.push(m);
  }
  thinned = Math.max(...strides);
  chosen = counts[0] + counts[1];
  const styles = new Map();
  for (const m of drawn) {
    const key = messageColor(m) + "|" + alphaOf(m) + "|" + (m.votes ? 1.4 : 1);
    if (!styles.has(key)) styles.set(key, []);
    styles.get(key).push(m);
  }
  for (const [key, list] of styles) strokeMessages(list, ...key.split("|"));
  if (pointed && drawn.includes(pointed)) strokeMessages([pointed], messageColor(pointed), 1, 2.5);
}

function alphaOf(m) {
  const crowd = thinned > 1 ? .25 : drawn.length > 500 ? .45 : drawn.length > 150 ? .7 : 1;
  if (m.important) return m.votes ? (m.answer ? .8 : 1) : Math.min(1, crowd * 1.6) * (m.kind === "heartbeat" ? .7 : 1);
  return crowd * (m.kind === "heartbeat" ? .55 : 1) * (m.answer ? .6 : 1);
}

// way returns the line of a message: from lifeline to lifeline, or half of it if it did not arrive.
function way(m) {
  const down = m.to > m.from ? 1 : -1;
  const x1 = x(m.sent), y1 = laneY(m.from) + down * band, y2 = laneY(m.to) - down * band;
  if (m.fate === arrived) return [x1, y1, x(m.ended), y2];
  const x2 = Math.max(x(m.ended), x1 + 7);
  return [x1, y1, (x1 + x2) / 2, y1 + (y2 - y1) * .45];
}

function strokeMessages(list, stroke, alpha, width) {
  const { c } = diagram;
  c.globalAlpha = alpha;
  c.strokeStyle = c.fillStyle = stroke;
  c.lineWidth = width;
  c.beginPath();
  for (const m of list) {
    const [x1, y1, x2, y2] = way(m);
    c.moveTo(x1, y1);
    c.lineTo(x2, y2);
    if (m.fate > arrived) { // a cross where it ends
      const r = drawn.length > 500 ? 2.5 : 3.5;
      c.moveTo(x2 - r, y2 - r); c.lineTo(x2 + r, y2 + r);
      c.moveTo(x2 + r, y2 - r); c.lineTo(x2 - r, y2 + r);
    }
  }
  c.stroke();
  if (drawn.length <= 500) {
    c.beginPath();
    for (const m of list) if (m.fate === arrived) head(...way(m));
    c.fill();
  }
  c.globalAlpha = 1;
}

function head(x1, y1, x2, y2) {
  const { c } = diagram, length = Math.hypot(x2 - x1, y2 - y1) || 1;
  const dx = (x2 - x1) / length, dy = (y2 - y1) / length, long = 8, wide = 3;
  c.moveTo(x2, y2);
  c.lineTo(x2 - long * dx + wide * dy, y2 - long * dy - wide * dx);
  c.lineTo(x2 - long * dx - wide * dy, y2 - long * dy + wide * dx);
}

// labelMessages writes beside the arrows what they are, as long as no label would hide another.
function labelMessages() {
  if (drawn.length > 160) return;
  const { c } = diagram, taken = spots.map(s => [s.left, s.top, s.right, s.bottom]);
  c.font = "10.5px system-ui, sans-serif";
  c.textAlign = "left";
  c.textBaseline = "middle";
  c.lineWidth = 3;
  c.lineJoin = "round";
  c.strokeStyle = color.page;
  for (const m of [...drawn].sort((a, b) => b.important - a.important || (a.kind === "heartbeat") - (b.kind === "heartbeat") || a.answer - b.answer)) {
    const [x1, y1, x2, y2] = way(m), words = m.text.split(/[;,:?]/)[0];
    const width = c.measureText(words).width;
    for (const part of m.fate === arrived ? [.3, .45, .6, .2, .75] : [.5]) {
      const left = x1 + (x2 - x1) * part + 5, top = y1 + (y2 - y1) * part - 6;
      const box = [left - 3, top, left + width + 3, top + 13];
      const onLine = nodes.some((_, n) => top < laneY(n) + band + 8 && top + 13 > laneY(n) - band - 8);
      if (onLine || left < gutter || taken.some(b => b[0] < box[2] && box[0] < b[2] && b[1] < box[3] && box[1] < b[3])) continue;
      taken.push(box);
      c.strokeText(words, left, top + 7);
      c.fillStyle = messageColor(m);
      c.fillText(words, left, top + 7);
      break;
    }
  }
}

function drawFaults() {
  globalRows.forEach((row, i) => row.forEach(f => drawFault(f, axis + 2 + 16 * i)));
  const fits = Math.max(1, Math.floor((laneHeight() * .58 - band - 12) / 16));
  laneRows.forEach((rows, n) => rows.forEach((row, i) => {
    if (i < fits) row.forEach(f => drawFault(f, laneY(n) + band + 10 + 16 * i));
  }));
}

function drawFault(f, top) {
  const { c } = diagram, left = x(f.begin), right = Math.max(x(f.end), left + 3);
  if (right < gutter || left > diagram.width) return;
  const fill = color[faultColor(f).slice(2)];
  c.fillStyle = color.page;
  c.globalAlpha = .75;
  c.fillRect(left, top, right - left, 14);
  c.fillStyle = fill;
  c.globalAlpha = .2;
  c.fillRect(left, top, right - left, 14);
  c.globalAlpha = 1;
  c.fillRect(left, top, 2, 14);
  const words = f.scope === oneLink ? `${f.kind} ${target(f)}` : f.kind;
  text(words, left, right, top + 7.5, fill, "10.5px system-ui, sans-serif") || text(f.kind, left, right, top + 7.5, fill, "10.5px system-ui, sans-serif");
  spots.push({ left: left - 2, right: right + 2, top, bottom: top + 14, show: () => [`${f.kind}: ${target(f)}`, `fault ${f.number}, level ${f.level} %, ${seconds(f.begin, 3)} to ${seconds(f.end, 3)}`] });
}

// drawTimeline marks the lines of the timeline above the lifelines. Crashes are crosses on them.
function drawTimeline() {
  for (let i = Math.max(0, timelineAt(view.begin)); i < timeline.length && timeline[i].at <= view.end; i++) {
    const l = timeline[i];
    if (l.node < 0 || l.fault) continue;
    const px = x(l.at), y = laneY(l.node);
    const top = drawMark(l.kind, stateAt(l.node, l.at).term, px, y);
    spots.push({ left: px - 6, right: px + 6, top: top - 3, bottom: top + 13, show: () => [`${seconds(l.at, 6)}  ${nodes[l.node]}: ${l.kind}${l.peer >= 0 ? " " + nodes[l.peer] : ""}`, l.fact] });
  }
}

// drawMoments draws the end of the faults, the end of the run, and the cursor.
function drawMoments() {
  const { c, width, height } = diagram;
  const moment = (t, stroke, words, up = 9) => {
    const px = Math.round(x(t)) + .5;
    c.strokeStyle = stroke;
    c.lineWidth = 1;
    c.setLineDash(words ? [5, 4] : []);
    c.beginPath();
    c.moveTo(px, axis - 4);
    c.lineTo(px, height);
    c.stroke();
    c.setLineDash([]);
    if (!words) return;
    c.font = "11px system-ui, sans-serif";
    c.fillStyle = stroke;
    c.textBaseline = "middle";
    c.textAlign = px > width - 150 ? "right" : "left";
    c.fillText(words, px + (px > width - 150 ? -5 : 5), height - up);
  };
  if (run.healed >= 0) moment(run.healed, color.good, "all faults end", 24);
  moment(run.end, run.verdict ? color.bad : color.soft, run.verdict ? "an invariant is broken" : " ");
  moment(cursor, color.ink);
  const digits = Math.min(6, Math.max(3, Math.ceil(8.5 - Math.log10(view.end - view.begin))));
  const words = seconds(cursor, digits);
  c.font = "600 11px system-ui, sans-serif";
  const half = c.measureText(words).width / 2 + 7, px = Math.min(Math.max(x(cursor), gutter + half), width - half);
  c.fillStyle = color.ink;
  c.fillRect(px - half, 3, 2 * half, 18);
  c.fillStyle = color.page;
  c.textAlign = "center";
  c.textBaseline = "middle";
  c.fillText(words, px, 12.5);
  if (thinned > 1) {
    c.font = "11px system-ui, sans-serif";
    c.fillStyle = color.soft;
    c.textAlign = "left";
    c.fillText(`${drawn.length} of ${chosen} messages are drawn: zoom in for all`, gutter + 8, height - 9);
  }
}

function drawNames() {
  const { c, height } = diagram;
  c.fillStyle = color.page;
  c.fillRect(0, 0, gutter, height);
  for (let n = 0; n < N; n++) drawName(nodes[n], stateAt(n, cursor), laneY(n));
}

// ---- The strip at the top: the whole run, and where the window is ----

function drawOverview() {
  const { c, width, height } = overview;
  const ox = t => gutter + t / run.end * (width - gutter - 12);
  c.fillStyle = color.raised;
  c.fillRect(0, 0, width, height);
  const top = 10, lane = Math.min(13, (height - top - 22) / N);
  for (const s of splits) s.part.forEach((part, n) => {
    if (part === 0) return;
    c.fillStyle = color["apart" + (1 + (part - 1) % 3)];
    for (let k = 0; k < 2; k++) c.fillRect(ox(s.begin), top + n * lane, Math.max(1, ox(s.end) - ox(s.begin)), lane);
  });
  c.font = "9.5px system-ui, sans-serif";
  c.textAlign = "right";
  c.textBaseline = "middle";
  for (let n = 0; n < N; n++) {
    const y = top + n * lane, h = Math.max(3, lane - 5);
    c.fillStyle = color.soft;
    c.fillText(nodes[n], gutter - 6, y + 2 + h / 2);
    for (const { begin, end, state } of segments[n]) {
      if (!state.up) continue;
      c.fillStyle = roleColor(state);
      c.fillRect(ox(begin), y + 2, Math.max(ox(end) - ox(begin), state.role === "follower" ? 0 : 1.5), h);
    }
  }
  for (const l of timeline) {
    if (l.kind !== "crash" && l.kind !== "stop") continue;
    c.fillStyle = color.bad;
    c.fillRect(ox(l.at) - 1, top + l.node * lane, 2.5, lane - 1);
  }
  drawRate(ox, height - 4, 14);
  c.fillStyle = color.page;
  c.globalAlpha = .6;
  c.fillRect(gutter, 0, Math.max(0, ox(view.begin) - gutter), height);
  c.fillRect(ox(view.end), 0, width, height);
  c.globalAlpha = 1;
  c.strokeStyle = color.ink;
  c.lineWidth = 1;
  const left = Math.max(ox(view.begin), gutter - 2), right = Math.min(ox(view.end), width - 2);
  c.strokeRect(Math.round(left) + .5, 1.5, Math.max(3, Math.round(right - left) - 1), height - 4);
  c.fillStyle = color.ink;
  c.fillRect(ox(cursor), 2, 1, height - 4);
}

// drawRate draws how many entries are committed, for each stretch of three pixels.
let rate = null;
function drawRate(ox, bottom, tall) {
  const { c, width } = overview, buckets = Math.max(1, Math.floor((width - gutter) / 3));
  if (!rate || rate.length !== buckets) {
    rate = new Float64Array(buckets);
    const advances = commits.flat().sort((a, b) => a.at - b.at);
    let known = 0;
    for (const s of advances) {
      if (s.commit <= known) continue;
      rate[Math.min(buckets - 1, Math.floor((ox(s.at) - gutter) / 3))] += s.commit - known;
      known = s.commit;
    }
  }
  const most = Math.max(1, ...rate);
  c.fillStyle = color.good;
  rate.forEach((n, i) => { if (n) c.fillRect(gutter + 3 * i, bottom - Math.max(1, tall * n / most), 2, Math.max(1, tall * n / most)); });
  c.font = "9.5px system-ui, sans-serif";
  c.fillStyle = color.soft;
  c.textAlign = "right";
  c.textBaseline = "alphabetic";
  c.fillText("commits", gutter - 4, bottom);
}

// ---- The panel: everything at the cursor ----

function showPanel() {
  const [time, hint] = byId("when").children;
  time.textContent = seconds(cursor, 6);
  hint.textContent = pinned ? "pinned: Esc lets it go" : "at the pointer: click to pin";
  showNodes();
  showFaults();
  showFlying();
  showTimeline();
}

const name = n => n < 0 ? "" : nodes[n];

function showNodes() {
  const head = make("tr", ["", "role", "term", "vote", "leader", "last", "disk", "commit", "applied"].map(s => make("th", s)));
  fill(byId("nodes"), head, ...nodes.map((id, n) => {
    const s = stateAt(n, cursor), before = stateAt(n, s.at - 1);
    if (!s.up) return make("tr", [make("td", [make("b", id)]), make("td", [make("span", "down", "role", `color: var(--soft); border: 1px dashed var(--down)`)]), ...Array(7).fill(0).map(() => make("td"))]);
    const role = make("span", (s.role === "pre-candidate" ? "pre-cand." : s.role) + (s.frozen ? " ❄" : ""), "role",
      `background: ${roleColor(s)}; color: ${s.role === "leader" ? color.onTerm : color.ink}`);
    // what the last step has changed, as long as that is seen on the diagram
    const fresh = cursor - s.at < (view.end - view.begin) / 50;
    const cell = (value, was) => make("td", String(value), fresh && value !== was && before.up ? "new" : "");
    return make("tr", [make("td", [make("b", id)]), make("td", [role]), cell(s.term, before.term), cell(name(s.vote), name(before.vote)), cell(name(s.leader), name(before.leader)),
      cell(s.last, before.last), cell(s.durable, before.durable), cell(s.commit, before.commit), cell(s.applied, before.applied)]);
  }));
}

function showFaults() {
  const items = [];
  const split = splits.find(s => s.begin <= cursor && cursor < s.end);
  if (split) {
    const parts = [...new Set(split.part)].sort().map(p => nodes.filter((_, n) => split.part[n] === p).join(" "));
    items.push(make("li", [make("b", "partitioned  "), parts.join("  |  ")], "", "color: var(--faultNetwork)"));
  }
  for (const f of faults) {
    if (f.begin > cursor || f.end <= cursor) continue;
    items.push(make("li", [make("b", f.kind, "", `color: var(${faultColor(f)})`), ` ${target(f)} until ${seconds(f.end, 3)}, level ${f.level} %, fault ${f.number}`]));
  }
  fill(byId("faults"), ...(items.length ? items : [make("li", "nothing at this time", "", "color: var(--soft)")]));
}

const describe = m => `${name(m.from)} → ${name(m.to)}  ${m.text}${m.doubled ? ", once more" : ""}`;

function showFlying() {
  const [from, to] = during(cursor, cursor), items = [];
  let more = 0;
  for (let i = from; i < to; i++) {
    const m = messages[i];
    if (m.ended < cursor || !visible(m)) continue;
    if (items.length < 5) items.push(make("li", describe(m), "", `color: ${messageColor(m)}`)); else more++;
  }
  if (more) items.push(make("li", `and ${more} more`, "", "color: var(--soft)"));
  fill(byId("flying"), ...(items.length ? items : [make("li", "no message at this time", "", "color: var(--soft)")]));
}

let listed = null, current = -2;
function showTimeline() {
  const list = byId("timeline").querySelector("ul");
  if (!listed) {
    listed = timeline.map(l => {
      const about = l.peer >= 0 && !l.fault ? " " + name(l.peer) : "";
      const action = l.fault ? make("b", l.kind, "", `color: var(${faultColor(l.fault)})`) : make("b", l.kind + about, "", l.kind === "crash" || l.kind === "stop" ? "color: var(--bad)" : "");
      const item = make("li", [make("time", (l.at / 1e6).toFixed(4)), make("b", name(l.node)), make("span", l.fault || !l.fact ? [action, make("span", l.fact ? "  " + l.fact : "", "fact")] : [make("span", l.fact + " → ", "fact"), action])]);
      item.onclick = () => goTo(l.at);
      return item;
    });
    fill(list, ...listed);
  }
  const now = timelineAt(cursor);
  if (now === current) return;
  current = now;
  listed.forEach((item, i) => item.className = i === now ? "now" : i < now ? "past" : "");
  const item = listed[Math.max(now, 0)];
  if (item) list.scrollTop = item.offsetTop - list.offsetTop - list.clientHeight * .4;
}

// ---- Pointer, keys and the address ----

// distance from a point to a line.
function distance(px, py, [x1, y1, x2, y2]) {
  const length = (x2 - x1) ** 2 + (y2 - y1) ** 2 || 1;
  const part = Math.min(1, Math.max(0, ((px - x1) * (x2 - x1) + (py - y1) * (y2 - y1)) / length));
  return Math.hypot(px - x1 - part * (x2 - x1), py - y1 - part * (y2 - y1));
}

// under returns in words what is at a place of the diagram.
function under(px, py) {
  pointed = null;
  const spot = [...spots].reverse().find(s => s.left <= px && px <= s.right && s.top <= py && py <= s.bottom);
  if (spot) return spot.show();
  const line = nodes.findIndex((_, n) => Math.abs(py - laneY(n)) <= band);
  if (line >= 0) {
    const s = stateAt(line, timeAt(px));
    if (!s.up) return [`${nodes[line]} is down`];
    return [`${nodes[line]}: ${s.role} in term ${s.term}${s.frozen ? ", stands still" : ""}`, `log up to ${s.last}, ${s.durable} on disk, commit ${s.commit}, applied ${s.applied}`];
  }
  let best = null, least = 6;
  for (const m of drawn) {
    const d = distance(px, py, way(m));
    if (d < least) [best, least] = [m, d];
  }
  if (!best) return null;
  const m = pointed = best, there = stateAt(m.to, m.ended);
  const end = m.fate !== arrived ? fates[m.fate] : `${((m.ended - m.sent) / 1e3).toFixed(3)} ms under way${there.up ? there.frozen ? "; the receiver is frozen" : "" : "; the receiver is down"}`;
  return [describe(m), `sent ${seconds(m.sent, 6)}, ${end}`];
}

function showTip(event) {
  const tip = byId("tip"), box = diagram.canvas.getBoundingClientRect();
  const words = event && under(event.clientX - box.left, event.clientY - box.top);
  refresh();
  tip.style.display = words ? "block" : "none";
  if (!words) return;
  fill(tip, ...words.filter(w => w).map(w => make("p", w)));
  tip.style.left = Math.min(event.clientX + 14, window.innerWidth - tip.offsetWidth - 8) + "px";
  tip.style.top = Math.min(event.clientY + 16, window.innerHeight - tip.offsetHeight - 8) + "px";
}

function listen() {
  let drag = null;
  const canvas = diagram.canvas;
  canvas.addEventListener("pointerdown", e => {
    canvas.setPointerCapture(e.pointerId);
    drag = { x: e.offsetX, begin: view.begin, end: view.end, moved: false };
  });
  canvas.addEventListener("pointermove", e => {
    if (drag && (drag.moved || Math.abs(e.offsetX - drag.x) > 3)) {
      drag.moved = true;
      const by = (drag.x - e.offsetX) / (diagram.width - gutter) * (drag.end - drag.begin);
      setView(drag.begin + by, drag.end + by);
      showTip(null);
      return;
    }
    if (!pinned) setCursor(timeAt(e.offsetX));
    showTip(e);
  });
  canvas.addEventListener("pointerup", e => {
    if (drag && !drag.moved) setCursor(timeAt(e.offsetX), true);
    drag = null;
  });
  canvas.addEventListener("pointerleave", () => showTip(null));
  canvas.addEventListener("dblclick", e => zoom(1 / 4, timeAt(e.offsetX)));
  canvas.addEventListener("wheel", e => {
    e.preventDefault();
    if (e.shiftKey || Math.abs(e.deltaX) > Math.abs(e.deltaY)) pan((e.deltaX || e.deltaY) / diagram.width);
    else zoom(Math.exp(Math.min(Math.max(e.deltaY, -120), 120) * .0035), timeAt(e.offsetX));
    showTip(null);
  }, { passive: false });

  const strip = overview.canvas;
  const overviewTime = e => (e.offsetX - gutter) / (overview.width - gutter - 12) * run.end;
  const jump = e => { const t = overviewTime(e), half = (view.end - view.begin) / 2; setView(t - half, t + half); setCursor(t); };
  let held = false;
  strip.addEventListener("pointerdown", e => { strip.setPointerCapture(e.pointerId); held = true; jump(e); });
  strip.addEventListener("pointermove", e => { if (held) jump(e); });
  strip.addEventListener("pointerup", () => held = false);
  strip.addEventListener("wheel", e => { e.preventDefault(); zoom(Math.exp(e.deltaY * .0025), overviewTime(e)); }, { passive: false });

  const keys = {
    ArrowLeft: () => pan(-.15), ArrowRight: () => pan(.15), ArrowUp: () => zoom(1 / 1.6, cursor), ArrowDown: () => zoom(1.6, cursor),
    "+": () => zoom(1 / 1.6, cursor), "=": () => zoom(1 / 1.6, cursor), "-": () => zoom(1.6, cursor), "0": wholeRun, Home: wholeRun,
    n: () => step(1), p: () => step(-1), e: () => nextElection(), h: () => toggle("heartbeat"), t: switchTheme, Escape: () => setCursor(cursor, false),
  };
  window.addEventListener("keydown", e => {
    if (e.ctrlKey || e.metaKey || e.altKey || !keys[e.key]) return;
    e.preventDefault();
    keys[e.key]();
  });
  window.addEventListener("resize", () => { fit(overview); fit(diagram); refresh(); });
  window.addEventListener("hashchange", () => { if (location.hash !== remembered) readPlace(); });
}

function step(by) {
  let i = timelineAt(cursor);
  if (by < 0) while (i >= 0 && timeline[i].at >= cursor) i--;
  else i++;
  if (timeline[i]) goTo(timeline[i].at);
}

// nextElection shows the next election from a while before it to a while after it.
function nextElection() {
  const all = timeline.filter(l => l.kind === "start election");
  const l = all.find(l => l.at > cursor) || all[0];
  if (!l) return;
  setView(l.at - 6e3, l.at + 14e3);
  setCursor(l.at, true);
}

function toggle(group) {
  shown[group] = !shown[group];
  byId("show-" + group).checked = shown[group];
  refresh();
}

// The address keeps the window and the cursor: #t=3.2s-4.1s&at=3.5s shows the same to others.
let remembered = "", timer = 0;
function rememberPlace() {
  clearTimeout(timer);
  timer = setTimeout(() => {
    const s = t => (t / 1e6).toFixed(6).replace(/\.?0+$/, "") + "s";
    const whole = view.begin <= 0 && view.end >= run.end;
    remembered = whole && !pinned ? "" : `#t=${s(Math.max(0, view.begin))}-${s(view.end)}` + (pinned ? `&at=${s(cursor)}` : "");
    if (location.hash !== remembered && (remembered || location.hash)) location.replace(remembered || "#");
  }, 400);
}

function readPlace() {
  const place = new URLSearchParams(location.hash.slice(1));
  const time = s => {
    const m = /^([\d.]+)(us|µs|ms|s)?$/.exec(s || "");
    return m ? m[1] * { s: 1e6, ms: 1e3, us: 1, "µs": 1 }[m[2] || "s"] : NaN;
  };
  const [begin, end] = (place.get("t") || "").split("-").map(time);
  const at = time(place.get("at"));
  if (begin < end) setView(begin, end); else wholeRun();
  if (at >= 0) setCursor(at, true);
  else if (begin < end) setCursor((begin + end) / 2, false);
  else setCursor(run.verdict ? run.end : run.end / 2, false); // a reader of a failed run starts at the failure
}

function showFrame() {
  document.title = run.title;
  byId("title").textContent = run.title;
  byId("remarks").textContent = byId("remarks").title = (run.remarks || []).join("   ");
  byId("kept").hidden = !!run.verdict;
  byId("broken").hidden = !run.verdict;
  byId("broken").textContent = run.verdict.split("\n")[0];
  byId("broken").title = run.verdict;
  const count = (n, what) => `${n.toLocaleString("en")} ${what}${n === 1 ? "" : "s"}`;
  byId("facts").textContent = [count(N, "node"), seconds(run.end, 2), count(run.events, "event"), count(messages.length, "message"), count(faults.length, "fault")].join(", ");
  const boxes = [["heartbeat", "heartbeats", "heartbeat"], ["append", "entries", "append"], ["vote", "votes", "vote"], ["answers", "answers", ""], ["lost", "what is lost", "bad"]];
  fill(byId("filters"), ...boxes.map(([group, words, tone]) => {
    const box = make("input");
    box.type = "checkbox";
    box.id = "show-" + group;
    box.checked = shown[group];
    box.onchange = () => { toggle(group); box.blur(); };
    return make("label", [box, ...(tone ? [make("i", "", "", `color: var(--${tone})`)] : []), words]);
  }));
  const key = (k, words) => make("span", [make("kbd", k), words], "legend");
  fill(byId("legend"), ...lifelineLegend(),
    tile("background: var(--apart1)", "cut off"),
    sign("✕", "bad", "crash, lost message"),
    key("wheel", "zoom"), key("drag", "pan"), key("click", "pin"), key("n", ""), key("p", "next, previous line"), key("e", "next election"), key("0", "whole run"), key("h", "heartbeats"), key("t", "dark"));
}

const switchTheme = startTheme(refresh);
showFrame();
fit(overview);
fit(diagram);
listen();
readPlace();
